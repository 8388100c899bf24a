//! The credentials file that the option `--auth` names.

use anyhow::{Result, anyhow, bail};
use keepright_wire::jute::Request;
use std::path::Path;
use std::{fs, io};

/// Reads the file of `--auth` and returns the authentication request.
pub fn read(file: &Path) -> Result<Request> {
    let text = match file.to_str() {
        Some("-") => io::read_to_string(io::stdin()),
        _ => fs::read_to_string(file),
    };
    let name = file.display();
    let text = text.map_err(|error| anyhow!("cannot read {name}: {error}"))?;
    let Some((scheme, auth)) = text.trim().split_once(' ') else {
        bail!("{name} must contain a scheme and credentials, such as `digest super:secret`");
    };
    Ok(Request::Auth {
        scheme: scheme.to_owned(),
        auth: auth.trim().as_bytes().to_vec().into(),
    })
}
