//! Creates and compiles the copy of the workspace that contains all mutants.

use crate::list::{self, Mutant};
use crate::suites::{Subject, Target};
use crate::weave;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

/// The names of the directories that are not copied.
const SKIPPED: &[&str] = &[".git", "target", "node_modules"];

/// The source of the module `mutant`, which is added to the mutated crate. If a mutant is active,
/// the first panic ends the program. Otherwise the module prints the ids of the mutants that
/// execution reaches.
const SELECTOR_SOURCE: &str = r#"use std::io::Write;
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
# Many units make the rebuild after a small change faster.
codegen-units = 256

[profile.mutants.package.ring]
opt-level = 2
";

/// Returns the file that caches which mutants of a crate do not compile.
fn unviable(out: &Path, subject: &Subject) -> PathBuf {
    let folder = Path::new(subject.root).parent().and_then(Path::file_name);
    out.join(format!("unviable-{}", folder.unwrap_or_default().display()))
}

/// A compiled copy of the workspace that contains all mutants.
pub struct Workspace {
    pub folder: PathBuf,
    pub subject: &'static Subject,
    pub mutants: Vec<Mutant>,
    /// The mutants that do not compile.
    pub unviable: BTreeSet<usize>,
    /// The test programs.
    pub programs: BTreeMap<Target, PathBuf>,
}

impl Workspace {
    /// Copies the repository at `root` to a directory in `out`, weaves in the mutants, and compiles
    /// the test programs of `targets`.
    pub fn build(
        root: &Path,
        out: &Path,
        subject: &'static Subject,
        targets: &BTreeSet<Target>,
    ) -> Result<Self, String> {
        let plain = out.join("plain");
        let at = |error: io::Error| format!("copying to {}: {error}", out.display());
        if plain.exists() {
            fs::remove_dir_all(&plain).map_err(at)?;
        }
        copy_package(root, &plain).map_err(at)?;
        let mut workspace = Self {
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
        let cached = workspace
            .mutants
            .iter()
            .filter(|m| known.contains(m.key().as_str()));
        workspace.unviable = cached.map(|m| m.id).collect();
        // Remove the mutants that do not compile, and repeat, because one error can hide others.
        loop {
            let woven = workspace
                .weave(&plain)
                .map_err(|error| format!("weaving: {error}"))?;
            let failing = workspace.compile(&woven, out, targets)?;
            workspace.unviable.extend(&failing);
            workspace.write_unviable(&unviable)?;
            if failing.is_empty() {
                return Ok(workspace);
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

    /// Writes each file with its mutants, and returns the new contents by file name.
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
            let in_file: Vec<_> = viable.iter().filter(|m| m.file == file).copied().collect();
            let (text, left) = weave::weave(&fs::read_to_string(plain.join(&file))?, &in_file);
            left_out.extend(left);
            woven.insert(file, text);
        }
        let mutated = self.subject.root;
        let selector = self.folder.join(mutated).with_file_name("mutant.rs");
        write(&selector, SELECTOR_SOURCE.as_bytes())?;
        let root = fs::read_to_string(plain.join(mutated))?;
        let root = woven.entry(mutated.to_owned()).or_insert(root);
        *root = format!("#![allow(warnings, missing_docs)]\n{root}\npub mod mutant;\n");
        mirror(plain, &self.folder, &|path| {
            let file = path.strip_prefix(plain).ok()?.to_str()?;
            woven.get(file).cloned()
        })?;
        for id in &left_out {
            eprintln!(
                "skipped, because it changes a constant, an `if let` chain or an exhaustive match: {}",
                self.mutants[id - 1].name
            );
        }
        self.unviable.extend(left_out);
        Ok(woven)
    }

    /// Compiles the test programs, and returns the mutants that cause compiler errors.
    fn compile(
        &mut self,
        woven: &BTreeMap<String, String>,
        out: &Path,
        targets: &BTreeSet<Target>,
    ) -> Result<BTreeSet<usize>, String> {
        let packages = targets.iter().flat_map(|target| match target {
            Target::Units(package) => [format!("--package={package}"), "--lib".to_owned()],
            Target::Test(package, name) => {
                [format!("--package={package}"), format!("--test={name}")]
            }
        });
        // Cargo accepts `--lib` only once, and applies it to all packages.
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
            let is_test = event.profile.as_ref().is_some_and(|profile| profile.test);
            if is_test
                && let Some(program) = &event.executable
                && let Some(target) = targets.iter().find(|target| event.is_about(**target))
            {
                self.programs.insert(*target, program.clone());
            }
            let Some(message) = event
                .message
                .filter(|m| m.level == "error" && !m.spans.is_empty())
            else {
                continue;
            };
            let (primary, secondary): (Vec<_>, Vec<_>) =
                message.spans.iter().partition(|span| span.is_primary);
            let mutants = |positions: Vec<&Position>| -> Vec<usize> {
                let mutant = |position: &Position| {
                    let file = parsed.get(&position.file_name)?;
                    weave::mutant_at(file, position.line_start, position.column_start - 1)
                };
                positions.into_iter().filter_map(mutant).collect()
            };
            let before = failing.len();
            failing.extend(mutants(primary));
            if failing.len() == before {
                // For a use after a move, the mutant is at the move, which is a secondary span.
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
            "compilation failed outside the mutants:\n{}\n{stderr}",
            others.concat()
        ))
    }
}

#[derive(Deserialize)]
struct Event {
    message: Option<Message>,
    #[serde(default)]
    package_id: String,
    target: Option<CargoTarget>,
    executable: Option<PathBuf>,
    profile: Option<Profile>,
}

impl Event {
    fn is_about(&self, wanted: Target) -> bool {
        self.target.as_ref().is_some_and(|target| match wanted {
            Target::Units(package) => {
                target.kind == ["lib"] && self.package_id.contains(&format!("#{package}@"))
            }
            Target::Test(_, name) => target.kind == ["test"] && target.name == name,
        })
    }
}

#[derive(Deserialize)]
struct Profile {
    test: bool,
}

#[derive(Deserialize)]
struct CargoTarget {
    kind: Vec<String>,
    name: String,
}

#[derive(Deserialize)]
struct Message {
    level: String,
    rendered: String,
    spans: Vec<Position>,
}

#[derive(Deserialize)]
struct Position {
    file_name: String,
    line_start: usize,
    column_start: usize,
    is_primary: bool,
}

fn copy_package(root: &Path, to: &Path) -> io::Result<()> {
    mirror(root, to, &|_| None)?;
    let config = fs::read_to_string(root.join("tests/mutation/mutants.toml"))?;
    write(&to.join(".cargo/mutants.toml"), config.as_bytes())?;
    let manifest = fs::read_to_string(root.join("Cargo.toml"))?;
    let manifest = manifest + PROFILE;
    write(&to.join("Cargo.toml"), manifest.as_bytes())
}

/// Copies a file or directory. `instead` may supply different contents for a file.
fn mirror(from: &Path, to: &Path, instead: &impl Fn(&Path) -> Option<String>) -> io::Result<()> {
    if from.is_dir() {
        for entry in fs::read_dir(from)? {
            let entry = entry?;
            if !SKIPPED.iter().any(|name| entry.file_name() == *name) {
                mirror(&entry.path(), &to.join(entry.file_name()), instead)?;
            }
        }
        return Ok(());
    }
    match instead(from) {
        Some(text) => write(to, text.as_bytes()),
        None => write(to, &fs::read(from)?),
    }
}

/// Writes a file unless it is unchanged, because a new timestamp would cause a rebuild.
fn write(file: &Path, content: &[u8]) -> io::Result<()> {
    if fs::read(file).is_ok_and(|old| old == content) {
        return Ok(());
    }
    if let Some(folder) = file.parent() {
        fs::create_dir_all(folder)?;
    }
    fs::write(file, content)
}
