//! Docker's own description of its API: an OpenAPI file for each version, which Debian's package
//! `docker-doc` installs.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    path::Path,
    process::Command,
};

use serde_json::Value;

use super::schema::{UNKNOWN, differences, fields};

/// The versions with a file; those before have text for people.
pub const VERSIONS: RangeInclusive<u32> = 25..=41;
const FOLDER: &str = "/usr/share/doc/docker-doc/api";

/// Returns the reason to skip a test if Docker's API descriptions are not installed.
pub fn missing() -> Option<String> {
    let is_there = Path::new(FOLDER).is_dir();
    (!is_there).then(|| "skipped: Docker's description of its API needs docker-doc".to_owned())
}

/// Docker's description of one API version, with the schemas of its responses.
pub struct Description {
    /// The whole file, which references point into.
    pub file: Value,
    /// The schema of each answer, by its request and status.
    answers: BTreeMap<String, Value>,
}

impl Description {
    /// Reads the file of version 1.`minor`.
    pub fn read(minor: u32) -> Description {
        let mut command = Command::new("gzip");
        // With `--force`, a file that is not compressed is printed unchanged.
        command.args(["--decompress", "--stdout", "--force"]);
        let path = format!("{FOLDER}/v1.{minor}.yaml");
        let packed = format!("{path}.gz");
        command.arg(if Path::new(&packed).exists() { packed } else { path });
        let output = command.output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let file: Value = serde_saphyr::from_slice(&output.stdout).unwrap();

        let mut answers = BTreeMap::new();
        for (path, methods) in fields(&file["paths"]) {
            for (method, operation) in fields(methods) {
                for (status, response) in fields(&operation["responses"]) {
                    let name = name(&method.to_uppercase(), path, status);
                    answers.insert(name, response["schema"].clone());
                }
            }
        }
        Description { file, answers }
    }

    /// Whether the version has this path.
    pub fn has(&self, method: &str, path: &str) -> bool {
        let start = name(method, path, "");
        self.answers.keys().any(|name| name.starts_with(&start))
    }

    /// Where an answer is not as described, and what is wrong there. Fields and words that `newest`
    /// has are not wrong: a stock engine shows them to older clients too, which ignore them.
    pub fn differences(
        &self,
        newest: &Description,
        method: &str,
        path: &str,
        status: u16,
        answer: Value,
    ) -> BTreeSet<String> {
        let name = name(method, path, &status.to_string());
        let mut found = self.wrong(&name, &answer);
        if found.iter().any(|difference| difference.ends_with(UNKNOWN)) {
            let still_unknown = newest.wrong(&name, &answer);
            found.retain(|one| !one.ends_with(UNKNOWN) || still_unknown.contains(one));
        }
        found
    }

    fn wrong(&self, name: &str, answer: &Value) -> BTreeSet<String> {
        match self.answers.get(name) {
            Some(schema) => differences(&self.file, schema, name, answer),
            None => [format!(".{name}{UNKNOWN}")].into(),
        }
    }
}

fn name(method: &str, path: &str, status: &str) -> String {
    format!("{method} {path} {status}")
}
