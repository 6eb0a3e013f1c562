//! Compares the files of a checkout with the list of what their volume has got. Pure.
//!
//! Code follows the checkout, and loses a file only if somebody has deleted it. Data stays as it
//! is. The user's `--keep` and `--replace` come before both rules.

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
    pub files: BTreeMap<String, VolumeFile>,
    /// The paths that change whatever the volume has there.
    pub forced: Vec<String>,
    /// The code whose changes the user declines now, and that which the user has declined earlier.
    pub declined: Vec<String>,
    pub still_declined: Vec<String>,
    /// The files of data that are new or changed in the checkout. The volume does not get them.
    pub withheld: Vec<VolumeFile>,
    /// The code that a fresh clone would lack too. It stays.
    pub not_cloned: Vec<String>,
    /// The code that the checkout lacks or has emptied, for a reason that is not known.
    pub missing: Vec<String>,
    /// The databases and large folders among the code that have changed in the checkout.
    pub unmerged: Vec<VolumeFile>,
}

/// What the checkout and the user say, by the paths in the volume.
pub struct Request<'r> {
    /// The paths that were scanned.
    pub roots: &'r [&'r str],
    pub has_git: bool,
    pub shows_deletion: &'r dyn Fn(&VolumeFile) -> bool,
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
    let is_below = |path: &str, folder: &str| Path::new(path).starts_with(folder);
    let is_filled = |root: &str| {
        scan.files.values().any(|file| is_below(&file.path, root) && has_content(file))
    };
    let roots: Vec<_> = request.roots.iter().map(|root| (*root, is_filled(root))).collect();
    let unmerged: Vec<_> = scan.files.values().filter(|file| is_never_merged(file)).collect();
    let mut comparer = Comparer { current, request, result: Comparison::default() };
    for old in &current.files {
        let path = old.path.as_str();
        let root = roots.iter().find(|(root, _)| is_below(path, root));
        let is_unknown = scan.unknown.keys().any(|unknown| is_below(path, unknown));
        match (root, scan.files.get(path)) {
            (Some(_), Some(new)) if !comparer.is_placeholder(old, new) => {
                comparer.present(Some(old), new)
            }
            (Some(_), None)
                if !is_data(current, path)
                    && unmerged.iter().any(|new| is_below(path, &new.path)) => {}
            (Some((_, is_filled)), new) if !is_unknown && !is_never_merged(old) => {
                comparer.absent(old, new, *is_filled);
            }
            _ => comparer.keep(old.clone()),
        }
    }
    let known: BTreeSet<_> = current.files.iter().map(|file| &file.path).collect();
    for new in scan.files.values().filter(|new| !known.contains(&new.path)) {
        comparer.present(None, new);
    }
    comparer.add_needed_folders(scan);
    comparer.result
}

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
    fn keep(&mut self, file: VolumeFile) {
        // An entry that says nothing stands for a path that the list does not have.
        if !file.digest.is_empty() || !file.declined_digest.is_empty() || is_never_merged(&file) {
            let settled = VolumeFile { pending_digests: Vec::new(), ..file };
            self.result.files.insert(settled.path.clone(), settled);
        }
    }

    /// Whether `new` is an empty file that only stands in for one that this checkout lacks.
    fn is_placeholder(&self, old: &VolumeFile, new: &VolumeFile) -> bool {
        new.kind() == Kind::File
            && !has_content(new)
            && has_content(old)
            && (is_data(self.current, &old.path) || !(self.request.shows_deletion)(old))
    }

    /// For a path that the checkout has.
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
        let may_differ = !is_unchanged(old, new) || is_file && !is_data && self.current.is_replaced;
        let is_declined = !old.declined_digest.is_empty();
        match (self.request.choice)(&path) {
            (Some(Side::Checkout), is_exact)
                if is_file && (is_exact || is_declined || may_differ) =>
            {
                self.result.forced.push(path);
                // The count restarts the services although the list has this content already.
                let rewrites = old.rewrites + u32::from(is_exact || old.digest == new.digest);
                self.keep(VolumeFile { rewrites, ..new.clone() });
            }
            // The volume never got it, and the user has accepted that.
            _ if is_never_merged(old) && old.digest.is_empty() => self.keep(old.clone()),
            (Some(Side::Swarm), _) if may_differ && is_never_merged(new) => self.keep(new.clone()),
            (Some(Side::Swarm), _) if may_differ => {
                if is_file && !is_data {
                    self.result.declined.push(path);
                }
                self.keep(VolumeFile { declined_digest: new.digest.clone(), ..old.clone() });
            }
            _ if is_unchanged(old, new) => {
                if is_declined && is_file && !is_data {
                    self.result.still_declined.push(path);
                }
                // An untracked file still belongs to the checkout that has brought it.
                let keeps_origin = is_data || old.checkout != IN_GIT && new.checkout != IN_GIT;
                let checkout = if keeps_origin { old.checkout } else { new.checkout };
                self.keep(VolumeFile { checkout, ..old.clone() });
            }
            _ if is_data => {
                if new.kind() != Kind::Folder {
                    self.result.withheld.push(new.clone());
                }
                self.keep(old.clone());
            }
            _ if is_never_merged(new) => self.result.unmerged.push(new.clone()),
            (side, _) => {
                if side.is_some() {
                    self.result.forced.push(path);
                }
                self.keep(VolumeFile { rewrites: old.rewrites, ..new.clone() });
            }
        }
    }

    /// For a path that the checkout lacks, or at which it has a placeholder. `is_filled` says that
    /// the mounted path has any content here; a fresh clone has none in a folder that Git ignores.
    fn absent(&mut self, old: &VolumeFile, placeholder: Option<&VolumeFile>, is_filled: bool) {
        let (path, is_data) = (old.path.clone(), is_data(self.current, &old.path));
        let is_in_git = old.checkout == IN_GIT;
        match (self.request.choice)(&path) {
            _ if old.digest.is_empty() => {}
            (Some(Side::Checkout), is_exact)
                if is_exact || !is_data && (is_filled || is_in_git) =>
            {
                self.result.forced.push(path);
                placeholder.into_iter().for_each(|new| self.keep(new.clone()));
            }
            _ if is_data || old.may_be_missing => self.keep(old.clone()),
            (Some(Side::Swarm), _) => self.keep(VolumeFile { may_be_missing: true, ..old.clone() }),
            _ if is_filled && (self.request.shows_deletion)(old) => {}
            _ if old.kind() == Kind::Folder => self.keep(old.clone()),
            _ if !is_in_git && (self.request.has_git || !is_filled) => {
                self.result.not_cloned.push(path);
                self.keep(old.clone());
            }
            _ => self.result.missing.push(path),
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
