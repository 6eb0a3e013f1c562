//! Runs `skep-bench` against the `skepd` beside it, which a test run of the workspace builds.

use std::process::Command;

use skep_testkit::command::run;

mod slow {
    use super::*;

    /// Only a build of packages with `--pgo` runs it otherwise.
    #[test]
    fn the_training_load_completes() {
        run(Command::new(env!("CARGO_BIN_EXE_skep-bench")).args(["train", "--workers", "2"]))
            .unwrap();
    }
}
