//! Reloads the key and the certificates of a TLS port when their files change.
//!
//! If the new files are invalid, the port keeps its previous certificate.
//!
//! Spec: `spec/6-server.md`.

use super::acceptor::{Acceptor, acceptor};
use super::error::TlsError;
use config::{Tls, modified};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::{spawn_blocking, spawn_local};
use tokio::time::sleep;
use tokio_rustls::TlsAcceptor;

/// The interval at which the files are checked for changes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The TLS acceptor of a port, which can reload its PEM files.
pub struct ReloadingAcceptor {
    tls: Tls,
    current: Mutex<Acceptor>,
}

impl ReloadingAcceptor {
    /// Creates an acceptor from the current content of the files.
    ///
    /// # Errors
    /// Fails if a file is unreadable or invalid, or if the configuration enables no cipher suite.
    pub fn new(tls: &Tls) -> Result<Arc<Self>, TlsError> {
        Ok(Arc::new(Self {
            current: Mutex::new(acceptor(tls)?),
            tls: tls.clone(),
        }))
    }

    /// Returns an acceptor with the most recently loaded certificate.
    pub fn tls(&self) -> TlsAcceptor {
        self.current.lock().tls.clone()
    }

    /// Returns the expiry time of the current certificate, in seconds since the Unix epoch.
    pub fn valid_until(&self) -> Option<i64> {
        self.current.lock().valid_until
    }

    /// Starts a task that reloads the files when they change. The task runs on the current
    /// `LocalSet` and ends with it.
    pub fn watch_files(self: &Arc<Self>) {
        let own = Arc::clone(self);
        spawn_local(async move {
            let files = || modified([&own.tls.key_store].into_iter().chain(&own.tls.trust_store));
            let mut known = files();
            loop {
                sleep(POLL_INTERVAL).await;
                let changed = files();
                if changed == known {
                    continue;
                }
                known = changed;
                let tls = own.tls.clone();
                match spawn_blocking(move || acceptor(&tls)).await {
                    Ok(Ok(new)) => {
                        *own.current.lock() = new;
                        tracing::info!(port = own.tls.port, "loaded new certificate");
                    }
                    Ok(Err(error)) => {
                        tracing::error!(%error, "failed to reload certificate; keeping the old one");
                    }
                    Err(_) => {} // The server is shutting down.
                }
            }
        });
    }
}
