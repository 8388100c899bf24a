//! The user's state machine and invariant, with their types erased.

use machine::format::Request;
use machine::replica::{Machine, Output};
use machine::{BoxError, StateMachine};
use std::any::Any;
use std::fmt::{self, Debug, Formatter};
use std::hash::{Hash, Hasher};
use std::panic::{AssertUnwindSafe, catch_unwind};
use types::Zxid;

/// A state of the user's state machine.
pub struct Subject(Box<dyn Erased>);

trait Erased: Any + Send + Sync {
    fn machine(&mut self) -> &mut dyn Machine;
    fn snapshot(&self) -> Result<Vec<u8>, BoxError>;
    fn holds(&self) -> bool;
    fn copy(&self) -> Box<dyn Erased>;
    fn equals(&self, other: &dyn Any) -> bool;
    fn hash_into(&self, hasher: &mut dyn Hasher);
    fn text(&self) -> &dyn Debug;
}

impl<M: StateMachine + Clone + Debug + Eq + Hash + Sync> Erased for (M, fn(&M) -> bool) {
    fn machine(&mut self) -> &mut dyn Machine {
        &mut self.0
    }

    fn snapshot(&self) -> Result<Vec<u8>, BoxError> {
        self.0.snapshot()
    }

    fn holds(&self) -> bool {
        self.1(&self.0)
    }

    fn copy(&self) -> Box<dyn Erased> {
        Box::new(self.clone())
    }

    fn equals(&self, other: &dyn Any) -> bool {
        other
            .downcast_ref::<Self>()
            .is_some_and(|it| it.0 == self.0)
    }

    fn hash_into(&self, mut hasher: &mut dyn Hasher) {
        self.0.hash(&mut hasher);
    }

    fn text(&self) -> &dyn Debug {
        &self.0
    }
}

impl Subject {
    pub fn new<M>(machine: M, invariant: fn(&M) -> bool) -> Self
    where
        M: StateMachine + Clone + Debug + Eq + Hash + Sync,
    {
        Self(Box::new((machine, invariant)))
    }

    /// Returns whether the user's invariant holds. An invariant that panics does not.
    pub fn holds(&self) -> bool {
        without_panic(|| Ok(self.0.holds())).unwrap_or(false)
    }
}

/// A panic becomes an error, so that the report shows the steps that lead to it.
impl Machine for Subject {
    fn apply_request(&mut self, zxid: Zxid, request: &Request) -> Result<Output, BoxError> {
        without_panic(|| self.0.machine().apply_request(zxid, request))
    }

    fn take_snapshot(&self) -> Result<Vec<u8>, BoxError> {
        without_panic(|| self.0.snapshot())
    }

    fn install_snapshot(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
        without_panic(|| self.0.machine().install_snapshot(snapshot))
    }
}

fn without_panic<T>(call: impl FnOnce() -> Result<T, BoxError>) -> Result<T, BoxError> {
    catch_unwind(AssertUnwindSafe(call)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or(panic.downcast_ref::<&str>().copied());
        Err(format!("it panics: {}", text.unwrap_or("no message")).into())
    })
}

impl Clone for Subject {
    fn clone(&self) -> Self {
        Self(self.0.copy())
    }
}

impl PartialEq for Subject {
    fn eq(&self, other: &Self) -> bool {
        self.0.equals(&*other.0)
    }
}

impl Eq for Subject {}

impl Hash for Subject {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.0.hash_into(hasher);
    }
}

impl Debug for Subject {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.0.text().fmt(f)
    }
}
