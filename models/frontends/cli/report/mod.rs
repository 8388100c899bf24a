//! The reports of `check`, as text and as JSON, and the record in `spec/checked.txt`.

pub mod bugs;
pub mod cases;
pub mod json;
pub mod list;
pub mod overview;
pub mod record;
mod statements;
