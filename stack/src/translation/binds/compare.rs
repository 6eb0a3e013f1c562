//! Compares the files of a checkout with the list of what their volume has got. Pure.
//!
//! A missing file counts as deleted only if Git tracks it, or if it is code or configuration and
//! came from this checkout. Otherwise it stays, or the user is asked.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use skep_folder_copy::merge::{self, digest};
use skep_proto::skep::{VolumeFile, VolumeFiles, volume_file::Kind};

use super::{Checkout, choices::Side, scan::Scan};

/// The next list of a volume, or what the user must decide first.
#[derive(Default)]
pub struct Comparison {
    pub files: BTreeMap<String, VolumeFile>,
    /// The paths that change whatever the volume has there.
    pub forced: Vec<String>,
    /// The paths whose changes the user does not want deployed.
    pub declined: Vec<String>,
    /// The files that get other content without the user's explicit choice.
    pub changed: Vec<String>,
    /// The files that a fresh clone would lack too. They stay.
    pub not_cloned: Vec<String>,
    /// The files that the checkout lacks or has emptied.
    pub missing: Vec<String>,
    /// The databases and large folders that have changed in the checkout.
    pub fixed: Vec<VolumeFile>,
}

/// The user's choice for a path of the volume, and whether it names exactly that path.
pub type Choice<'c> = &'c dyn Fn(&str) -> (Option<Side>, bool);

/// `roots` are the paths of the volume that were scanned.
pub fn compare(
    current: &VolumeFiles,
    scan: &Scan,
    roots: &[&str],
    checkout: &Checkout,
    choice: Choice,
) -> Comparison {
    let is_below = |path: &str, folder: &str| Path::new(path).starts_with(folder);
    let empty = digest(merge::Kind::File, &[]);
    let has_content = |root: &str| {
        let mut files = scan.files.values().filter(|file| is_below(&file.path, root));
        files.any(|file| file.kind() != Kind::Folder && file.digest != empty)
    };
    let roots = Vec::from_iter(roots.iter().map(|root| (*root, has_content(root))));
    let fixed = Vec::from_iter(scan.files.values().filter(|file| is_fixed(file)));
    let mut result = Comparison::default();
    for old in &current.files {
        let path = old.path.as_str();
        let root = roots.iter().find(|(root, _)| is_below(path, root));
        let is_unknown = scan.unknown.keys().any(|unknown| is_below(path, unknown));
        // A placeholder must not replace data.
        let is_emptied = |new: &VolumeFile| {
            new.digest == empty
                && ![&empty[..], &[]].contains(&&*old.digest)
                && !current.follows_removals
        };
        match (root, scan.files.get(path)) {
            (Some(_), Some(new)) if !is_emptied(new) => result.present(Some(old), new, choice),
            (Some(_), None) if fixed.iter().any(|new| is_below(path, &new.path)) => {}
            (Some((_, has_content)), new) if !is_unknown && !is_fixed(old) => {
                result.absent(old, new, current.follows_removals, *has_content, checkout, choice);
            }
            _ => result.keep(old.clone()),
        }
    }
    let known = BTreeSet::from_iter(current.files.iter().map(|file| &file.path));
    for new in scan.files.values().filter(|new| !known.contains(&new.path)) {
        result.present(None, new, choice);
    }
    result
}

pub fn is_fixed(file: &VolumeFile) -> bool {
    matches!(file.kind(), Kind::Database | Kind::Large)
}

impl Comparison {
    fn keep(&mut self, file: VolumeFile) {
        self.files.insert(file.path.clone(), VolumeFile { pending_digests: Vec::new(), ..file });
    }

    /// For a path that the checkout has.
    fn present(&mut self, old: Option<&VolumeFile>, new: &VolumeFile, choice: Choice) {
        let nothing = VolumeFile { path: new.path.clone(), ..VolumeFile::default() };
        let old = old.unwrap_or(&nothing);
        let is_executable = |file: &VolumeFile| file.kind() == Kind::File && file.mode & 0o111 != 0;
        let is_unchanged = if old.declined_digest.is_empty() {
            old.digest == new.digest && is_executable(old) == is_executable(new)
        } else {
            old.declined_digest == new.digest
        };
        match choice(&new.path) {
            (Some(Side::Checkout), is_exact)
                if matches!(new.kind(), Kind::File | Kind::Link)
                    && (is_exact || !old.declined_digest.is_empty()) =>
            {
                self.forced.push(new.path.clone());
                self.keep(VolumeFile { rewrites: old.rewrites + 1, ..new.clone() });
            }
            // The volume never got it, and the user has accepted that.
            _ if is_fixed(old) && old.digest.is_empty() => self.keep(old.clone()),
            _ if is_unchanged && old.checkout != 0 && new.checkout != 0 => self.keep(old.clone()),
            _ if is_unchanged => self.keep(VolumeFile { checkout: new.checkout, ..old.clone() }),
            (Some(Side::Swarm), _) if is_fixed(new) => self.keep(new.clone()),
            (Some(Side::Swarm), _) => {
                self.declined.extend((new.kind() != Kind::Folder).then(|| new.path.clone()));
                self.keep(VolumeFile { declined_digest: new.digest.clone(), ..old.clone() });
            }
            _ if is_fixed(new) => self.fixed.push(new.clone()),
            (side, _) => {
                if side.is_some() {
                    self.forced.push(new.path.clone());
                } else if !old.digest.is_empty() {
                    self.changed.push(new.path.clone());
                }
                self.keep(VolumeFile { rewrites: old.rewrites, ..new.clone() });
            }
        }
    }

    /// For a path that the checkout lacks, or at which it has an empty file.
    fn absent(
        &mut self,
        old: &VolumeFile,
        empty: Option<&VolumeFile>,
        follows_removals: bool,
        has_content: bool,
        checkout: &Checkout,
        choice: Choice,
    ) {
        let is_own = old.checkout == 0 || old.checkout == checkout.id;
        let is_deleted = (old.checkout == 0 || follows_removals && is_own)
            && has_content
            && empty.is_none()
            && !old.may_be_missing;
        // A path without any content is what a fresh clone has of data.
        let is_not_cloned =
            !has_content && !follows_removals || !is_own && checkout.tracked.is_some();
        match choice(&old.path) {
            _ if old.digest.is_empty() => {}
            (Some(Side::Checkout), is_exact) if is_exact || has_content || follows_removals => {
                self.forced.push(old.path.clone());
                empty.into_iter().for_each(|new| self.keep(new.clone()));
            }
            (Some(Side::Swarm), _) => self.keep(VolumeFile { may_be_missing: true, ..old.clone() }),
            _ if is_deleted => {}
            _ if old.may_be_missing || old.kind() == Kind::Folder => self.keep(old.clone()),
            _ if is_not_cloned => {
                self.not_cloned.push(old.path.clone());
                self.keep(old.clone());
            }
            _ => self.missing.push(old.path.clone()),
        }
    }
}

#[cfg(test)]
mod tests;
