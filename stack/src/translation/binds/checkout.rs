//! One copy of a project. A fresh clone lacks the files that Git does not track, and that must not
//! look like their deletion.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use super::{
    Source,
    choices::{Choices, Side, shell_option},
    content::{Content, joined},
};
use crate::{Context, translation::report::Report};

/// The files of one mounted path that are remembered, for a message.
const RECORDED_MAX: usize = 5;

/// What is known about the folder that is deployed.
#[derive(Clone, Default)]
pub struct Checkout {
    /// It stays the same when the folder is renamed.
    pub id: u64,
    /// The absolute paths of the files that Git tracks; `None` without Git.
    pub tracked: Option<BTreeSet<PathBuf>>,
}

impl Checkout {
    /// What a list has as the origin of a file or a folder: 0 if every clone has it.
    pub(super) fn origin(&self, path: &Path) -> u64 {
        let next = self.tracked.as_ref().and_then(|all| all.range(path.to_owned()..).next());
        if next.is_some_and(|next| next.starts_with(path)) { 0 } else { self.id }
    }
}

/// For a path that becomes configs: refuses a clone that has none of its untracked files.
pub fn check_untracked(
    source: &Source,
    content: &Content,
    choices: &Choices,
    context: &Context,
    report: &mut Report,
) {
    let (checkout, shown) = (&context.checkout, source.shown());
    let recorded = context
        .record
        .untracked_files
        .iter()
        .filter(|(path, _)| Path::new(path).starts_with(&shown));
    if checkout.tracked.is_none() {
        report.record.untracked_files.extend(recorded.map(|(path, id)| (path.clone(), *id)));
        return;
    }
    let paths = content.files.iter().map(|file| &file.path);
    let untracked = paths.filter(|path| checkout.origin(&joined(&source.absolute, path)) != 0);
    let untracked =
        untracked.take(RECORDED_MAX).map(|path| joined(shown.as_ref(), path).display().to_string());
    let untracked = Vec::from_iter(untracked.map(|path| (path, checkout.id)));
    let missing = recorded.filter(|(path, id)| {
        let absolute =
            source.absolute.join(Path::new(path).strip_prefix(&shown).unwrap_or(path.as_ref()));
        **id != checkout.id
            && !content.is_file
            && !absolute.exists()
            && choices.above(&absolute) != Some(Side::Checkout)
    });
    let missing = Vec::from_iter(missing.map(|(path, _)| path.as_str()));
    if untracked.is_empty() && !missing.is_empty() {
        let cause = format!(
            "the last deployment had files that are not in Git, and this checkout lacks them: {}. \
             Supply them, or deploy without them with {}",
            missing.join(", "),
            shell_option("replace", &shown)
        );
        report.refuse(&source.binds[0].entry, cause);
    }
    report.record.untracked_files.extend(untracked);
}
