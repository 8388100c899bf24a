//! The checks that need no build of the workspace.

use crate::steps::{Options, Step};
use crate::tools;
use anyhow::{Context, Result, bail};
use xshell::{Shell, cmd};

pub const STEPS: &[Step] = &[
    Step::new("format", format),
    Step::new("xtask", |sh, _| {
        let clippy = cmd!(sh, "cargo clippy --locked --manifest-path xtask/Cargo.toml");
        Ok(clippy.args(["--", "-Dwarnings"]).run()?)
    }),
    Step::new("python", python),
    Step::new("structure", |sh, _| {
        Ok(cmd!(sh, "python3 tests/structure.py").run()?)
    }),
    Step::new("patches", |sh, _| tools::corpus(sh, &["--check"])),
    Step::new("formats", formats),
    Step::new("features", features),
    Step::new("dependencies", dependencies),
];

fn format(sh: &Shell, _: &Options) -> Result<()> {
    cmd!(sh, "cargo fmt --all --check").run()?;
    Ok(cmd!(sh, "cargo fmt --check --manifest-path xtask/Cargo.toml").run()?)
}

/// Lints the Python code, most of which CI does not run, and checks that all fixtures exist.
fn python(sh: &Shell, _: &Options) -> Result<()> {
    let bin = tools::install(sh, "python", "system")?;
    cmd!(sh, "{bin}/ruff check --no-cache tests/system benches").run()?;
    cmd!(
        sh,
        "{bin}/ruff format --no-cache --check tests/system benches"
    )
    .run()?;
    let plan = cmd!(sh, "{bin}/pytest --setup-plan --quiet tests/system");
    if plan.output().is_err() {
        plan.run()?;
    }
    Ok(())
}

/// Checks that the recorded messages and files of the frozen ensemble versions have not changed.
fn formats(sh: &Shell, _: &Options) -> Result<()> {
    let check = cmd!(sh, "sha256sum --check --quiet tests/versions/frozen.sha256");
    check.run().context(
        "a frozen ensemble version has changed; follow \"Change a format\" in CONTRIBUTING.md",
    )
}

/// Checks that the programs contain neither test code nor libraries that they do not need.
fn features(sh: &Shell, _: &Options) -> Result<()> {
    let forbid = |problem: &str, selection: &[&str], is_forbidden: fn(&str) -> bool| {
        let format = "--format={p} [{f}]";
        let tree = cmd!(
            sh,
            "cargo tree --locked --edges features,no-dev --prefix none {format} -p {selection...}"
        )
        .read()?;
        if let Some(line) = tree.lines().find(|line| is_forbidden(line)) {
            bail!("{problem}: {line}");
        }
        Ok(())
    };
    let defaults = cmd!(sh, "cargo tree --locked --depth 0").read()?;
    if defaults.lines().any(|line| line.starts_with("keepright ")) {
        bail!("keepright is a default member, so a plain build gives it the checker's features");
    }
    forbid(
        "the server contains test code",
        &["keepright", "--all-features"],
        has_test_code,
    )?;
    forbid(
        "the server always contains an optional library",
        &["keepright"],
        is_optional,
    )?;
    forbid(
        "the checker contains an optional library of the server",
        &["keepright-check-server"],
        is_optional,
    )?;
    forbid(
        "check depends on a part of the server other than Zab",
        &["keepright-check"],
        is_of_server,
    )
}

fn is_of_server(line: &str) -> bool {
    let names = ["service", "storage", "data", "server"];
    names
        .iter()
        .any(|name| line.starts_with(&format!("keepright-{name} ")))
}

fn has_test_code(line: &str) -> bool {
    let (package, features) = line.split_once('[').unwrap_or_default();
    package.starts_with("keepright")
        && (features.contains("mutants") || features.contains("simulation"))
}

fn is_optional(line: &str) -> bool {
    line.starts_with("kerbcore ") || line.starts_with("opentelemetry ")
}

/// Checks the rules in `deny.toml`.
fn dependencies(sh: &Shell, _: &Options) -> Result<()> {
    let deny = if tools::exists("cargo-deny") {
        "cargo-deny".into()
    } else if tools::exists("micromamba") {
        tools::install(sh, "conda", "cargo-deny")?.join("cargo-deny")
    } else {
        println!("skipped deny.toml: needs cargo-deny or micromamba");
        return Ok(());
    };
    cmd!(
        sh,
        "{deny} --locked --workspace check bans licenses sources"
    )
    .run()?;
    if cmd!(sh, "timeout 60 {deny} fetch db")
        .ignore_stderr()
        .run()
        .is_ok()
    {
        cmd!(sh, "{deny} --locked --workspace check advisories").run()?;
    } else {
        println!("skipped the advisories: their database is not reachable");
    }
    Ok(())
}
