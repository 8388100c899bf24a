//! The reports of `check`, as text and as JSON.

pub mod bugs;
pub mod cases;
pub mod json;
pub mod list;
pub mod overview;
pub mod statements;
