//! The workspace in which the mutants live: that of the repository without what judges nothing.
//!
//! What it must never do: write outside its own folder.

use crate::judge::{OF_MODELS, Subject};
use crate::list::{self, Mutant};
use crate::weave;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

/// What is copied of the repository.
const COPIED: &[&str] = &[
    "src/console",
    "src/types",
    "src/members",
    "src/zab",
    "src/znode",
    "src/jute",
    "src/watches",
    "src/service",
    "src/journal",
    "models",
    "benches",
    "tests/zab",
    "tests/transcripts",
    "tests/simulate.rs",
    "tests/spawn.rs",
    "tests/distributed.rs",
    "tests/reports.rs",
    "spec/checked.txt",
"spec/bugs.md",
"spec/bugs.toml",
"spec/elsewhere.toml",
"spec/invariants.toml",
    "Cargo.lock",
    // The server, and what its unit tests read.
    "src/config",
    "src/metrics",
    "src/tls",
    "src/traces",
    "src/storage",
    "src/peer",
    "src/client",
    "src/port",
    "src/admin",
    "src/server",
    "src/cli",
    "tests/simulation",
    "tests/Cargo.toml",
    "tests/lib.rs",
    "tests/reference.rs",
    "tests/spec.rs",
    "tests/hashes.rs",
    "tests/journal",
    "tests/server.rs",
    "tests/files.rs",
    "tests/tls",
    "spec/deviations.toml",
    "docs/src/reference",
];

/// Asks which mutant was chosen. With one chosen, the first panic ends the program. With none, it says which ones are reached.
const QUESTION: &str = r#"use std::io::Write;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

static CHOSEN: LazyLock<usize> = LazyLock::new(|| {
    let chosen = std::env::var("MUTANT").map_or(0, |id| id.parse().expect("a number"));
    if chosen > 0 {
        std::panic::set_hook(Box::new(|_| std::process::exit(101)));
    }
    chosen
});

static REACHED: [AtomicBool; 1 << 16] = [const { AtomicBool::new(false) }; 1 << 16];

#[cold]
fn reach(id: usize) {
    REACHED[id].store(true, Relaxed);
    let _ = std::io::stderr().write_all(format!("reached {id}\n").as_bytes());
}

pub fn is(id: usize) -> bool {
    if *CHOSEN == 0 && !REACHED[id].load(Relaxed) {
        reach(id);
    }
    *CHOSEN == id
}
"#;

const PROFILE: &str = "
[profile.mutants]
inherits = \"dev\"
debug = false
# After a change of a test little is compiled again.
codegen-units = 256

[profile.mutants.package.ring]
opt-level = 2
";

/// Where it stands which mutants of a crate do not compile, from one run to the next.
fn unviable(out: &Path, subject: &Subject) -> PathBuf {
    let folder = Path::new(subject.root).parent().and_then(Path::file_name);
    out.join(format!("unviable-{}", folder.unwrap_or_default().display()))
}

/// A package with all mutants inside, compiled.
pub struct Tree {
    pub folder: PathBuf,
    pub subject: &'static Subject,
    pub mutants: Vec<Mutant>,
    /// The mutants that do not compile.
    pub unviable: BTreeSet<usize>,
    /// The test programs, by the kind and the name of their target.
    pub programs: BTreeMap<String, PathBuf>,
}

impl Tree {
    /// Copies the package of the repository at `root` to a folder in `out`, weaves the mutants in and
    /// compiles the test programs of these targets.
    pub fn grow(
        root: &Path,
        out: &Path,
        subject: &'static Subject,
        targets: &BTreeSet<&str>,
    ) -> Result<Self, String> {
        let plain = out.join("plain");
        let at = |error: io::Error| format!("copying to {}: {error}", out.display());
        if plain.exists() {
            fs::remove_dir_all(&plain).map_err(at)?;
        }
        copy_package(root, &plain).map_err(at)?;
        let mut tree = Self {
            folder: out.join("woven"),
            subject,
            mutants: list::mutants(&plain, &subject.files_of_crate(), &[])?,
            unviable: BTreeSet::new(),
            programs: BTreeMap::new(),
        };
        let unviable = unviable(out, subject);
        let known = fs::read_to_string(&unviable).unwrap_or_default();
        let known: BTreeSet<_> = known
            .lines()
            .filter_map(|line| line.split('\t').next())
            .collect();
        let hopeless = tree
            .mutants
            .iter()
            .filter(|m| known.contains(m.key().as_str()));
        tree.unviable = hopeless.map(|m| m.id).collect();
        // Those that do not compile are taken out; what they hid from the compiler shows in the next round.
        loop {
            let woven = tree
                .weave(&plain)
                .map_err(|error| format!("weaving: {error}"))?;
            let failing = tree.compile(&woven, out, targets)?;
            tree.unviable.extend(&failing);
            tree.write_unviable(&unviable)?;
            if failing.is_empty() {
                return Ok(tree);
            }
            eprintln!("{} mutants do not compile", failing.len());
        }
    }

    fn write_unviable(&self, file: &Path) -> Result<(), String> {
        let unviable = self
            .mutants
            .iter()
            .filter(|m| self.unviable.contains(&m.id));
        let names: String = unviable
            .map(|m| format!("{}\t{}\n", m.key(), m.name))
            .collect();
        fs::write(file, names).map_err(|error| format!("{}: {error}", file.display()))
    }

    /// Writes each file with its mutants; gives the files' new text.
    fn weave(&mut self, plain: &Path) -> io::Result<BTreeMap<String, String>> {
        let viable: Vec<_> = self
            .mutants
            .iter()
            .filter(|m| !self.unviable.contains(&m.id))
            .collect();
        let files: BTreeSet<_> = viable.iter().map(|mutant| mutant.file.clone()).collect();
        let mut woven = BTreeMap::new();
        let mut left_out = BTreeSet::new();
        for file in files {
            let of_file: Vec<_> = viable.iter().filter(|m| m.file == file).copied().collect();
            let (text, left) = weave::weave(&fs::read_to_string(plain.join(&file))?, &of_file);
            left_out.extend(left);
            woven.insert(file, text);
        }
        let mutated = self.subject.root;
        let question = self.folder.join(mutated).with_file_name("mutant.rs");
        write(&question, QUESTION.as_bytes())?;
        let root = fs::read_to_string(plain.join(mutated))?;
        let root = woven.entry(mutated.to_owned()).or_insert(root);
        *root = format!("#![allow(warnings)]\n{root}\npub mod mutant;\n");
        mirror(plain, &self.folder, &|path| {
            let file = path.strip_prefix(plain).ok()?.to_str()?;
            woven.get(file).cloned()
        })?;
        for id in &left_out {
            eprintln!(
                "no Rust, as it changes a constant, a chain of `if let`, or a match that must name all: {}",
                self.mutants[id - 1].name
            );
        }
        self.unviable.extend(left_out);
        Ok(woven)
    }

    /// Compiles everything. Gives the mutants that the compiler does not take.
    fn compile(
        &mut self,
        woven: &BTreeMap<String, String>,
        out: &Path,
        targets: &BTreeSet<&str>,
    ) -> Result<BTreeSet<usize>, String> {
        let own = format!("--package={}", self.subject.package);
        let packages = targets
            .iter()
            .flat_map(|target| match target.split_once(' ') {
                _ if *target == OF_MODELS => {
                    ["--package=keepright-check".to_owned(), "--lib".to_owned()]
                }
                Some(("lib", "simulation")) => {
                    ["--package=keepright-simulation", "--lib"].map(str::to_owned)
                }
                Some(("test", name)) => [own.clone(), format!("--test={name}")],
                _ => [own.clone(), "--lib".to_owned()],
            });
        // cargo takes `--lib` once, for all packages.
        let packages: BTreeSet<_> = packages.collect();
        let output = Command::new("cargo")
            .args([
                "test",
                "--profile",
                "mutants",
                "--no-run",
                "--message-format",
                "json",
            ])
            .args(packages)
            .current_dir(&self.folder)
            .env("CARGO_TARGET_DIR", out.join("target"))
            .output()
            .map_err(|error| format!("cargo test --no-run: {error}"))?;
        let mut failing = BTreeSet::new();
        let mut others = Vec::new();
        let parse =
            |(file, text): (&String, &String)| Some((file.clone(), syn::parse_file(text).ok()?));
        let parsed: BTreeMap<_, _> = woven.iter().filter_map(parse).collect();
        for line in String::from_utf8_lossy(&output.stdout).lines() {
            let Ok(event) = serde_json::from_str::<Event>(line) else {
                continue;
            };
            let of_tests = event.profile.is_some_and(|profile| profile.test);
            if let (true, Some(target), Some(executable)) =
                (of_tests, event.target, event.executable)
            {
                let name = format!("{} {}", target.kind.concat(), target.name);
                self.programs.insert(name, executable);
            }
            let Some(message) = event
                .message
                .filter(|m| m.level == "error" && !m.spans.is_empty())
            else {
                continue;
            };
            let (primary, secondary): (Vec<_>, Vec<_>) =
                message.spans.iter().partition(|span| span.is_primary);
            let mutants = |places: Vec<&Place>| -> Vec<usize> {
                let mutant = |place: &Place| {
                    let file = parsed.get(&place.file_name)?;
                    weave::mutant_at(file, place.line_start, place.column_start - 1)
                };
                places.into_iter().filter_map(mutant).collect()
            };
            let before = failing.len();
            failing.extend(mutants(primary));
            if failing.len() == before {
                // What is moved in one place is missed in another.
                failing.extend(mutants(secondary));
            }
            if failing.len() == before {
                others.push(message.rendered);
            }
        }
        if output.status.success() || !failing.is_empty() {
            return Ok(failing);
        }
        let stderr = String::from_utf8_lossy(&output.stderr);
        Err(format!(
            "the package does not compile, whatever the mutant:\n{}\n{stderr}",
            others.concat()
        ))
    }
}

#[derive(Deserialize)]
struct Event {
    message: Option<Message>,
    target: Option<Target>,
    executable: Option<PathBuf>,
    profile: Option<Profile>,
}

#[derive(Deserialize)]
struct Profile {
    test: bool,
}

#[derive(Deserialize)]
struct Target {
    kind: Vec<String>,
    name: String,
}

#[derive(Deserialize)]
struct Message {
    level: String,
    rendered: String,
    spans: Vec<Place>,
}

#[derive(Deserialize)]
struct Place {
    file_name: String,
    line_start: usize,
    column_start: usize,
    is_primary: bool,
}

fn copy_package(root: &Path, to: &Path) -> io::Result<()> {
    for path in COPIED {
        mirror(&root.join(path), &to.join(path), &|_| None)?;
    }
    let config = fs::read_to_string(root.join("tests/mutation/mutants.toml"))?;
    write(&to.join(".cargo/mutants.toml"), config.as_bytes())?;
    let manifest = fs::read_to_string(root.join("Cargo.toml"))?;
    let manifest = manifest + PROFILE;
    write(&to.join("Cargo.toml"), manifest.as_bytes())
}

/// Copies a file or a folder, with another text for some of the files.
fn mirror(from: &Path, to: &Path, instead: &impl Fn(&Path) -> Option<String>) -> io::Result<()> {
    if from.is_dir() {
        for entry in fs::read_dir(from)? {
            let entry = entry?;
            mirror(&entry.path(), &to.join(entry.file_name()), instead)?;
        }
        return Ok(());
    }
    match instead(from) {
        Some(text) => write(to, text.as_bytes()),
        None => write(to, &fs::read(from)?),
    }
}

/// Writes a file, unless it is as it should be: a newer file would be compiled again.
fn write(file: &Path, content: &[u8]) -> io::Result<()> {
    if fs::read(file).is_ok_and(|old| old == content) {
        return Ok(());
    }
    if let Some(folder) = file.parent() {
        fs::create_dir_all(folder)?;
    }
    fs::write(file, content)
}
