//! Runs `docker compose config`, which needs no engine.

use std::{fs, process::Command};

use serde_json::{Value, json};
use skep_testkit::requirements::skipped;

use super::{case::SavedCase, view};

/// Docker Compose rejected a case.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{log}")]
pub struct Rejected {
    log: String,
}

/// The command line that starts Compose.
pub struct Compose(&'static [&'static str]);

impl Compose {
    /// `None` if the test is skipped.
    pub fn find() -> Option<Compose> {
        // Version 1 prints "docker-compose version".
        let is_v2 = |compose: &Compose| {
            let output = compose.command().arg("version").output();
            output.is_ok_and(|output| output.stdout.starts_with(b"Docker Compose version"))
        };
        let found =
            [Compose(&["docker-compose"]), Compose(&["docker", "compose"])].into_iter().find(is_v2);
        skipped(
            found
                .is_none()
                .then(|| "skipped: comparisons with Compose need Docker Compose 2 or newer".into()),
        );
        found
    }

    pub fn command(&self) -> Command {
        let mut command = Command::new(self.0[0]);
        let kept = std::env::vars_os().filter(|(name, _)| name == "PATH" || name == "HOME");
        command.args(&self.0[1..]).env_clear().envs(kept);
        command
    }

    /// The view or the error of each case. Reads them as includes of one project, and bisects if
    /// that fails.
    pub fn read(&self, cases: &[&SavedCase]) -> Vec<Result<Value, Rejected>> {
        let file = match cases {
            [case] => case.file.clone(),
            _ => {
                let file = cases[0].file.parent().unwrap().with_file_name("all.yaml");
                let files: Vec<_> = cases.iter().map(|case| &case.file).collect();
                fs::write(&file, json!({"include": files}).to_string()).unwrap();
                file
            }
        };
        let output = self
            .command()
            .args(["-p", "test", "-f"])
            .arg(file)
            .args(["config", "--format", "json"])
            .output()
            .unwrap();
        let log = String::from_utf8_lossy(&output.stderr);
        if output.status.success() {
            // Compose escapes dollar signs in its output.
            let project = String::from_utf8(output.stdout).unwrap().replace("$$", "$");
            let project: Value = serde_json::from_str(&project).unwrap();
            return cases.iter().map(|case| Ok(view::of_compose(case, &project, &log))).collect();
        }
        if cases.len() == 1 {
            return vec![Err(Rejected { log: log.into_owned() })];
        }
        cases.chunks(cases.len().div_ceil(2)).flat_map(|half| self.read(half)).collect()
    }
}
