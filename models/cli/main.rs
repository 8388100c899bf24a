//! The `check` program.

fn main() -> std::process::ExitCode {
    checker::main()
}
