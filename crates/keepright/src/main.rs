//! The `keepright` program.
//!
//! Cargo unifies the features of all packages that it builds together, and the checker enables the
//! hooks for mutants. This package is therefore not a default member of the workspace. Build it
//! alone, with `cargo build --release -p keepright`.

fn main() -> std::process::ExitCode {
    keepright_cli::main()
}
