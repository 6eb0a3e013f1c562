//! Says where a checkout and a volume differ, and which option resolves it.

use skep_proto::skep::{VolumeFile, volume_file::Kind};

use super::{
    FileMerge,
    checkout::IN_GIT,
    choices::shell_option,
    compare::{Comparison, is_never_merged},
    scan::Unknown,
};
use crate::{forms::Entry, translation::report::Report};

pub struct Differences<'d, 'r> {
    pub merge: &'d FileMerge,
    /// A mount of the volume.
    pub entry: &'d Entry<'d>,
    pub report: &'d mut Report<'r>,
}

impl Differences<'_, '_> {
    /// The paths, and the options `--keep` and `--replace` for them; `None` without paths.
    fn describe(&self, paths: &[String]) -> Option<[String; 3]> {
        let [(named, keep), (_, replace)] =
            ["keep", "replace"].map(|option| self.merge.describe(paths, option));
        (!paths.is_empty()).then_some([named, keep, replace])
    }

    /// `has_git` says that a file which Git does not track is known as such.
    pub fn of_comparison(&mut self, comparison: &Comparison, has_git: bool) {
        let volume = &self.merge.wanted.volume;
        if let Some([paths, keep, replace]) = self.describe(&comparison.missing) {
            let cause = format!(
                "this checkout has no content where the volume {volume} has {paths}. If it is a \
                 fresh clone, add {keep}; to delete them, add {replace}"
            );
            self.report.refuse(self.entry, cause);
        }
        self.of_data(&comparison.withheld, has_git);
        if let Some([paths, keep, _]) = self.describe(&comparison.of_others) {
            self.report.confirm(format!(
                "this would delete files that Git does not track, and that came from a seed or \
                 from somebody else: {paths}. {keep} keeps them from now on"
            ));
        }
        if let Some([paths, _, replace]) = self.describe(&comparison.declined) {
            let what = format!("--keep leaves out your changes in {paths}, also in later runs");
            self.report.warn(self.entry, what, format!("{replace} deploys them"));
        }
        if let Some([paths, _, replace]) = self.describe(&comparison.still_declined) {
            let what = format!("the volume {volume} does not have your {paths}");
            self.report.note(self.entry, what, format!("{replace} overwrites what it has"));
        }
        for (kind, what) in [(Kind::Database, "a database"), (Kind::Large, "so much")] {
            let changed = comparison.unmerged.iter().filter(|file| file.kind() == kind);
            let changed = Vec::from_iter(changed.map(|file| file.path.clone()));
            if let Some([paths, keep, _]) = self.describe(&changed) {
                let cause = format!(
                    "this checkout has changes in {paths}, and Skep does not merge {what} into the \
                     volume {volume}: to deploy with what the volume has, add {keep}"
                );
                self.report.refuse(self.entry, cause);
            }
        }
    }

    /// What Git ignores in a folder of data is from a local run, and needs no warning.
    fn of_data(&mut self, withheld: &[VolumeFile], has_git: bool) {
        let (local, meant): (Vec<_>, Vec<_>) = (withheld.iter())
            .partition(|file| is_never_merged(file) || has_git && file.checkout != IN_GIT);
        let paths = |files: Vec<&VolumeFile>| -> Vec<_> {
            files.iter().map(|file| file.path.clone()).collect()
        };
        let what = |paths| {
            format!(
                "the volume {} has data there, and does not get {paths}",
                self.merge.wanted.volume
            )
        };
        if let Some([paths, ..]) = self.describe(&paths(local)) {
            self.report.note(self.entry, what(paths), "");
        }
        if let Some([paths, keep, replace]) = self.describe(&paths(meant)) {
            let instead = format!(
                "{replace} overwrites what containers have written, --code PATH makes a path \
                 follow the checkout, and {keep} ends this warning"
            );
            self.report.warn(self.entry, what(paths), instead);
        }
    }

    /// For code that cannot be compared. `is_untracked` says that Git leaves it out too.
    pub fn of_unknown(&mut self, path: &str, why: &Unknown, is_untracked: bool) {
        let (list, shown) = (&self.merge.wanted, self.merge.shown(path));
        let keep = shell_option("keep", &shown);
        let is_database =
            list.files.iter().any(|file| file.path == path && file.kind() == Kind::Database);
        match why {
            Unknown::Unreadable(_) if is_database => {}
            Unknown::Unreadable(error) => {
                let cause = format!(
                    "{shown} cannot be read ({error}): run the command as a user who can read it, \
                     or add {keep} to deploy without its changes"
                );
                self.report.refuse(self.entry, cause);
            }
            Unknown::OtherDatabase if list.follows_removals && !is_untracked => {
                let cause = format!(
                    "{shown} looks like data, which is not deployed: move it away, or add {keep}"
                );
                self.report.refuse(self.entry, cause);
            }
            Unknown::OtherDatabase | Unknown::InDatabase => {
                let what =
                    format!("the volume {} gets no database from this checkout", list.volume);
                self.report.note(self.entry, what, "");
            }
        }
    }
}
