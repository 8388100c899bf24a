//! The `keepright` program.

fn main() -> std::process::ExitCode {
    keepright_cli::main()
}
