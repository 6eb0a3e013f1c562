//! Identifies the user who deploys, and the files that Git tracks in their checkout. A fresh clone
//! lacks the other files, and that must not look like their deletion.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use skep_folder_copy::merge::{Kind, digest};

/// The origin that a volume's file list records for a file that Git tracks.
pub const IN_GIT: u64 = 0;
/// The origin recorded for any other file of a seed. Containers may have written such a file before
/// it was copied.
pub const FROM_SEED: u64 = 1;

/// The known facts about the folder that is deployed.
#[derive(Clone, Default)]
pub struct Checkout {
    /// The user who deploys, or the login and its machine.
    pub origin: String,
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

    /// Returns what a volume's list has as the origin of this file.
    pub(super) fn origin_of(&self, path: &Path) -> u64 {
        if self.tracks(path) { IN_GIT } else { self.origin_digest() }
    }

    /// Returns what a volume's list has as the origin of the untracked files from here.
    pub(super) fn origin_digest(&self) -> u64 {
        let digest = digest(Kind::File, self.origin.as_bytes());
        digest.first_chunk().copied().map_or(1, u64::from_le_bytes)
    }

    /// Whether a file that Git has tracked is missing here only if somebody has deleted it.
    pub(crate) fn shows_deletion(&self, path: &Path) -> bool {
        self.tracked.is_some() && !self.lacks_submodule_of(path)
    }

    /// Whether the path is in a submodule that is not checked out.
    pub(super) fn lacks_submodule_of(&self, path: &Path) -> bool {
        // Such a submodule is the only folder in `tracked`.
        let is_listed = |above: &Path| self.tracked.as_ref().is_some_and(|all| all.contains(above));
        path.ancestors().skip(1).any(|above| is_listed(above) && !above.is_file())
    }
}
