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
use skep_records::volume_files::is_data;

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
}

/// The facts about the checkout and the user's choices, for a comparison. Paths are those in the
/// volume.
pub struct Request<'r> {
    /// The paths that were scanned.
    pub roots: &'r [&'r str],
    pub has_git: bool,
    /// The origin that the file list records for the untracked files of the user who deploys.
    pub origin: u64,
    /// Whether a path is in a submodule that is not checked out.
    pub lacks_submodule_of: &'r dyn Fn(&str) -> bool,
    /// The user's choice, and whether it names exactly that path.
    pub choice: &'r dyn Fn(&str) -> (Option<Side>, bool),
}

struct Comparer<'c> {
    current: &'c VolumeFiles,
    request: &'c Request<'c>,
    result: Comparison,
}

/// `current` must have the kinds of its paths.
pub fn compare(current: &VolumeFiles, scan: &Scan, request: &Request) -> Comparison {
    let roots: Vec<_> = request.roots.iter().map(|root| (*root, is_filled(scan, root))).collect();
    let mut comparer = Comparer { current, request, result: Comparison::default() };
    for old in &current.files {
        let new = scan.files.get(&old.path);
        let root = roots.iter().find(|(root, _)| is_below(&old.path, root));
        // A path that cannot be read is not absent, and unlisted content is never deleted.
        let is_unknown = is_unlisted(old) || scan.unknown.keys().any(|it| is_below(&old.path, it));
        let is_placeholder = new.is_some_and(|new| comparer.is_placeholder(old, new));
        match (root, new) {
            (Some(_), Some(new)) if !is_placeholder => comparer.present(Some(old), new),
            (Some((_, is_filled)), _) if !is_unknown => comparer.absent(old, new, *is_filled),
            // The checkout also says nothing about a path that the project no longer mounts.
            _ => comparer.keep(old.clone()),
        }
    }

    let known: BTreeSet<_> = current.files.iter().map(|file| &file.path).collect();
    for new in scan.files.values().filter(|new| !known.contains(&new.path)) {
        comparer.present(None, new);
    }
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

/// Whether the entry is from before 0.8, and stands for a file or a folder that was only copied.
pub fn is_unlisted(file: &VolumeFile) -> bool {
    matches!(file.kind(), Kind::Database | Kind::Large)
}

/// Returns whether the entry has content, which a folder and an empty file do not.
pub fn has_content(file: &VolumeFile) -> bool {
    file.kind() != Kind::Folder
        && !file.digest.is_empty()
        && file.digest != digest(merge::Kind::File, &[])
}

/// Returns whether the checkout's file is the same as when `old` was recorded, by digest and
/// executable bit. If a version of the file was declined then, only the digest of that version is
/// compared.
fn is_unchanged(old: &VolumeFile, new: &VolumeFile) -> bool {
    if !old.declined_digest.is_empty() {
        return old.declined_digest == new.digest;
    }
    let is_executable = |file: &VolumeFile| file.kind() != Kind::Folder && file.mode & 0o111 != 0;
    old.digest == new.digest && is_executable(old) == is_executable(new)
}

impl Comparer<'_> {
    /// Puts an entry into the next list.
    fn keep(&mut self, file: VolumeFile) {
        // An entry that says nothing stands for a path that the list does not have.
        if !file.digest.is_empty() || !file.declined_digest.is_empty() {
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
        let checkout = if stays_in_git { IN_GIT } else { new.checkout };
        let new = &VolumeFile { checkout, ..new.clone() };
        let nothing = VolumeFile { path: new.path.clone(), ..VolumeFile::default() };
        let old = old.unwrap_or(&nothing);
        let (path, is_data) = (new.path.clone(), is_data(self.current, &new.path));
        let is_file = matches!(new.kind(), Kind::File | Kind::Link);
        let is_code = is_file && !is_data;
        // After a restore, the list does not say what the volume has.
        let may_differ = !is_unchanged(old, new) || is_code && self.current.is_replaced;
        let is_declined = !old.declined_digest.is_empty();
        let is_new_mount = old.digest.is_empty() && self.current.paths.contains_key(&path);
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
            // A mount needs its folder also within data, and a folder replaces its unlisted entry.
            _ if !is_file && (is_new_mount || is_unlisted(old)) => self.keep(new.clone()),
            // `--keep` records what the checkout has, so that the option is needed only once.
            Some(Side::Swarm) if may_differ => {
                self.result.declined.extend(is_code.then_some(path));
                self.keep(VolumeFile { declined_digest: new.digest.clone(), ..old.clone() });
            }
            _ if is_unchanged(old, new) => {
                self.result.still_declined.extend((is_declined && is_code).then_some(path));
                // The files of a seed stay nobody's, although a checkout still has them.
                let is_seeded = !self.current.follows_removals && new.checkout != IN_GIT;
                let checkout = if is_data || is_seeded { old.checkout } else { new.checkout };
                self.keep(VolumeFile { checkout, ..old.clone() });
            }
            // Data belongs to the containers. A checkout may only have test data there.
            _ if is_data => {
                self.result.withheld.extend(is_file.then(|| new.clone()));
                self.keep(old.clone());
            }
            // Code follows the checkout.
            _ => {
                // Only `--replace` of something that is no file gets here with a choice.
                self.result.forced.extend(side.map(|_| path));
                self.keep(VolumeFile { rewrites: old.rewrites, ..new.clone() });
            }
        }
    }

    /// Decides about a path that the checkout lacks, or at which it has a placeholder. What is left
    /// out of the next list gets deleted. `is_filled` says that the checkout has any content in the
    /// mounted path.
    fn absent(&mut self, old: &VolumeFile, placeholder: Option<&VolumeFile>, is_filled: bool) {
        let (path, is_data) = (old.path.clone(), is_data(self.current, &old.path));
        let (side, is_exact) = (self.request.choice)(&path);
        let is_folder = old.kind() == Kind::Folder;
        let optional = || VolumeFile { may_be_missing: true, ..old.clone() };
        // A fresh clone has no content in a folder that a build fills, or in a submodule.
        let is_absent = !is_filled || (self.request.lacks_submodule_of)(&path);
        match side {
            // The volume never got this path, so there is nothing to keep or to delete.
            _ if old.digest.is_empty() => return,
            // `--replace` of a folder deletes no data in it.
            Some(Side::Checkout) if is_exact || !is_data => self.result.forced.push(path),
            // An earlier `--keep` may have accepted checkouts without it.
            _ if is_data || old.may_be_missing => return self.keep(old.clone()),
            Some(Side::Swarm) => return self.keep(optional()),
            _ if is_folder && is_absent => return self.keep(old.clone()),
            _ if is_absent => self.result.missing.push(path),
            _ if !is_folder && self.is_of_other_origin(old) => self.result.of_others.push(path),
            _ => {}
        }
        placeholder.into_iter().for_each(|empty_file| self.keep(empty_file.clone()));
    }
}

#[cfg(test)]
mod tests;
