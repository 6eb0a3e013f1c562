//! Parses one file and interpolates its values.

use std::{
    collections::HashMap,
    io,
    path::{Path, PathBuf},
    rc::Rc,
    sync::{Arc, OnceLock},
};

use skep_input::TextError;
use zeroize::Zeroizing;

use super::{
    FileSystem, parent,
    state::{LoadState, Origin},
    variables::Variables,
};
use crate::{
    Error,
    budget::Budget,
    tree::{File, Node, Text, Value, parse},
};

/// Maximum number of Compose files per project, counting included and extended ones.
const FILES_MAX: usize = 1000;

/// Reads the files of one application, which share their variables.
pub struct Reader<'r> {
    variables: &'r Variables,
    state: &'r mut LoadState,
    extended: HashMap<PathBuf, Rc<Vec<Node>>>,
}

impl<'r> Reader<'r> {
    pub fn new(variables: &'r Variables, state: &'r mut LoadState) -> Reader<'r> {
        Reader { variables, state, extended: HashMap::new() }
    }

    pub fn budget(&mut self) -> &mut Budget {
        &mut self.state.budget
    }

    /// Reads a file that `extends` refers to. The result is cached.
    pub fn read_extended(&mut self, path: &Path) -> Result<Rc<Vec<Node>>, Error> {
        if let Some(documents) = self.extended.get(path) {
            return Ok(documents.clone());
        }
        let documents = Rc::new(self.read(path, &parent(path))?);
        self.extended.insert(path.to_owned(), documents.clone());
        Ok(documents)
    }

    /// Parses and interpolates the YAML documents of a file. `-` is the standard input. Relative
    /// paths in the file start at `folder`.
    pub fn read(&mut self, path: &Path, folder: &Path) -> Result<Vec<Node>, Error> {
        let mut documents = self.parse(path, folder)?;
        for document in &mut documents {
            self.interpolate(document, &mut Vec::new())?;
        }
        Ok(documents)
    }

    /// Reads the last top-level `name` in a file. Other fields are not interpolated, so their
    /// variables need not be set.
    pub fn read_name(&mut self, path: &Path, folder: &Path) -> Result<Option<String>, Error> {
        let documents = self.parse(path, folder)?;
        let name = documents.iter().rev().find_map(|document| document.get("name"));
        let Some(mut name) = name.cloned() else { return Ok(None) };
        self.interpolate(&mut name, &mut vec!["name".to_owned()])?;
        Ok(name.as_text().map(str::to_owned))
    }

    fn parse(&mut self, path: &Path, folder: &Path) -> Result<Vec<Node>, Error> {
        self.state.files += 1;
        if self.state.files > FILES_MAX {
            let cause = format!("more than {FILES_MAX} files are included and extended");
            return Err(Error::in_file(path.display().to_string(), cause));
        }
        let is_stdin = path.as_os_str() == "-" && self.state.file_system.is_local();
        let name = if is_stdin { "standard input".to_owned() } else { path.display().to_string() };
        let text = if is_stdin { read_stdin() } else { read_text(&self.state.file_system, path) };
        let text = text.map_err(|error| Error::in_file(&name, error.to_string()))?;
        let file = Arc::new(File { name, folder: absolute(folder) });
        let mut documents = parse(&text, &file, &mut self.state.budget)?;
        self.state.trace.lock().texts.insert(path.to_owned(), text);
        documents.retain(|document| !document.is_null());
        for document in &documents {
            if document.as_map().is_none() {
                let cause = format!(
                    "{} instead of a Compose file: begin with 'services:'",
                    document.kind()
                );
                return Err(Error::at(&document.location, cause));
            }
        }
        Ok(documents)
    }

    /// Substitutes the variables in all values.
    fn interpolate(&mut self, node: &mut Node, path: &mut Vec<String>) -> Result<(), Error> {
        match &mut node.value {
            Value::Null => {}
            Value::Text(Text { text, plain }) => {
                if !text.contains('$') {
                    return Ok(());
                }
                let (file, line) = (&node.location.file.name, node.location.line);
                let origin = Origin { file, line, field: &path.join(".") };
                *text = self.state.interpolate(text, &|name| self.variables.get(name), &origin)?;
                *plain = false;
            }
            Value::List(items) => {
                for item in items {
                    self.interpolate(item, path)?;
                }
            }
            Value::Map(map) => {
                for (name, node) in map {
                    path.push(name.clone());
                    self.interpolate(node, path)?;
                    path.pop();
                }
            }
        }
        Ok(())
    }
}

/// Reads the standard input and caches it. A project's files are read more than once, but the
/// standard input can be read only once.
fn read_stdin() -> Result<Zeroizing<String>, TextError> {
    static TEXT: OnceLock<Zeroizing<String>> = OnceLock::new();
    if let Some(text) = TEXT.get() {
        return Ok(text.clone());
    }
    let text = skep_input::decode(&skep_input::read(io::stdin().lock())?)?;
    Ok(TEXT.get_or_init(|| text).clone())
}

/// Reads a text file in any common encoding.
pub fn read_text(file_system: &FileSystem, path: &Path) -> Result<Zeroizing<String>, TextError> {
    let bytes = skep_input::read(file_system.open(path)?)?;
    skep_input::decode(&bytes)
}

fn absolute(folder: &Path) -> PathBuf {
    std::path::absolute(folder).unwrap_or_else(|_| folder.to_owned())
}
