//! The crates and files of the workspace.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::Value;

pub struct Crate {
    pub name: String,
    /// Relative to the top of the workspace.
    pub folder: String,
    /// The crates that it uses outside its tests.
    pub dependencies: BTreeSet<String>,
}

impl Crate {
    pub fn is_shipped(&self) -> bool {
        !self.is_in("dev") && !self.is_in("examples")
    }

    pub fn is_in(&self, folder: &str) -> bool {
        Path::new(&self.folder).starts_with(folder)
    }

    /// Its files without tests and generated code.
    pub fn product_sources(&self) -> Vec<Source> {
        let mut sources = sources(&root().join(&self.folder).join("src"));
        let is_test =
            |path: &str| ["/tests", "_tests", "/testing"].iter().any(|it| path.contains(it));
        sources.retain(|source| !is_test(&source.path));
        for source in &mut sources {
            let end = source.text.find("#[cfg(test)]\nmod tests {").unwrap_or(source.text.len());
            source.text.truncate(end);
        }
        sources
    }
}

pub struct Source {
    /// Relative to the top of the workspace.
    pub path: String,
    pub text: String,
}

impl Source {
    /// `PATH:LINE` of each line that matches.
    pub fn find(&self, mut matches: impl FnMut(&str) -> bool) -> Vec<String> {
        let lines = (1..).zip(self.text.lines()).filter(|(_, line)| matches(line));
        lines.map(|(number, _)| format!("{}:{number}", self.path)).collect()
    }
}

pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap().to_owned()
}

pub fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// The output of a cargo command.
pub fn cargo(arguments: &str) -> String {
    let mut command = Command::new(env!("CARGO"));
    let output = command.args(arguments.split(' ')).current_dir(root()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

pub fn crates() -> Vec<Crate> {
    let metadata = cargo("metadata --no-deps --offline --format-version 1");
    let metadata: Value = serde_json::from_str(&metadata).unwrap();
    let top = metadata["workspace_root"].as_str().unwrap();
    let name = |object: &Value| object["name"].as_str().unwrap().to_owned();
    let read = |package: &Value| {
        let folder = Path::new(package["manifest_path"].as_str().unwrap()).parent().unwrap();
        let dependencies = package["dependencies"].as_array().unwrap().iter();
        let own = dependencies.filter(|one| one["path"].is_string() && one["kind"] != "dev");
        Crate {
            name: name(package),
            folder: folder.strip_prefix(top).unwrap().display().to_string(),
            dependencies: own.map(name).filter(|name| !is_for_testing(package, name)).collect(),
        }
    };
    metadata["packages"].as_array().unwrap().iter().map(read).collect()
}

/// Whether a dependency is optional, and enabled by the feature `testing`.
fn is_for_testing(package: &Value, dependency: &str) -> bool {
    let enabled = package["features"]["testing"].as_array();
    enabled.is_some_and(|all| all.contains(&format!("dep:{dependency}").into()))
}

/// The Rust files below a folder, without generated code.
pub fn sources(folder: &Path) -> Vec<Source> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).into_iter().flatten() {
        let path = entry.unwrap().path();
        if path.is_dir() && !path.ends_with("src/generated") {
            found.extend(sources(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let path = path.strip_prefix(root()).unwrap().display().to_string();
            found.push(Source { text: read(&path), path });
        }
    }
    found
}
