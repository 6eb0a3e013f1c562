//! The folder and the Compose file of a project with one service.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::Files;

/// A bind mount of a path of the project.
#[derive(Clone, Debug)]
pub struct Mount {
    /// The mount's source, relative to the project's folder.
    pub path: &'static str,
    /// The mount's path in the container.
    pub target: &'static str,
    /// Whether it has `:ro`.
    pub is_read_only: bool,
}

/// One copy of a project.
#[derive(Clone, Debug)]
pub struct Project {
    /// The absolute path of the project's folder.
    pub folder: PathBuf,
    /// The key of its service.
    pub service: &'static str,
    /// The bind mounts. Their order and their targets never change.
    pub mounts: Vec<Mount>,
}

impl Project {
    /// Writes `compose.yaml`. `fields` are the other fields of the service, in flow style.
    pub fn save(&self, fields: &str) {
        let mounts = self.mounts.iter().map(|Mount { path, target, is_read_only }| {
            format!("'./{path}:{target}{}'", if *is_read_only { ":ro" } else { "" })
        });
        let mounts = Vec::from_iter(mounts).join(", ");
        let text = format!("services: {{{}: {{{fields}, volumes: [{mounts}]}}}}", self.service);
        put(&self.folder.join("compose.yaml"), Some(&text));
    }

    /// The file of the folder that a bind mount shows at a path of the container.
    pub fn file(&self, target: &str) -> PathBuf {
        let below =
            |mount: &Mount| Some(format!("{}{}", mount.path, target.strip_prefix(mount.target)?));
        self.folder.join(self.mounts.iter().find_map(below).expect("a mounted path"))
    }

    /// Returns the files that a container with the project's bind mounts would see.
    pub fn files(&self) -> Files {
        let of = |mount: &Mount| read(&self.folder.join(mount.path), mount.target);
        self.mounts.iter().flat_map(of).collect()
    }
}

/// The files at or below a path, as a container has them at `target`.
pub fn read(path: &Path, target: &str) -> Files {
    let Ok(entries) = fs::read_dir(path) else {
        return fs::read_to_string(path)
            .map(|text| (target.to_owned(), text))
            .into_iter()
            .collect();
    };
    let inner = |entry: fs::DirEntry| {
        read(&entry.path(), &format!("{target}/{}", entry.file_name().display()))
    };
    entries.map(Result::unwrap).flat_map(inner).collect()
}

/// Writes a file in place, or removes it.
pub fn put(path: &Path, content: Option<&str>) {
    match content {
        Some(content) => {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
        }
        None if path.exists() => fs::remove_file(path).unwrap(),
        None => {}
    }
}
