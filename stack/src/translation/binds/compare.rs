//! Compares the files of a checkout with the list of what their volume has got. Pure.
//!
//! Code gets the files of the checkout, and loses all others that a deployment has brought. Only an
//! untracked file of another origin needs the user's consent for that. Data stays as it is.
//! The user's `--keep` and `--replace` come before both rules.
//!
//! The result is the next list. A merge then writes the files whose entries have changed, and
//! deletes those that have left the list. Unless a path is forced, the merge refuses to change a
//! file that a container has changed too. A rollback returns to an earlier list, and so deletes the
//! files that were added since.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use skep_folder_copy::merge::{self, digest};
use skep_proto::skep::{VolumeFile, VolumeFiles, volume_file::Kind};
use skep_resources::volume_files::is_data;

use super::{checkout::IN_GIT, choices::Side, scan::Scan};

/// The next list of a volume, or what the user must decide first.
#[derive(Default)]
pub struct Comparison {
    /// The next list, by path.
    pub files: BTreeMap<String, VolumeFile>,
    /// The paths that change whatever the volume has there.
    pub forced: Vec<String>,
    /// The code whose changes the user declines now, and that which the user has declined earlier.
    pub declined: Vec<String>,
    pub still_declined: Vec<String>,
    /// The files of data that are new or changed in the checkout. The volume does not get them.
    pub withheld: Vec<VolumeFile>,
    /// The untracked code of other origins that the checkout lacks. It goes if the user agrees.
    pub of_others: Vec<String>,
    /// The code of a path or a submodule for which the checkout has no content at all. The
    /// deployment is refused.
    pub missing: Vec<String>,
    /// The databases and large folders among the code that have changed in the checkout. The
    /// deployment is refused.
    pub unmerged: Vec<VolumeFile>,
}

/// What the checkout and the user say, by the paths in the volume.
pub struct Request<'r> {
    /// The paths that were scanned.
    pub roots: &'r [&'r str],
    pub has_git: bool,
    /// What the list has for the untracked files of whoever deploys.
    pub origin: u64,
    /// Whether a path is in a submodule that is not checked out.
    pub lacks_submodule_of: &'r dyn Fn(&str) -> bool,
    /// The user's choice, and whether it names exactly that path.
    pub choice: &'r dyn Fn(&str) -> (Option<Side>, bool),
}

/// What becomes of a path of the volume that the checkout lacks.
enum Fate {
    /// It is deleted, unless a container has changed it.
    Delete,
    /// It is deleted, or emptied if the checkout has an empty file, whatever the volume has there.
    DeleteByForce,
    Keep,
    /// It stays, and later checkouts may lack it too.
    KeepFromNowOn,
    /// Like `Delete`, if the user agrees.
    DeleteWithConsent,
    /// The deployment is refused until the user chooses.
    Ask,
}

struct Comparer<'c> {
    current: &'c VolumeFiles,
    request: &'c Request<'c>,
    result: Comparison,
}

/// `current` must have the kinds of its paths.
pub fn compare(current: &VolumeFiles, scan: &Scan, request: &Request) -> Comparison {
    let roots: Vec<_> = request.roots.iter().map(|root| (*root, is_filled(scan, root))).collect();
    let unmerged: Vec<_> = scan.files.values().filter(|file| is_never_merged(file)).collect();
    let mut comparer = Comparer { current, request, result: Comparison::default() };
    for old in &current.files {
        let path = old.path.as_str();
        // The project no longer mounts this path, so the checkout says nothing about it.
        let Some(&(_, is_filled)) = roots.iter().find(|(root, _)| is_below(path, root)) else {
            comparer.keep(old.clone());
            continue;
        };
        let new = scan.files.get(path);
        if let Some(new) = new
            && !comparer.is_placeholder(old, new)
        {
            comparer.present(Some(old), new);
            continue;
        }
        // A folder of code above it is now a database or too large. The entry of that folder
        // stands for all its content, and `volume_files::changes` deletes nothing below it.
        if new.is_none()
            && !is_data(current, path)
            && unmerged.iter().any(|folder| is_below(path, &folder.path))
        {
            continue;
        }
        // A path that cannot be read is not absent. Databases and large folders are never deleted.
        let is_unknown = scan.unknown.keys().any(|unknown| is_below(path, unknown));
        if is_unknown || is_never_merged(old) {
            comparer.keep(old.clone());
        } else {
            comparer.absent(old, new, is_filled);
        }
    }
    let known: BTreeSet<_> = current.files.iter().map(|file| &file.path).collect();
    for new in scan.files.values().filter(|new| !known.contains(&new.path)) {
        comparer.present(None, new);
    }
    comparer.add_needed_folders(scan);
    comparer.result
}

/// Whether the path is the folder, or is within it.
fn is_below(path: &str, folder: &str) -> bool {
    Path::new(path).starts_with(folder)
}

/// Whether the checkout has any content in a mounted path. A fresh clone has none in a folder that
/// Git ignores.
fn is_filled(scan: &Scan, root: &str) -> bool {
    scan.files.values().any(|file| is_below(&file.path, root) && has_content(file))
}

/// Whether the entry stands for a file or a whole folder that is copied once, and never changed.
pub fn is_never_merged(file: &VolumeFile) -> bool {
    matches!(file.kind(), Kind::Database | Kind::Large)
}

/// Whether it is neither a folder nor an empty file.
pub fn has_content(file: &VolumeFile) -> bool {
    file.kind() != Kind::Folder
        && !file.digest.is_empty()
        && file.digest != digest(merge::Kind::File, &[])
}

/// Whether the checkout has what it had when `old` was recorded.
fn is_unchanged(old: &VolumeFile, new: &VolumeFile) -> bool {
    if !old.declined_digest.is_empty() {
        return old.declined_digest == new.digest;
    }
    let is_executable = |file: &VolumeFile| file.kind() == Kind::File && file.mode & 0o111 != 0;
    old.digest == new.digest && is_executable(old) == is_executable(new)
}

impl Comparer<'_> {
    /// Puts an entry into the next list.
    fn keep(&mut self, file: VolumeFile) {
        // An entry that says nothing stands for a path that the list does not have.
        if !file.digest.is_empty() || !file.declined_digest.is_empty() || is_never_merged(&file) {
            let settled = VolumeFile { pending_digests: Vec::new(), ..file };
            self.result.files.insert(settled.path.clone(), settled);
        }
    }

    /// Whether `new` is an empty file that only stands in for one that this checkout lacks.
    fn is_placeholder(&self, old: &VolumeFile, new: &VolumeFile) -> bool {
        let is_emptied = new.kind() == Kind::File && !has_content(new) && has_content(old);
        is_emptied && (is_data(self.current, &old.path) || self.is_of_other_origin(old))
    }

    fn is_of_other_origin(&self, file: &VolumeFile) -> bool {
        ![IN_GIT, self.request.origin].contains(&file.checkout)
    }

    /// Decides about a path that the checkout has. The first rule that applies wins.
    fn present(&mut self, old: Option<&VolumeFile>, new: &VolumeFile) {
        // Without Git, the checkout cannot tell that Git has stopped tracking a file.
        let stays_in_git = !self.request.has_git && old.is_some_and(|old| old.checkout == IN_GIT);
        let new = &VolumeFile {
            checkout: if stays_in_git { IN_GIT } else { new.checkout },
            ..new.clone()
        };
        let nothing = VolumeFile { path: new.path.clone(), ..VolumeFile::default() };
        let old = old.unwrap_or(&nothing);
        let (path, is_data) = (new.path.clone(), is_data(self.current, &new.path));
        let is_file = matches!(new.kind(), Kind::File | Kind::Link);
        // After a restore, the list does not say what the volume has.
        let is_restored_code = is_file && !is_data && self.current.is_replaced;
        let may_differ = !is_unchanged(old, new) || is_restored_code;
        let is_declined = !old.declined_digest.is_empty();
        let (side, is_exact) = (self.request.choice)(&path);
        match side {
            // `--replace` always writes a file that it names. In a folder, it writes the files that
            // the volume may not have as the checkout has them.
            Some(Side::Checkout) if is_file && (is_exact || is_declined || may_differ) => {
                self.result.forced.push(path);
                // The count restarts the services although the list has this content already.
                let rewrites = old.rewrites + u32::from(is_exact || old.digest == new.digest);
                self.keep(VolumeFile { rewrites, ..new.clone() });
            }
            // The volume never got it, and the user has accepted that.
            _ if is_never_merged(old) && old.digest.is_empty() => self.keep(old.clone()),
            // `--keep` records what the checkout has, so that the option is needed only once. A
            // database or a large folder is never written, so its entry can be the checkout's.
            Some(Side::Swarm) if may_differ && is_never_merged(new) => self.keep(new.clone()),
            Some(Side::Swarm) if may_differ => {
                if is_file && !is_data {
                    self.result.declined.push(path);
                }
                self.keep(VolumeFile { declined_digest: new.digest.clone(), ..old.clone() });
            }
            _ if is_unchanged(old, new) => {
                if is_declined && is_file && !is_data {
                    self.result.still_declined.push(path);
                }
                // The files of a seed stay nobody's, although a checkout still has them.
                let is_seeded = !self.current.follows_removals && new.checkout != IN_GIT;
                let checkout = if is_data || is_seeded { old.checkout } else { new.checkout };
                self.keep(VolumeFile { checkout, ..old.clone() });
            }
            // Data belongs to the containers. A checkout may only have test data there.
            _ if is_data => {
                if new.kind() != Kind::Folder {
                    self.result.withheld.push(new.clone());
                }
                self.keep(old.clone());
            }
            _ if is_never_merged(new) => self.result.unmerged.push(new.clone()),
            // Code follows the checkout.
            _ => {
                // Only `--replace` of something that is no file gets here with a choice.
                if side.is_some() {
                    self.result.forced.push(path);
                }
                self.keep(VolumeFile { rewrites: old.rewrites, ..new.clone() });
            }
        }
    }

    /// Records the fate of a path that the checkout lacks, or at which it has a placeholder.
    /// `is_filled` says that the checkout has any content in the mounted path.
    fn absent(&mut self, old: &VolumeFile, placeholder: Option<&VolumeFile>, is_filled: bool) {
        // The volume never got this path, so there is nothing to keep or to delete.
        if old.digest.is_empty() {
            return;
        }
        match self.fate(old, is_filled) {
            // It is left out of the next list.
            Fate::Delete => {}
            Fate::DeleteByForce => {
                self.result.forced.push(old.path.clone());
                if let Some(empty_file) = placeholder {
                    self.keep(empty_file.clone());
                }
            }
            Fate::Keep => self.keep(old.clone()),
            Fate::KeepFromNowOn => self.keep(VolumeFile { may_be_missing: true, ..old.clone() }),
            Fate::DeleteWithConsent => {
                self.result.of_others.push(old.path.clone());
                placeholder.into_iter().for_each(|empty_file| self.keep(empty_file.clone()));
            }
            Fate::Ask => self.result.missing.push(old.path.clone()),
        }
    }

    fn fate(&self, old: &VolumeFile, is_filled: bool) -> Fate {
        let is_data = is_data(self.current, &old.path);
        let (side, is_exact) = (self.request.choice)(&old.path);
        if side == Some(Side::Checkout) {
            // `--replace` names this very path.
            if is_exact {
                return Fate::DeleteByForce;
            }
            // It names a folder above the path, which deletes no data.
            if !is_data {
                return Fate::DeleteByForce;
            }
        }
        // Data does not follow the checkout.
        if is_data {
            return Fate::Keep;
        }
        // An earlier `--keep` has accepted checkouts without it.
        if old.may_be_missing {
            return Fate::Keep;
        }
        if side == Some(Side::Swarm) {
            return Fate::KeepFromNowOn;
        }

        // A fresh clone has no content in a folder that a build fills, or in a submodule.
        let is_absent = !is_filled || (self.request.lacks_submodule_of)(&old.path);
        match old.kind() {
            Kind::Folder if is_absent => Fate::Keep,
            Kind::Folder => Fate::Delete,
            _ if is_absent => Fate::Ask,
            _ if self.is_of_other_origin(old) => Fate::DeleteWithConsent,
            _ => Fate::Delete,
        }
    }

    /// Data gets no folder of the checkout either, unless a mount or a new file needs it.
    fn add_needed_folders(&mut self, scan: &Scan) {
        let needing: Vec<_> =
            self.current.paths.keys().chain(&self.result.forced).cloned().collect();
        for above in needing.iter().flat_map(|path| Path::new(path).ancestors()) {
            let Some(folder) = above.to_str().and_then(|path| scan.files.get(path)) else {
                continue;
            };
            let listed = self.result.files.get(&folder.path);
            if folder.kind() == Kind::Folder && listed.is_none_or(|listed| listed.digest.is_empty())
            {
                self.keep(folder.clone());
            }
        }
    }
}

#[cfg(test)]
mod tests;
