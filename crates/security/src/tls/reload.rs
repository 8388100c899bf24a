//! Reloads keys and certificates when their files change.
//!
//! If the new files are invalid, the server keeps the previous ones.
//!
//! Spec: `spec/server/clients.md`.

use super::acceptor::{Acceptor, acceptor};
use super::error::TlsError;
use super::expiry::Expiry;
use crate::tls::settings::Tls;
use parking_lot::Mutex;
use std::{fmt::Display, path::PathBuf, sync::Arc, time::Duration};
use tokio::task::{spawn_blocking, spawn_local};
use tokio::time::sleep;
use tokio_rustls::TlsAcceptor;

/// The interval at which the files are checked for changes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The TLS acceptor of a port, which can reload its files.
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

    /// Returns the first expiry in each of the loaded stores.
    pub fn expiries(&self) -> Vec<Expiry> {
        self.current.lock().expiries.clone()
    }

    /// Starts a task that reloads the files when they change. The task runs on the current
    /// `LocalSet` and ends with it.
    pub fn watch_files(self: &Arc<Self>) {
        let own = Arc::clone(self);
        let tls = self.tls.clone();
        let files = tls.files();
        let apply = move |new| {
            *own.current.lock() = new;
            tracing::info!(key = %own.tls.key_store.option, "loaded new certificate");
        };
        reload_on_change(files, move || acceptor(&tls), apply);
    }
}

/// Starts a task on the current `LocalSet` that checks `files` once per second. After a change, it
/// runs `load` on another thread, and passes the result to `apply` or logs the error. It
/// repeats a failed `load` every second, because the cause may be a permission or a certificate
/// that is not valid yet.
pub fn reload_on_change<T: Send + 'static, E: Display + Send + 'static>(
    files: Vec<PathBuf>,
    load: impl Fn() -> Result<T, E> + Clone + Send + 'static,
    apply: impl Fn(T) + 'static,
) {
    if files.is_empty() {
        return;
    }
    let modified =
        move || Vec::from_iter(files.iter().map(|it| it.metadata().ok()?.modified().ok()));
    let mut known = modified();
    let mut has_failed = false;
    spawn_local(async move {
        loop {
            sleep(POLL_INTERVAL).await;
            let has_changed = std::mem::replace(&mut known, modified()) != known;
            if !has_changed && !has_failed {
                continue;
            }
            let result = spawn_blocking(load.clone()).await;
            has_failed = matches!(result, Ok(Err(_)));
            match result {
                Ok(Ok(new)) => apply(new),
                Ok(Err(error)) if has_changed => {
                    tracing::error!(%error, "failed to reload credentials; keeping the old ones")
                }
                _ => {} // The error is already logged, or the server is shutting down.
            }
        }
    });
}
