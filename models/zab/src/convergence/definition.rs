//! Registers the model with the checker: its bounds and its mutants.

use super::model::{INVARIANT, Model, NAME};
use clap::Args;
use keepright_engine::explore::Error;
use keepright_engine::explore::erased::AnyModel;
use keepright_engine::explore::exploration::Exploration;
use keepright_engine::explore::flags::Flags;
use keepright_engine::explore::registry::{Case, Definition, Description};
use keepright_properties::Mutant;
use std::fmt::{self, Display, Formatter};

/// The largest ensemble. Each further server makes the tables about ten times as large.
const MAX_SERVERS: u8 = 5;

pub struct ElectionModel;

#[derive(Clone, Copy)]
pub struct Bounds {
    pub servers: u8,
    pub options: Options,
}

#[derive(Args, Clone, Copy, Default)]
#[group(id = "convergence")]
#[command(next_help_heading = "Convergence model")]
pub struct Options {
    /// Reconfigurations to any voters, which any servers can have missed
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub membership_changes: u8,
    /// Writes that any servers can have missed
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(u8).range(..=8))]
    pub lag: u8,
    /// Disks that are slow, stalled or wiped
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub faulty_disks: u8,
    /// Let the configuration files of some servers have one more voter
    #[arg(long, conflicts_with = "membership_changes")]
    pub edited_files: bool,
    /// Also start from states in which servers have named arbitrary successors
    #[arg(long)]
    pub any_successor: bool,
}

impl Definition for ElectionModel {
    type Bounds = Bounds;
    type Mutant = Mutant;
    type Options = Options;

    fn description(&self) -> Description {
        Description {
            name: NAME,
            subject: Some("progress of the election"),
            about: "The election ends from arbitrary roles and votes, on every fair run. A state is \
                    one combination of links, memberships and disks.",
            shared_options: &["servers"],
            invariants: vec![INVARIANT],
            ..Description::default()
        }
    }

    fn recorded(&self) -> Vec<Bounds> {
        vec![
            Bounds::new(1, 0, 0),
            Bounds::new(0, 0, 1),
            Bounds::new(0, 0, 3),
            Bounds::new(0, 1, 0).with_edited_files(),
            Bounds::new(0, 0, 0).with_any_successor(),
        ]
    }

    #[rustfmt::skip]
    fn mutants(&self) -> Vec<Case<Mutant, Bounds>> {
        let plain = Bounds::new(0, 0, 0);
        let reconfigured = Bounds::new(1, 0, 0);
        let faulty_disk = Bounds::new(0, 0, 1);
        let cases = [
            ("unfit_server_stands", Mutant::UnfitServerStands, reconfigured),
            ("stalled_disk_leads", Mutant::StalledDiskLeads, faulty_disk),
            ("leader_not_preferred", Mutant::LeaderNotPreferred, plain),
            ("start_without_votes", Mutant::StartWithoutVotes, plain),
            ("followers_count_as_votes", Mutant::FollowersCountAsVotes, plain),
            ("start_waits_for_all", Mutant::StartWaitsForAll, plain.with_edited_files()),
            ("follows_former_leader", Mutant::FollowsFormerLeader, plain),
            ("leader_never_stops", Mutant::LeaderNeverStops, plain),
            ("vetoes_not_reported", Mutant::VetoesNotReported, reconfigured),
            ("successor_not_preferred", Mutant::SuccessorNotPreferred, faulty_disk),
            ("successor_never_confirms", Mutant::SuccessorNeverConfirms, faulty_disk),
        ];
        let invariant = INVARIANT.id;
        cases.map(|(name, mutant, bounds)| Case { name, mutant, invariant, bounds }).into()
    }

    fn bounds(&self, options: Options, flags: &Flags) -> Result<Bounds, Error> {
        let servers = flags.value("servers");
        if !(1..=MAX_SERVERS).contains(&servers) {
            let problem = format!("--servers must be 1 to {MAX_SERVERS} in the model {NAME}");
            return Err(Error::Usage(problem));
        }
        Ok(Bounds { servers, options })
    }

    fn smaller(&self, bounds: Bounds) -> Vec<Bounds> {
        let budgets: [fn(&mut Options) -> &mut u8; 3] = [
            |it| &mut it.membership_changes,
            |it| &mut it.lag,
            |it| &mut it.faulty_disks,
        ];
        let lowered = budgets.into_iter().filter_map(|budget| {
            let mut smaller = bounds;
            let count = budget(&mut smaller.options);
            *count = count.checked_sub(1)?;
            Some(smaller)
        });
        lowered.collect()
    }

    fn build(
        &self,
        bounds: Bounds,
        case: Option<Case<Mutant, Bounds>>,
        _: &[&'static str],
    ) -> Box<dyn Exploration> {
        let model = Model {
            bounds,
            mutant: case.map_or(Mutant::Unmodified, |case| case.mutant),
            mutant_name: case.map(|case| case.name),
        };
        AnyModel::of(model).into()
    }
}

impl Bounds {
    fn new(membership_changes: u8, lag: u8, faulty_disks: u8) -> Self {
        let options = Options {
            membership_changes,
            lag,
            faulty_disks,
            ..Options::default()
        };
        Self {
            servers: 3,
            options,
        }
    }

    fn with_edited_files(mut self) -> Self {
        self.options.edited_files = true;
        self
    }

    fn with_any_successor(mut self) -> Self {
        self.options.any_successor = true;
        self
    }

    /// Returns the command-line options that select these bounds.
    pub fn flags(self) -> String {
        format!("--servers {}", self.servers) + &self.other_flags()
    }

    fn other_flags(self) -> String {
        let options = self.options;
        let counts = [
            ("membership-changes", options.membership_changes),
            ("lag", options.lag),
            ("faulty-disks", options.faulty_disks),
        ];
        let counts = counts.into_iter().filter(|(_, count)| *count > 0);
        let mut text = String::from_iter(counts.map(|(name, count)| format!(" --{name} {count}")));
        text.extend(options.edited_files.then_some(" --edited-files"));
        text.extend(options.any_successor.then_some(" --any-successor"));
        text
    }
}

impl Display for Bounds {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let words = self.other_flags().replace("--", "").replace('-', " ");
        write!(f, "({}){words}", self.servers)
    }
}
