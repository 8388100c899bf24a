//! Converts the models to trait objects.
//!
//! The conversion instantiates the generic search for the model. It must happen here and not in the
//! `check` program, whose crate is built without optimization.

use crate::bounded::model::Environment;
use crate::unbounded::Unbounded;
use explore::exploration::Exploration;

impl From<Environment> for Box<dyn Exploration> {
    #[inline(never)]
    fn from(model: Environment) -> Self {
        Box::new(model)
    }
}

impl From<Unbounded> for Box<dyn Exploration> {
    #[inline(never)]
    fn from(model: Unbounded) -> Self {
        Box::new(model)
    }
}
