//! The `check` program.

fn main() -> std::process::ExitCode {
    keepright_check::main(&keepright_check::CHECK)
}
