//! `skep-fuzz`: libFuzzer with one of the targets. `dev/fuzz/run` builds and starts it.

#![no_main]

use std::{env, fs, path::Path, process, sync::LazyLock};

use skep_fuzz::{TARGETS, Target};

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let name = env::var("SKEP_FUZZ_TARGET").unwrap_or_default();
    TARGETS.iter().find(|target| target.name == name).unwrap_or_else(|| {
        let names: Vec<&str> = TARGETS.iter().map(|target| target.name).collect();
        eprintln!("there is no target {name:?}; choose one of {}", names.join(", "));
        process::exit(2)
    })
});

/// Runs before libFuzzer reads the corpus.
fn write_seeds() {
    let Some(corpus) = env::var_os("SKEP_FUZZ_CORPUS") else { return };
    for (number, seed) in (TARGET.seeds)().iter().enumerate() {
        fs::write(Path::new(&corpus).join(format!("seed-{number}")), seed).unwrap();
    }
}

libfuzzer_sys::fuzz_target!(init: write_seeds(), |input: &[u8]| {
    (TARGET.run)(input);
});
