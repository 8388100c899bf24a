//! Tests that need only the public interfaces of the models.
//!
//! A unit test compiles and optimizes a second copy of all the code that it reaches in its crate.
//! These tests are not optimized, and they call the libraries that `check` also uses.

mod engines;
mod protocols;
mod replica;
mod service;
