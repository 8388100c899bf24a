//! `keepright top`: prints the busiest sessions and subtrees of an ensemble.

use crate::ensemble::status::{self, cell, format_table};
use crate::options::Global;
use anyhow::{Result, bail};
use clap::builder::{PossibleValuesParser, TypedValueParser};
use keepright_client::status::top::{self, Load, MAX_DEPTH, MAX_ROWS, Order, Report};
use keepright_platform::{errln, outln};
use std::io;

pub const HELP: &str = "\
One address is enough, as for `keepright status`. All servers measure their load for one second. Each
operation of a multi counts, and pings do not. LIMITED/S counts the operations that a limit or a quota
has delayed or rejected, and REJECTED/S only the latter.

The servers must allow the four-letter command busy, as they do by default. They show identities, and
subtrees below the top-level znodes, only if 4lw.commands.whitelist also allows dump.

Examples:
  keepright top one.example.org
  keepright top one.example.org --sort watches --rows 3
  keepright top one.example.org --depth 2 --json";

#[derive(clap::Args)]
#[group(skip)]
pub struct Options {
    /// The quantity by which the rows are sorted.
    #[arg(long, value_name = "BY", default_value = "requests", value_parser = order_parser())]
    sort: Order,
    /// The number of rows in each table.
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u8).range(1..=MAX_ROWS as i64))]
    rows: u8,
    /// Show the subtrees whose paths have up to this number of components.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=MAX_DEPTH as i64))]
    depth: u8,
    #[command(flatten)]
    ensemble: status::Options,
}

fn order_parser() -> impl TypedValueParser<Value = Order> {
    let find = |name: String| {
        Order::ALL
            .into_iter()
            .find(|it| it.name() == name)
            .ok_or("unknown order")
    };
    PossibleValuesParser::new(Order::ALL.map(Order::name)).try_map(find)
}

/// Takes one sample, and prints it.
pub fn run(options: &Options, global: &Global) -> Result<()> {
    let (ensemble, query) = options.ensemble.discover(global)?;
    let mut addresses = Vec::new();
    for server in &ensemble.servers {
        match &server.address {
            Some(address) => addresses.push(address.clone()),
            None => errln!(
                "{} is not included: specify its client address",
                server.name()
            ),
        }
    }
    let responses = addresses.iter().zip(top::sample(&addresses, &query)?);
    let reports = responses.filter_map(|(address, response)| {
        parse(response)
            .inspect_err(|error| errln!("{address} is not included: {error}"))
            .ok()
    });
    let Some(mut report) = reports.reduce(Report::merge) else {
        bail!("no server has reported its load; run `keepright status`");
    };
    if options.depth > 1 && !report.is_detailed {
        errln!("to see deeper subtrees, add dump to 4lw.commands.whitelist on all servers");
    }
    report
        .subtrees
        .retain(|it| it.depth() <= options.depth.into());
    report.keep_busiest(options.sort, options.rows.into());
    if global.json {
        outln!("{}", serde_json::to_string_pretty(&report)?);
    } else {
        outln!("{}\n\n{}", sessions(&report), subtrees(&report));
    }
    Ok(())
}

fn parse(response: io::Result<String>) -> Result<Report> {
    let text = response?;
    match serde_json::from_str(&text) {
        Ok(report) => Ok(report),
        Err(_) if text.contains("whitelist") => bail!("add busy to its 4lw.commands.whitelist"),
        Err(_) => bail!("it is stopping, or it is not a keepright server"),
    }
}

fn sessions(report: &Report) -> String {
    let header = [
        "SESSION",
        "SERVER",
        "READS/S",
        "WRITES/S",
        "KB/S",
        "LIMITED/S",
        "WATCHES",
        "EPHEMERALS",
        "CLIENT",
    ];
    let rows = report.sessions.iter().map(|row| {
        [
            row.name.clone(),
            cell(row.server),
            row.load.reads.to_string(),
            row.load.writes.to_string(),
            kilobytes(row.value(Order::Bytes)),
            row.load.limited.to_string(),
            cell(row.watches),
            cell(row.ephemerals),
            format!("{} {}", cell(row.address), row.identities.join(" ")),
        ]
    });
    format_table(header, rows)
}

fn subtrees(report: &Report) -> String {
    let header = [
        "SUBTREE",
        "READS/S",
        "WRITES/S",
        "READ KB/S",
        "WRITE KB/S",
        "REJECTED/S",
    ];
    let rows = report.subtrees.iter().map(|row| {
        let Load {
            reads,
            writes,
            read_bytes,
            write_bytes,
            limited,
        } = row.load;
        [
            row.name.clone(),
            reads.to_string(),
            writes.to_string(),
            kilobytes(read_bytes),
            kilobytes(write_bytes),
            limited.to_string(),
        ]
    });
    format_table(header, rows)
}

fn kilobytes(bytes: u64) -> String {
    format!("{:.1}", bytes as f64 / 1000.0)
}
