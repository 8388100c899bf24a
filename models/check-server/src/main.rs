//! The `check-server` program.

fn main() -> std::process::ExitCode {
    keepright_check::main(&keepright_check_server::CHECK_SERVER)
}
