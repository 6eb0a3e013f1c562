//! One copy of a project. A fresh clone lacks the files that Git does not track, and that must not
//! look like their deletion.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// The origin of a file that Git tracks. Any other origin is the ID of a checkout.
pub const IN_GIT: u64 = 0;

/// What is known about the folder that is deployed.
#[derive(Clone, Default)]
pub struct Checkout {
    /// It stays the same when the folder is renamed.
    pub id: u64,
    /// The absolute paths of the files that Git tracks, and of the submodules that are not checked
    /// out. `None` if Git does not answer.
    pub tracked: Option<BTreeSet<PathBuf>>,
}

impl Checkout {
    /// Whether Git tracks this file, or a file in this folder.
    pub(crate) fn tracks(&self, path: &Path) -> bool {
        let next = self.tracked.as_ref().and_then(|all| all.range(path.to_owned()..).next());
        next.is_some_and(|next| next.starts_with(path))
    }

    /// What the swarm records as the origin of a file or a folder.
    pub(super) fn origin(&self, path: &Path) -> u64 {
        if self.tracks(path) { IN_GIT } else { self.id }
    }

    /// Whether a deployed file with this origin is missing here because somebody has deleted it.
    pub(super) fn absence_is_deletion(&self, path: &Path, origin: u64) -> bool {
        // This checkout has brought the file, so it has had it.
        if origin == self.id {
            return true;
        }
        // This checkout may never have had the file of another one.
        if origin != IN_GIT {
            return false;
        }
        // Without Git, this may be an export that has only some of the tracked files.
        let Some(tracked) = &self.tracked else { return false };
        // Each clone has all tracked files, apart from those of a submodule that is not checked
        // out. Such a submodule is the only folder in `tracked`.
        !path.ancestors().skip(1).any(|above| tracked.contains(above) && !above.is_file())
    }
}
