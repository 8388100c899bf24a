//! Reads the keys of a service from a keytab, and decrypts tickets with them.
//!
//! The format is version 2 of MIT's "Keytab file format", which Heimdal, Java and Active
//! Directory's `ktpass` also write.
//!
//! Spec: `spec/server/kerberos.md`.

use crate::kerberos::messages::aes_key;
use crate::kerberos::reader::{Reader, read_file, text};
use crate::kerberos::{FileError, KeytabError, LoginError, Principal};
use kerbcore::KerberosKey;
use kerbcore::acceptor::KU_TICKET;
use kerbcore::types::EncryptedData;
use std::collections::BTreeSet;
use std::path::Path;

pub(crate) const MAGIC: [u8; 2] = [5, 2];
/// The maximum number of other principals that an error lists.
const MAX_LISTED_PRINCIPALS: usize = 5;

/// The AES keys of one principal, each with its key version number.
#[derive(Debug, Default)]
pub struct Keytab(Vec<(u32, KerberosKey)>);

struct Entry<'a> {
    principal: Principal,
    version: u32,
    encryption_type: u16,
    key: &'a [u8],
}

impl Keytab {
    /// Reads the keys of `principal` from a file.
    ///
    /// # Errors
    /// Fails if the file is unreadable, or for a reason that [`Self::parse`] lists.
    pub fn load(path: &Path, principal: &Principal) -> Result<Self, FileError> {
        Self::parse(&read_file(path)?, principal).map_err(|problem| FileError::new(path, problem))
    }

    /// Extracts the keys of `principal` from the content of a keytab.
    ///
    /// # Errors
    /// Fails if the content is malformed, or has no AES key of `principal`.
    pub fn parse(bytes: &[u8], principal: &Principal) -> Result<Self, KeytabError> {
        let body = bytes.strip_prefix(&MAGIC);
        let entries = entries(Reader(body.ok_or(KeytabError::NotKeytab)?));
        let entries = entries.ok_or(KeytabError::Corrupt)?;
        let (own, others): (Vec<_>, Vec<_>) = entries
            .into_iter()
            .partition(|entry| entry.principal.is_same_service(principal));
        if own.is_empty() {
            let others = BTreeSet::from_iter(others.iter().map(|it| it.principal.to_string()));
            let others = Vec::from_iter(others.into_iter().take(MAX_LISTED_PRINCIPALS));
            return Err(KeytabError::NoKey(principal.clone(), others));
        }
        let keys = own.iter().filter_map(|entry| {
            let key = aes_key(entry.encryption_type.into(), entry.key);
            Some((entry.version, key.ok()?))
        });
        let keys = Vec::from_iter(keys);
        if keys.is_empty() {
            return Err(KeytabError::NoAesKey(principal.clone()));
        }
        Ok(Self(keys))
    }

    /// Returns the key version numbers.
    pub(crate) fn versions(&self) -> BTreeSet<u32> {
        self.0.iter().map(|(version, _)| *version).collect()
    }

    /// Decrypts the encrypted part of a ticket, and verifies its integrity.
    pub(crate) fn decrypt(&self, ticket: &EncryptedData) -> Result<Vec<u8>, LoginError> {
        let keys = self.0.iter();
        let keys = keys.filter(|(_, key)| key.enctype().to_i32() == ticket.etype);
        // Keytabs for Active Directory often have the right key under a wrong version number, so
        // the number only serves to explain a failure.
        let decrypt = |(_, key): &(u32, KerberosKey)| key.decrypt(KU_TICKET, &ticket.cipher).ok();
        keys.clone().rev().find_map(decrypt).ok_or_else(|| {
            let known = Vec::from_iter(keys.map(|(version, _)| *version));
            match ticket.kvno.unwrap_or(0) {
                version if known.contains(&version) => LoginError::WrongKey(version),
                version => LoginError::UnknownKey {
                    version,
                    encryption_type: ticket.etype,
                    known,
                },
            }
        })
    }
}

fn entries(mut file: Reader<'_>) -> Option<Vec<Entry<'_>>> {
    let mut entries = Vec::new();
    while !file.0.is_empty() {
        let length = file.u32()?.cast_signed();
        let record = file.take(length.unsigned_abs() as usize)?;
        match length {
            0 => break,
            // A negative length marks the space of a deleted entry.
            ..0 => {}
            1.. => entries.push(entry(Reader(record))?),
        }
    }
    Some(entries)
}

fn entry(mut record: Reader<'_>) -> Option<Entry<'_>> {
    let count = record.u16()?;
    let realm = text(record.bytes16()?);
    let components = (0..count).map(|_| record.bytes16().map(text));
    let components = components.collect::<Option<_>>()?;
    let _name_type = record.u32()?;
    let _timestamp = record.u32()?;
    let short_version = record.u8()?;
    let encryption_type = record.u16()?;
    let key = record.bytes16()?;
    // Newer files repeat the version with 32 bits.
    let version = record.u32().filter(|version| *version != 0);
    Some(Entry {
        principal: Principal { components, realm },
        version: version.unwrap_or(short_version.into()),
        encryption_type,
        key,
    })
}
