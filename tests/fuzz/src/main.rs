//! libFuzzer at the door that `DOOR` names, for `run.sh` and `cargo fuzz`. It begins with the real values of that door, which are
//! written to `target/corpus/DOOR`.

#![cfg_attr(fuzzing, no_main)]

#[cfg(fuzzing)]
libfuzzer_sys::fuzz_target!(
    init: {
        let corpus = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("target/corpus");
        let corpus = corpus.join(DOOR.name);
        std::fs::create_dir_all(&corpus).expect("a folder");
        for (number, seed) in (DOOR.seeds)().into_iter().enumerate() {
            std::fs::write(corpus.join(format!("seed-{number}")), seed).expect("a file");
        }
    },
    |bytes: &[u8]| DOOR.enter(bytes)
);

#[cfg(fuzzing)]
static DOOR: std::sync::LazyLock<doors::Door> = std::sync::LazyLock::new(|| {
    let name = std::env::var("DOOR").expect("DOOR names a door");
    let door = doors::ALL.into_iter().find(|door| door.name == name);
    door.expect("there is such a door")
});

#[cfg(not(fuzzing))]
fn main() {
    eprintln!("this is for libFuzzer: see tests/fuzz/README.md");
}
