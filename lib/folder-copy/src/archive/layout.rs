//! Which folder of an archive becomes the target folder.

use std::io;

use rustix::fs::FileType;

use crate::{entry::Entry, error::invalid};

/// How the paths of an archive map to those of the target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Layout {
    /// The paths stay as they are.
    AsIs,
    /// The paths stay as they are, but an archive whose entries are all in one top folder is an
    /// error.
    WithoutTopFolder,
    /// This folder of the archive becomes the target. All other entries are left out.
    FromFolder(String),
}

/// The deepest folder that has all entries so far. An entry for a folder counts as inside it.
#[derive(Default)]
pub struct CommonFolder(Option<Vec<u8>>);

impl CommonFolder {
    pub fn add(&mut self, entry: &Entry) {
        let mut folder = Vec::from_iter(names(&entry.path));
        if entry.kind() != FileType::Directory {
            folder.pop();
        }
        if let Some(common) = &self.0 {
            let shared =
                names(common).zip(&folder).take_while(|(one, other)| one == *other).count();
            folder.truncate(shared);
        }
        self.0 = Some(folder.join(&b'/'));
    }

    /// Returns whether the entries so far share no folder but the archive's root. Once true, no
    /// further entry changes that.
    pub fn is_root(&self) -> bool {
        self.0.as_ref().is_some_and(Vec::is_empty)
    }

    /// Returns an error message with advice if all entries so far are in one folder, which makes
    /// the archive ambiguous.
    pub fn ambiguity(&self) -> Option<String> {
        let folder = String::from_utf8_lossy(self.0.as_ref().filter(|path| !path.is_empty())?);
        Some(format!(
            "all files of the archive are in the folder {folder:?}; add --from-folder {folder:?} \
             to fill the volume with the content of that folder, or --keep-top-folder to have \
             that folder in the volume"
        ))
    }
}

/// Makes the entry's paths relative to `folder`. Returns `None` if the entry is outside of it.
pub fn relative_to(folder: &[u8], entry: &Entry) -> io::Result<Option<Entry>> {
    let Some(path) = below(folder, &entry.path) else { return Ok(None) };
    if path.is_empty() && entry.kind() != FileType::Directory {
        return Err(no_folder(folder));
    }
    let link = if entry.is_hard_link { below(folder, &entry.link) } else { Some(&entry.link[..]) };
    let Some(link) = link else {
        return Err(invalid(&format!(
            "{} is a hard link to a file outside of {}; create an archive of only that folder",
            entry.path.escape_ascii(),
            folder.escape_ascii()
        )));
    };
    Ok(Some(Entry { path: path.to_vec(), link: link.to_vec(), ..entry.clone() }))
}

pub fn no_folder(folder: &[u8]) -> io::Error {
    invalid(&format!("the archive has no folder {}; list it with 'tar -tf'", folder.escape_ascii()))
}

/// Removes `./` and surplus slashes from a path. `..` stays, and the target refuses it.
pub fn normalized(path: &[u8]) -> Vec<u8> {
    Vec::from_iter(names(path)).join(&b'/')
}

fn names(path: &[u8]) -> impl Iterator<Item = &[u8]> {
    path.split(|byte| *byte == b'/').filter(|name| !matches!(*name, b"" | b"."))
}

fn below<'p>(folder: &[u8], path: &'p [u8]) -> Option<&'p [u8]> {
    let rest = path.strip_prefix(folder)?;
    if folder.is_empty() || rest.is_empty() { Some(rest) } else { rest.strip_prefix(b"/") }
}
