//! The keys that name key stores, trust stores and revocation lists.
//!
//! The client port and the peers have the same keys, with the prefixes `ssl` and `ssl.quorum`. The
//! module `tls` reads the files.
//!
//! Spec: `spec/server/clients.md`. Differs from ZooKeeper: D43 in `spec/deviations.toml`.

use crate::config::error::ConfigError;
use crate::config::parser::Parser;
use keepright_security::tls::{Password, Store, Trust};
use std::path::PathBuf;

impl Parser {
    /// Returns the key store that the keys with this prefix configure, if any.
    pub(crate) fn key_store(&self, prefix: &str) -> Result<Option<Store>, ConfigError> {
        self.store(&format!("{prefix}.keyStore"))
    }

    /// Returns the trust store and the revocation lists that the keys with this prefix configure.
    pub(crate) fn trust(&self, prefix: &str) -> Result<Option<Trust>, ConfigError> {
        let revocation_lists = self.revocation_lists(prefix)?;
        let store = self.store(&format!("{prefix}.trustStore"))?;
        Ok(store.map(|store| Trust {
            store,
            revocation_lists,
        }))
    }

    /// Validates the revocation keys with this prefix, and returns the file with the lists.
    pub(crate) fn revocation_lists(&self, prefix: &str) -> Result<Option<Store>, ConfigError> {
        let switch = format!("{prefix}.crl");
        let location = format!("{prefix}.crl.location");
        let hint = format!("remove the line, and use {switch} or short-lived certificates");
        let problem = "revocation checks with OCSP are not supported";
        self.reject(&[&format!("{prefix}.ocsp")], problem, &hint)?;
        match (self.flag(&switch)?, self.text(&location)) {
            (true, Some(path)) => Ok(Some(Store::new(&location, path))),
            (false, None) => Ok(None),
            (true, None) => {
                let problem = "keepright does not download revocation lists";
                let hint = format!("keep the current lists in a file, and set {location}=FILE");
                Err(self.key_error(&switch, problem, &hint))
            }
            (false, Some(_)) => {
                let hint = format!("add a line {switch}=true, or remove this one");
                Err(self.key_error(&location, "revocation checks are not enabled", &hint))
            }
        }
    }

    /// Returns the store whose keys start with `name`, if it has a location.
    pub(crate) fn store(&self, name: &str) -> Result<Option<Store>, ConfigError> {
        let key = |suffix| format!("{name}.{suffix}");
        let Some(path) = self.text(&key("location")) else {
            return Ok(None);
        };
        // The content determines the format, because keytool writes PKCS #12 under any name.
        if let Some(kind) = self.text(&key("type"))
            && !matches!(&*kind.to_ascii_uppercase(), "JKS" | "PKCS12" | "PEM")
        {
            let hint =
                "convert the file with `keytool -importkeystore`, and write JKS, PKCS12 or PEM";
            return Err(self.key_error(&key("type"), &format!("`{kind}` is not supported"), hint));
        }
        Ok(Some(Store {
            password: Password(self.get_or(&key("password"), String::new())),
            password_path: self.text(&key("passwordPath")).map(PathBuf::from),
            ..Store::new(&key("location"), path)
        }))
    }
}
