//! Finds the certificate or revocation list of a store that expires first.
//!
//! Spec: `spec/server/monitoring.md`, "Alarms".

use crate::tls::settings::Store;
use crate::tls::x509::parse;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use x509_parser::prelude::{CertificateRevocationList, FromDer};

/// The first expiry in a store, as the server has loaded it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Expiry {
    /// The time in seconds since the Unix epoch.
    pub at: i64,
    /// A noun phrase that names the certificate or list, and its store.
    pub what: String,
}

impl Expiry {
    /// Returns the first expiry among certificates from `store`, or `None` if none can be parsed.
    pub fn of_certificates(store: &Store, certificates: &[CertificateDer<'_>]) -> Option<Self> {
        let all = certificates.iter().filter_map(parse).map(|it| Self {
            at: it.validity().not_after.timestamp(),
            what: format!("the certificate \"{}\" in {}", it.subject(), store.option),
        });
        all.min()
    }

    /// Returns the first expiry among revocation lists. After it, the server rejects all
    /// certificates of that issuer.
    pub(crate) fn of_lists(
        store: &Store,
        lists: &[CertificateRevocationListDer<'_>],
    ) -> Option<Self> {
        let all = lists.iter().filter_map(|list| {
            let (_, list) = CertificateRevocationList::from_der(list).ok()?;
            Some(Self {
                at: list.next_update()?.timestamp(),
                what: format!(
                    "the revocation list of \"{}\" in {}",
                    list.issuer(),
                    store.option
                ),
            })
        });
        all.min()
    }
}
