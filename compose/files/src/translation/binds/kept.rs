//! An edit has no project folder. Its paths stay what the deployment before has made of them.

use std::{io::Read as _, path::PathBuf};

use skep_proto::skep::{BoundPath, bound_path};

use super::content::{Content, File, joined};
use super::{decide::Decision, guess, sources::Source};
use crate::{kept::Edit, objects::Stack, source::FileSystem};

/// Notes what an edit needs to know about a path. Volumes with data need no note, because the
/// leader lists them.
pub fn note(stack: &Stack, source: &Source) {
    let mut bound = BoundPath { path: source.relative.display().to_string(), ..Default::default() };
    match &source.decision {
        Decision::Missing | Decision::Empty(_) => bound.is_volume = true,
        Decision::Files(content) => {
            let file = |file: &File| bound_path::File {
                path: file.path.display().to_string(),
                uid: file.uid,
                gid: file.gid,
                mode: file.mode,
                is_secret: guess::is_secret(&source.relative, file),
            };
            let folders = content.empty_folders.iter();
            bound.is_file = content.is_file;
            bound.files = content.files.iter().map(file).collect();
            bound.empty_folders = folders.map(|folder| folder.display().to_string()).collect();
        }
        Decision::Volume(..) | Decision::Refused(_) => return,
    }
    stack.trace.bound_path(bound);
}

/// Decides how an edit deploys a path that is not a volume yet.
pub fn decide(edit: &Edit, file_system: &FileSystem, source: &Source) -> Decision {
    let Some(bound) = edit.bound_path(&source.relative) else {
        let advice = "run 'skep up' in the project's folder, or use a named volume";
        return Decision::Refused(format!("the swarm does not have {}: {advice}", source.shown()));
    };
    if bound.is_volume {
        return Decision::Missing;
    }
    let file = |kept: &bound_path::File| {
        let (path, mut data) = (joined(&source.absolute, kept.path.as_ref()), Vec::new());
        let read = file_system.open(&path).and_then(|mut file| file.read_to_end(&mut data));
        File {
            path: PathBuf::from(&kept.path),
            name: path.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            data: data.into(),
            uid: kept.uid,
            gid: kept.gid,
            mode: kept.mode,
            was_secret: kept.is_secret,
            is_reused: read.is_err(),
        }
    };
    let (is_file, files) = (bound.is_file, bound.files.iter().map(file).collect());
    let empty_folders = bound.empty_folders.iter().map(PathBuf::from).collect();
    Decision::Files(Content { is_file, files, empty_folders, ..Content::default() })
}
