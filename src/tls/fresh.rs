//! A port's key and certificates as their files are now: who connects is shown the new ones as soon as they are there.
//!
//! Spec: `spec/6-server.md`, "TLS". What it must never do: give up a certificate that works for one that cannot be used.

use super::acceptor::{Acceptor, acceptor};
use config::{Tls, modified};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::{spawn_blocking, spawn_local};
use tokio::time::sleep;
use tokio_rustls::TlsAcceptor;

/// How often the files are looked at.
const PERIOD: Duration = Duration::from_secs(1);

/// What takes the TLS connections of a port.
pub struct FreshAcceptor {
    tls: Tls,
    current: Mutex<Acceptor>,
}

impl FreshAcceptor {
    /// What takes them by the files as they are now.
    ///
    /// # Errors
    /// If a file cannot be used: which, and how to mend that.
    pub fn new(tls: &Tls) -> Result<Arc<Self>, String> {
        Ok(Arc::new(Self {
            current: Mutex::new(acceptor(tls)?),
            tls: tls.clone(),
        }))
    }

    pub fn tls(&self) -> TlsAcceptor {
        self.current.lock().tls.clone()
    }

    /// When the certificate that it shows ends, in seconds since the Unix epoch.
    pub fn valid_until(&self) -> Option<i64> {
        self.current.lock().valid_until
    }

    /// Follows the files from now on. Runs on a `LocalSet`, and ends with it.
    pub fn follow(self: &Arc<Self>) {
        let own = Arc::clone(self);
        spawn_local(async move {
            let files = || modified([&own.tls.key_store].into_iter().chain(&own.tls.trust_store));
            let mut known = files();
            loop {
                sleep(PERIOD).await;
                let changed = files();
                if changed == known {
                    continue;
                }
                known = changed;
                let tls = own.tls.clone();
                match spawn_blocking(move || acceptor(&tls)).await {
                    Ok(Ok(new)) => {
                        *own.current.lock() = new;
                        let port = own.tls.port;
                        tracing::info!("port {port} shows the new certificate from now on");
                    }
                    Ok(Err(problem)) => {
                        tracing::error!("the old certificate stays in use: {problem}");
                    }
                    Err(_) => {} // The server stops.
                }
            }
        });
    }
}
