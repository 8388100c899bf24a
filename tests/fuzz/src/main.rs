//! The libFuzzer entry point for `run.sh` and `cargo fuzz`.
//!
//! The variable `FUZZ_TARGET` selects the target. Its seed inputs are written to
//! `target/corpus/NAME` at startup.

#![allow(clippy::disallowed_macros)] // Only tests and fuzzers print here.
#![cfg_attr(fuzzing, no_main)]

#[cfg(fuzzing)]
libfuzzer_sys::fuzz_target!(
    init: {
        let corpus = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("target/corpus");
        let corpus = corpus.join(TARGET.name);
        std::fs::create_dir_all(&corpus).expect("a folder");
        for (number, seed) in (TARGET.seeds)().into_iter().enumerate() {
            std::fs::write(corpus.join(format!("seed-{number}")), seed).expect("a file");
        }
    },
    |bytes: &[u8]| TARGET.run(bytes)
);

#[cfg(fuzzing)]
static TARGET: std::sync::LazyLock<keepright_fuzz::Target> = std::sync::LazyLock::new(|| {
    let name = std::env::var("FUZZ_TARGET").expect("FUZZ_TARGET is set");
    let target = keepright_fuzz::ALL
        .into_iter()
        .find(|target| target.name == name);
    target.expect("FUZZ_TARGET names a target")
});

#[cfg(not(fuzzing))]
fn main() {
    eprintln!("this program needs libFuzzer; see tests/fuzz/README.md");
}
