//! Writes to standard output and standard error without panicking.
//!
//! `println!` panics when the reader of a pipe has exited. `outln!` exits with a defined status
//! instead, so a program never reports success after it has lost output. `errln!` ignores a failed
//! write.
//!
//! Spec: `spec/verification/reports.md`.

use std::fmt;
use std::io::{self, Write};
use std::process;

/// The exit status of a program that cannot write its output.
pub const EXIT_WRITE_FAILED: i32 = 3;
/// The exit status after the reader has closed the pipe. A shell reports SIGPIPE as 141.
const EXIT_BROKEN_PIPE: i32 = 141;

/// Writes a line to standard output, like `println!`. Exits the process if the write fails.
#[macro_export]
macro_rules! outln {
    () => { $crate::console::write_stdout(::std::format_args!("\n")) };
    ($($words:tt)*) => { $crate::console::write_stdout(::std::format_args!("{}\n", ::std::format_args!($($words)*))) };
}

/// Writes a line to standard error, like `eprintln!`. Ignores a failed write.
#[macro_export]
macro_rules! errln {
    ($($words:tt)*) => { $crate::console::write_stderr_line(::std::format_args!($($words)*)) };
}

/// Writes a line to standard error. Ignores a failed write.
pub fn write_stderr_line(text: fmt::Arguments<'_>) {
    // The failure cannot be reported anywhere else.
    let _ = writeln!(io::stderr().lock(), "{text}");
}

/// Writes text to standard output. Exits the process if the write fails.
pub fn write_stdout(text: fmt::Arguments<'_>) {
    exit_on_write_error(try_write_stdout(text));
}

/// Writes text to standard output and flushes it. Use this function if the program must clean up
/// before it exits.
///
/// # Errors
/// Returns the I/O error if the write or the flush fails.
pub fn try_write_stdout(text: fmt::Arguments<'_>) -> io::Result<()> {
    let mut output = io::stdout().lock();
    output.write_fmt(text)?;
    output.flush()
}

/// Exits the process if `written` is an error. A broken pipe produces no message.
pub fn exit_on_write_error(written: io::Result<()>) {
    let Err(error) = written else { return };
    if error.kind() == io::ErrorKind::BrokenPipe {
        process::exit(EXIT_BROKEN_PIPE);
    }
    errln!("cannot write to standard output: {error}");
    process::exit(EXIT_WRITE_FAILED);
}
