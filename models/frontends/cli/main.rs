//! The `check` program.

fn main() -> std::process::ExitCode {
    // A search reads large tables at random addresses. With small pages, it would spend much of its
    // time on TLB misses.
    platform::process::restart_with_huge_pages();
    platform::process::run_main(keepright_check::main)
}
