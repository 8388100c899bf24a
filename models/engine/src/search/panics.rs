//! Catches the panics of the code under test, so that they can be reported as violations.

use std::cell::Cell;
use std::fmt::{self, Display, Formatter};
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;

/// The id of the invariant that every model has: no assertion fails, and nothing else panics.
pub const NO_PANIC: &str = "no_panic";

/// The message and the source location of a panic.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Panic {
    message: String,
    location: Option<String>,
}

impl Display for Panic {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let location = self.location.as_deref().unwrap_or("an unknown location");
        write!(f, "the code panics at {location}: {}", self.message)
    }
}

thread_local! {
    static IS_CATCHING: Cell<bool> = const { Cell::new(false) };
    static LOCATION: Cell<Option<String>> = const { Cell::new(None) };
}

/// Runs `work`. The caller may use a model again after a panic, because a step changes only a copy
/// of its state, and caches store only finished results.
///
/// # Errors
/// Returns the panic of `work` instead of printing it.
pub fn catch<R>(work: impl FnOnce() -> R) -> Result<R, Panic> {
    let mut work = Some(work);
    let mut result = None;
    catch_erased(&mut || result = work.take().map(|work| work()))?;
    Ok(result.expect("the work has returned"))
}

/// The part of [`catch`] that is compiled only once.
fn catch_erased(work: &mut dyn FnMut()) -> Result<(), Panic> {
    static HOOK: Once = Once::new();
    HOOK.call_once(install_hook);
    let was_catching = IS_CATCHING.replace(true);
    let result = panic::catch_unwind(AssertUnwindSafe(work));
    IS_CATCHING.set(was_catching);
    result.map_err(|payload| {
        let text = payload.downcast_ref::<String>().map(String::as_str);
        let text = text.or(payload.downcast_ref::<&str>().copied());
        let lines = text.unwrap_or("no message").lines().map(str::trim);
        Panic {
            message: Vec::from_iter(lines).join("; "),
            location: LOCATION.take(),
        }
    })
}

/// Only the panic hook learns the location. Panics outside of [`catch`] are printed as before.
fn install_hook() {
    let previous = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        if IS_CATCHING.get() {
            LOCATION.set(info.location().map(ToString::to_string));
        } else {
            previous(info);
        }
    }));
}
