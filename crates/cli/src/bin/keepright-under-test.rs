//! The program that the tests of this package start. Do not deploy it: it shares its libraries with
//! the tests of the checker, so it contains their inactive hooks.

fn main() -> std::process::ExitCode {
    keepright_cli::main()
}
