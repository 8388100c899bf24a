//! Tests `check` as a program.

mod distributed;
mod reports;
mod spawn;
