//! The keys for SASL authentication of clients, with passwords or with Kerberos.
//!
//! Spec: `spec/server/clients.md` and `spec/server/kerberos.md`.

use crate::config::error::{ConfigError, Origin};
use crate::config::jaas::{self, KerberosModule, Users};
use crate::config::keys::MORE_SUPER_USERS;
use crate::config::parser::Parser;
use keepright_security::kerberos;
use keepright_security::kerberos::{Keytab, NameMapping, Principal, Profile, Rules, Settings};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// The SASL mechanism of a server. ZooKeeper's protocol cannot negotiate it, so there is only one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mechanism {
    /// DIGEST-MD5, with these users.
    DigestMd5(Users),
    /// GSSAPI, which uses Kerberos.
    Gssapi(Settings),
}

const JAAS_FILE: &str = "java.security.auth.login.config";
const KRB5_CONF: &str = "java.security.krb5.conf";
const RULES: &str = "security.auth_to_local";

impl Parser {
    /// Returns the mechanism that the JAAS file configures.
    pub(crate) fn sasl_mechanism(&self) -> Result<Option<Mechanism>, ConfigError> {
        let Some(file) = self.text(JAAS_FILE) else {
            return Ok(None);
        };
        let text = fs::read_to_string(&file).map_err(|error| {
            let problem = format!("{file} cannot be read: {error}");
            self.key_error(JAAS_FILE, &problem, "specify a readable file")
        })?;
        let name = self.text("sasl.serverconfig").unwrap_or("Server".into());
        let section = jaas::section(&text, &name).map_err(|error| {
            let hint = format!(
                "write {name} {{ org.apache.zookeeper.server.auth.DigestLoginModule required \
                 user_NAME=\"password\"; }};"
            );
            let line = Some(error.line);
            ConfigError {
                line,
                ..Origin::file(&file).error(error.problem, &hint)
            }
        })?;
        // As in ZooKeeper, SASL is disabled if the file has no server section.
        let Some(section) = section else {
            return Ok(None);
        };
        // As in ZooKeeper, Kerberos takes precedence over the users of the same section.
        if let Some(module) = section.kerberos {
            let settings = self.kerberos(module, &format!("section {name} of {file}"))?;
            return Ok(Some(Mechanism::Gssapi(settings)));
        }
        let mut users = section.users;
        if users.is_empty() {
            let problem = format!("section {name} of {file} has no user_NAME=\"password\"");
            let hint = "use a DigestLoginModule with users, or a Krb5LoginModule";
            return Err(self.key_error(JAAS_FILE, &problem, hint));
        }
        if let Some(password) = self.text("SASLAuthenticationProvider.superPassword")
            && let Some(user) = users.get_mut("super")
        {
            user.0 = password;
        }
        Ok(Some(Mechanism::DigestMd5(users)))
    }

    /// Returns the values of `superUser` and `superUser.SUFFIX`.
    pub(crate) fn super_users(&self) -> BTreeSet<String> {
        let keys = self.values.keys();
        let keys = keys.filter(|key| *key == "superUser" || key.starts_with(MORE_SUPER_USERS));
        keys.filter_map(|key| self.text(key)).collect()
    }

    /// Builds the Kerberos settings, and checks the keytab. `section` describes where `module` is.
    fn kerberos(&self, module: KerberosModule, section: &str) -> Result<Settings, ConfigError> {
        let invalid = |problem: &str, hint: &str| {
            self.key_error(JAAS_FILE, &format!("{section}: {problem}"), hint)
        };
        if !kerberos::IS_AVAILABLE {
            return Err(invalid(
                "Krb5LoginModule needs Kerberos, which this build does not support",
                "use a release package, or build with `--features kerberos`",
            ));
        }
        let (Some(principal), Some(keytab)) = (module.principal, module.keytab) else {
            let hint = "add the options keyTab=\"FILE\" and principal=\"zookeeper/HOST@REALM\"";
            return Err(invalid(
                "Krb5LoginModule needs a keytab and a principal",
                hint,
            ));
        };
        let profile = Profile::load(self.text(KRB5_CONF).as_deref().map(Path::new));
        let profile = profile.map_err(|error| {
            self.key_error(
                KRB5_CONF,
                &error.to_string(),
                "specify a readable krb5.conf",
            )
        })?;
        let realm = self.text("java.security.krb5.realm");
        let realm = realm.as_deref().or(profile.default_realm());
        let principal = Principal::parse(&principal, realm).ok_or_else(|| {
            let problem = format!("`{principal}` is not a principal with a realm");
            invalid(&problem, "write principal=\"zookeeper/HOST@REALM\"")
        })?;
        let path = keytab
            .strip_prefix("FILE:")
            .or(keytab.strip_prefix("file:"));
        let keytab = PathBuf::from(path.unwrap_or(&keytab));
        Keytab::load(&keytab, &principal).map_err(|error| {
            let hint = "correct keyTab or principal; `klist -ke FILE` lists the keys of a keytab";
            invalid(&error.to_string(), hint)
        })?;
        let rules = Rules::parse(&self.get_or(RULES, "DEFAULT".to_owned())).map_err(|error| {
            let hint = "write rules such as RULE:[2:$1](hbase)s/hbase/hb/ DEFAULT";
            self.key_error(RULES, &error.to_string(), hint)
        })?;
        // ZooKeeper treats every other spelling as false, and existing ACLs depend on the result.
        let is_true = |key| self.text(key).as_deref() == Some("true");
        Ok(Settings {
            names: NameMapping {
                rules,
                default_realm: realm.unwrap_or(&principal.realm).to_owned(),
                remove_host: is_true("kerberos.removeHostFromPrincipal"),
                remove_realm: is_true("kerberos.removeRealmFromPrincipal"),
            },
            principal,
            keytab,
            clock_skew_s: profile.clock_skew_s(),
        })
    }
}
