//! A generated project with one service.

use std::{
    fs,
    ops::Range,
    path::{Path, PathBuf},
};

use rand::{RngExt as _, rngs::StdRng, seq::IndexedRandom as _};

/// Replaced by a name that is unique to the case, so that Compose can read many cases at once.
pub const ID: &str = "%ID%";

/// Random choices for generators.
pub struct Random(pub StdRng);

impl Random {
    pub fn pick<'t>(&mut self, options: &[&'t str]) -> &'t str {
        options.choose(&mut self.0).unwrap()
    }

    pub fn one_in(&mut self, count: u32) -> bool {
        self.0.random_ratio(1, count)
    }

    pub fn number(&mut self, range: Range<usize>) -> usize {
        self.0.random_range(range)
    }

    /// Concatenates a random number of random pieces.
    pub fn text(&mut self, count: Range<usize>, pieces: &[&str]) -> String {
        (0..self.number(count)).map(|_| self.pick(pieces)).collect()
    }

    /// Varies what editors vary: line ends, the last line end and the byte-order mark.
    pub fn encode(&mut self, text: &str) -> String {
        let text = if self.one_in(4) { text.strip_suffix('\n').unwrap_or(text) } else { text };
        let mark = if self.one_in(6) { "\u{feff}" } else { "" };
        format!("{mark}{}", text.replace('\n', self.pick(&["\n", "\n", "\n", "\r\n"])))
    }
}

/// The texts of `compose.yaml`, and of `.env` and `service.env` beside it.
#[derive(Debug, Default)]
pub struct Case {
    pub yaml: String,
    pub env: String,
    pub service_env: String,
}

/// A case on disk.
#[derive(Debug)]
pub struct SavedCase {
    pub text: Case,
    /// The name of its service, and the prefix of its unset variables.
    pub id: String,
    pub file: PathBuf,
}

impl Case {
    /// A service with the given fields, which are indented here.
    pub fn service(fields: &str) -> Case {
        let lines: String = fields.lines().map(|line| format!("    {line}\n")).collect();
        let yaml = format!(
            "secrets: {{key: {{external: true}}}}\nservices:\n  {ID}:\n    image: a\n{lines}"
        );
        Case { yaml, ..Case::default() }
    }

    pub fn save(self, parent: &Path, number: usize) -> SavedCase {
        let id = format!("case{number}x");
        let folder = parent.join(&id);
        fs::create_dir(&folder).unwrap();
        let file = folder.join("compose.yaml");
        fs::write(&file, self.yaml.replace(ID, &id)).unwrap();
        fs::write(folder.join(".env"), self.env.replace(ID, &id)).unwrap();
        fs::write(folder.join("service.env"), self.service_env.replace(ID, &id)).unwrap();
        SavedCase { text: self, id, file }
    }
}
