//! Where the files of a project come from. Only the content of the relative bind mounts of a local
//! Compose project is read elsewhere.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Cursor, Read},
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use prost::bytes::Bytes;

use crate::kept::{Edit, Trace};

/// The folder that uploaded files appear to be in.
pub const UPLOAD_FOLDER: &str = "/(uploaded)";

#[derive(Clone, Default)]
pub enum FileSystem {
    /// The files and the standard input of this process.
    #[default]
    Local,
    /// Only uploaded files, keyed by file name, because browsers do not send folder names.
    Uploaded(Arc<BTreeMap<String, Upload>>),
    /// Only the files of an edit. The trace records which of them are opened.
    Edited(Arc<Edit>, Trace),
}

pub struct Upload {
    content: Bytes,
    /// The path by which it was first read.
    path: OnceLock<PathBuf>,
}

impl FileSystem {
    pub fn uploaded(files: BTreeMap<String, Bytes>) -> FileSystem {
        let upload = |(name, content)| (name, Upload { content, path: OnceLock::new() });
        FileSystem::Uploaded(Arc::new(files.into_iter().map(upload).collect()))
    }

    pub fn open(&self, path: &Path) -> io::Result<Box<dyn Read>> {
        let files = match self {
            FileSystem::Local => return Ok(Box::new(File::open(path)?)),
            FileSystem::Uploaded(files) => files,
            FileSystem::Edited(edit, trace) => {
                let missing = || io::Error::new(io::ErrorKind::NotFound, "supply this file too");
                let content = edit.content(path).ok_or_else(missing)?;
                trace.lock().opened.insert(edit.absolute(path));
                return Ok(Box::new(Cursor::new(content)));
            }
        };
        let missing = || io::Error::new(io::ErrorKind::NotFound, "upload this file too");
        let upload = files.get(name(path)).ok_or_else(missing)?;
        let path = Path::new(UPLOAD_FOLDER).join(path);
        if *upload.path.get_or_init(|| path.clone()) != path {
            return Err(io::Error::other("two files have this name; rename one to upload both"));
        }
        Ok(Box::new(Cursor::new(upload.content.clone())))
    }

    pub fn is_local(&self) -> bool {
        matches!(self, FileSystem::Local)
    }

    pub fn edit(&self) -> Option<&Edit> {
        match self {
            FileSystem::Edited(edit, _) => Some(edit),
            FileSystem::Local | FileSystem::Uploaded(_) => None,
        }
    }

    /// Returns the trace for a project that is loaded from these files: the edit's trace, or a new
    /// one.
    pub fn trace(&self) -> Trace {
        match self {
            FileSystem::Edited(_, trace) => trace.clone(),
            FileSystem::Local | FileSystem::Uploaded(_) => Trace::default(),
        }
    }

    /// Whether there is something to read at this path.
    pub fn has(&self, path: &Path) -> bool {
        match self {
            FileSystem::Local => path.exists() && !path.is_dir(),
            FileSystem::Uploaded(files) => files.contains_key(name(path)),
            FileSystem::Edited(edit, _) => edit.content(path).is_some(),
        }
    }

    /// Resolves symbolic links in the path of an existing local file. Returns other paths
    /// unchanged.
    pub fn canonical(&self, path: PathBuf) -> PathBuf {
        if self.is_local() { path.canonicalize().unwrap_or(path) } else { path }
    }
}

fn name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}
