//! Builds packages for tests.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use skep_testkit::command::run;
use tempfile::TempDir;

const PACKAGER: &str = env!("CARGO_BIN_EXE_skep-package");

/// The packages, made of the programs in `SKEP_TEST_PROGRAMS`, or else of those that this test run
/// has built.
pub fn packages<const N: usize>(formats: [&str; N]) -> (TempDir, [PathBuf; N]) {
    let folder = tempfile::tempdir().unwrap();
    let given = env::var_os("SKEP_TEST_PROGRAMS");
    let built = given.as_ref().map_or(Path::new(PACKAGER).parent().unwrap(), Path::new);
    let programs = folder.path().join("programs");
    fs::create_dir(&programs).unwrap();
    for name in ["skepd", "skep"] {
        let program = built.join(name);
        assert!(program.is_file(), "{} is not built: test the workspace", program.display());
        // Debug information makes up most of the size of these builds.
        run(Command::new("strip").arg(program).arg("-o").arg(programs.join(name))).unwrap();
    }
    let out = folder.path().join("out");
    let mut packaging = Command::new(PACKAGER);
    packaging.args(formats);
    let said = run(packaging.arg("--programs").arg(&programs).arg("--out").arg(&out)).unwrap();
    let paths: Vec<PathBuf> = said.lines().map(PathBuf::from).collect();
    (folder, paths.try_into().unwrap())
}
