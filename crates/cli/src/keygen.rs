//! `keepright keygen`: generates the secret key of an ensemble.

use anyhow::anyhow;
use keepright_platform::outln;
use keepright_server::peer;
use std::io::Write;
use std::path::Path;

pub const HELP: &str = "\
Copy the file to every server, and add this line to each configuration:
  ensembleKeyFile=/etc/keepright/ensemble.key

To rotate the key without downtime, apply each of these steps to all servers. Wait two seconds after
each step, so that the servers reload the file.
  1. Append the new key as the last line.
  2. Move the new key to the top.
  3. Remove the old key.

Examples:
  keepright keygen ensemble.key      create a file that only its owner can read
  keepright keygen >> ensemble.key   append a key to an existing file";

const FILE_HEADER: &str = "\
# Keep this file secret: any of its keys grants membership in the ensemble.
# A server uses the first key and also accepts the others.";

/// Prints a new key, or writes it to a new file.
pub fn run(file: Option<&Path>) -> anyhow::Result<()> {
    let key = peer::identity::generate();
    let key = key.map_err(|error| anyhow!("cannot generate random bytes: {error}"))?;
    let Some(path) = file else {
        outln!("{key}");
        return Ok(());
    };
    let created = keepright_platform::fs::private_file().open(path);
    let written = created.and_then(|mut file| {
        writeln!(file, "{FILE_HEADER}\n{key}")?;
        file.sync_all()
    });
    written.map_err(|error| {
        let path = path.display();
        anyhow!("cannot create {path}: {error}; specify a new file in an existing directory")
    })
}
