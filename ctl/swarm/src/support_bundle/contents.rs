//! The files of a bundle before they are written, with their index.

use std::fmt::Write as _;

use serde_json::Value;

use super::archive::TextFile;

/// The size of one file. More objects are counted, and left out.
const FILE_BYTES_MAX: usize = 16 << 20;

/// The files of the archive.
#[derive(Debug, Default)]
pub struct Contents {
    files: Vec<TextFile>,
    /// A line for each file.
    index: String,
}

impl Contents {
    /// Adds a text. Only its end is kept if it is too long.
    pub fn add_text(&mut self, name: &str, about: &str, text: &str) {
        let mut start = text.len().saturating_sub(FILE_BYTES_MAX);
        while !text.is_char_boundary(start) {
            start += 1;
        }
        self.describe(name, about);
        self.files.push(TextFile { name: name.to_owned(), text: text[start..].to_owned() });
    }

    /// Adds JSON with indentation.
    pub fn add_json(&mut self, name: &str, about: &str, value: &Value) {
        self.add_text(name, about, &format!("{value:#}\n"));
    }

    /// Adds a line of JSON for each value, as many as fit.
    pub fn add_lines(&mut self, name: &str, about: &str, lines: impl IntoIterator<Item = Value>) {
        let mut text = String::new();
        let mut left_out = 0;
        for line in lines {
            let line = line.to_string();
            if text.len() + line.len() < FILE_BYTES_MAX {
                text.extend([line.as_str(), "\n"])
            } else {
                left_out += 1
            }
        }
        let about = match left_out {
            0 => about.to_owned(),
            _ => format!("{about}; {left_out} more did not fit"),
        };
        self.add_text(name, &about, &text);
    }

    /// Says why a file is not there.
    pub fn missing(&mut self, name: &str, why: &str) {
        self.describe(name, &format!("missing: {why}"));
    }

    fn describe(&mut self, name: &str, about: &str) {
        // Writing to a String does not fail.
        let _ = writeln!(self.index, "{name:<48} {about}");
    }

    /// All files, the index first.
    pub fn finish(self, introduction: &str) -> Vec<TextFile> {
        let index = TextFile {
            name: "README.txt".to_owned(),
            text: format!("{introduction}\n{}", self.index),
        };
        std::iter::once(index).chain(self.files).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_of_a_file_is_bounded_and_the_index_says_so() {
        let mut contents = Contents::default();
        contents.add_lines("a.json", "things", vec![Value::from("x".repeat(6 << 20)); 4]);
        contents.add_text("b.txt", "a log", &"é".repeat(FILE_BYTES_MAX));
        contents.missing("c.json", "no quorum");
        let files = contents.finish("Read this.\n");
        assert!(files.iter().all(|file| file.text.len() <= FILE_BYTES_MAX));
        let index = &files[0].text;
        assert!(index.contains("things; 2 more did not fit"), "{index}");
        assert!(index.starts_with("Read this.\n\na.json") && index.contains("missing: no quorum"));
    }
}
