//! Reads projects from files on disk, through the crate's public interface.

mod builds;
mod differential;
mod documented;
mod edits;
mod encodings;
mod environment;
mod files;
mod limits;
mod notes;
mod objects;
mod routes;
mod steps;
mod up;
mod uploads;

use std::{collections::BTreeMap, fs, path::PathBuf};

use skep_compose::{Error, Objects, Project, Source, load};
use skep_proto::swarmkit::{ContainerSpec, ServiceSpec, task_spec::Runtime};
use tempfile::TempDir;

/// A folder with the files of a project. The first is the Compose file.
pub struct Files {
    folder: TempDir,
    pub source: Source,
}

impl Files {
    pub fn new<T: AsRef<[u8]>>(files: &[(&str, T)]) -> Files {
        let folder = tempfile::tempdir().unwrap();
        for (name, content) in files {
            let path = folder.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
        }
        let source = Source { files: vec![folder.path().join(files[0].0)], ..Source::default() };
        Files { folder, source }
    }

    /// Merges one more of the files.
    pub fn and(mut self, name: &str) -> Files {
        self.source.files.push(self.path(name));
        self
    }

    pub fn variable(mut self, name: &str, value: &str) -> Files {
        self.source.env.insert(name.into(), value.into());
        self
    }

    pub fn profile(mut self, name: &str) -> Files {
        self.source.profiles.push(name.into());
        self
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub fn load(&self) -> Result<Project, Error> {
        load(&self.source)
    }

    pub fn objects(&self) -> Result<Objects, Error> {
        self.load()?.objects("shop")
    }

    /// The message of the error, with the names of files without their folder.
    pub fn error(&self) -> String {
        self.short(&self.objects().err().expect("an error").to_string())
    }

    /// Removes the temporary folder from paths in a text.
    pub fn short(&self, text: &str) -> String {
        text.replace(&format!("{}/", self.folder.path().display()), "")
    }

    /// Services by the names in the file.
    pub fn services(&self) -> BTreeMap<String, ServiceSpec> {
        let objects = self.objects().unwrap_or_else(|error| panic!("{error}"));
        let named = objects.services.into_iter().map(|service| {
            let name = service.spec.annotations.clone().unwrap_or_default().name;
            (name.trim_start_matches("shop_").to_owned(), service.spec)
        });
        named.collect()
    }

    /// The container of the only service.
    pub fn container(&self) -> ContainerSpec {
        let service = self.services().pop_first().unwrap().1;
        container(&service)
    }
}

/// A single Compose file.
pub fn file(text: &str) -> Files {
    Files::new(&[("compose.yaml", text)])
}

/// A single service with more fields.
pub fn service(fields: &str) -> Files {
    let lines: String = fields.lines().map(|line| format!("    {line}\n")).collect();
    file(&format!("services:\n  web:\n    image: nginx\n{lines}"))
}

pub fn container(service: &ServiceSpec) -> ContainerSpec {
    let runtime = service.task.as_deref().and_then(|task| task.runtime.clone());
    match runtime {
        Some(Runtime::Container(container)) => container,
        other => panic!("{other:?}"),
    }
}
