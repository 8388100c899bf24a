//! `keepright keygen`: a secret key for an ensemble.

use console::outln;
use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

pub const HELP: &str = "\
Every server gets a copy of the file, and a line in its configuration:
  ensembleKeyFile=/etc/keepright/ensemble.key

To replace the key while the servers run, change the file on all of them in three steps, and wait for two \
seconds after each (they read it again by themselves): add the new key as the last line, move it to the \
top, remove the old one.

Examples:
  keepright keygen ensemble.key      a new file that only its owner may read
  keepright keygen >> ensemble.key   one more key in a file that is there";

/// Prints a new key, or writes it to a new file.
pub fn run(file: Option<&Path>) -> Result<(), String> {
    let key = peer::channel::generate();
    let key = key.map_err(|error| format!("the operating system has no random bytes: {error}"))?;
    let Some(file) = file else {
        outln!("{key}");
        return Ok(());
    };
    let mut options = OpenOptions::new();
    let made = options.write(true).create_new(true).mode(0o600).open(file);
    let written = made.and_then(|mut made| {
        let about = "# Who has this key belongs to the ensemble. The first one is used, the others are believed.";
        writeln!(made, "{about}\n{key}")?;
        made.sync_all()
    });
    written.map_err(|error| {
        format!(
            "{}: {error}; name a new file in a directory that is there",
            file.display()
        )
    })
}
