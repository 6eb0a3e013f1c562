//! Decides whether a path in a volume is code or data. The volume's list keeps the answer, so that
//! no later checkout can change it by what it has there.

use std::path::Path;

use skep_proto::skep::{VolumeFile, volume_file::Kind};

use super::compare::{has_content, is_unlisted};
use super::{Binds, FileMerge, MergeBase, checkout::IN_GIT, content::files_in, guess, scan::Scan};
use super::{merges::Member, sources::Source, volumes::Place, volumes::Start};
use crate::translation::report::Report;

impl Binds<'_, '_> {
    /// Gives each mounted path of the volume its kind, and also each path that the user has named.
    pub fn decide_kinds(&self, merge: &mut FileMerge, members: &[Member], report: &mut Report) {
        for (source, place) in members {
            let subpath = place.subpath.display().to_string();
            let known = merge.wanted.paths.get(&subpath).map(|it| (it.is_data, it.follows_git));
            let (is_data, follows_git) = known.unwrap_or_else(|| {
                // A seed is older than the data, so Git has no say about it.
                let is_data = looks_like_data(source, place, merge);
                (is_data, is_data && !matches!(place.start, Start::Existing | Start::Seed))
            });
            merge.set_kind(subpath, is_data, follows_git);
        }

        // Before 0.8, a large folder of a seed was only copied. Containers may have written it.
        let unlisted = merge.wanted.files.iter().filter(|it| is_unlisted(it));
        for path in Vec::from_iter(unlisted.map(|folder| folder.path.clone())) {
            let is_folder = merge.absolute(&path).is_some_and(|absolute| absolute.is_dir());
            let has_kind = merge.is_data(&path) || merge.wanted.paths.contains_key(&path);
            if is_folder && !has_kind && !merge.wanted.follows_removals {
                merge.set_kind(path, true, false);
            }
        }

        for absolute in self.choices.of("code").chain(self.choices.of("data")) {
            let Some(path) = merge.path_in_volume(absolute) else { continue };
            if !absolute.exists() && !merge.wanted.paths.contains_key(&path) {
                let what = format!("this checkout has no {}", merge.shown(&path));
                report.warn(
                    &members[0].0.binds[0].entry,
                    what,
                    "check that containers use that name",
                );
            }
            merge.set_kind(path, self.choices.has("data", absolute), false);
        }
    }

    /// Makes code of each file within data that Git tracks, and that is new or has changed.
    pub fn follow_git(&self, merge: &mut FileMerge, scan: &Scan) {
        let tracked = scan.files.values().filter(|it| it.checkout == IN_GIT && has_content(it));
        for VolumeFile { path, digest, .. } in tracked.filter(|file| file.kind() == Kind::File) {
            let Some(list) = merge.base.list() else { return };
            let old =
                list.files.binary_search_by(|old| old.path.cmp(path)).map(|at| &list.files[at]);
            let is_listed =
                old.is_ok_and(|old| [&old.digest, &old.declined_digest].contains(&digest));
            let mut kinds =
                Path::new(path).ancestors().flat_map(|it| merge.wanted.paths.get(it.to_str()?));
            let follows_git = kinds.next().is_some_and(|nearest| nearest.follows_git);
            if follows_git && !is_listed && merge.choice(&self.choices, path).0.is_none() {
                merge.set_kind(path.clone(), false, false);
            }
        }
    }
}

/// Guesses the kind of a mounted path that has none yet.
fn looks_like_data(source: &Source, place: &Place, merge: &FileMerge) -> bool {
    let (list, top) = (&merge.wanted, &source.absolute);
    let listed = list.files.iter().filter(|it| Path::new(&it.path).starts_with(&place.subpath));
    let listed = Vec::from_iter(listed.filter(|it| has_content(it) && !it.path.ends_with(".log")));
    // A list of 0.6 has no kinds, but says what the path was deployed with. Only that counts then,
    // because this checkout may have test data there.
    let is_of_0_6 = merge.base.list().is_some_and(|list| list.paths.is_empty());
    let mut local = files_in(top).filter(|it| it.path().extension().is_none_or(|it| it != "log"));
    let is_filled = !is_of_0_6 && local.any(|it| it.metadata().is_ok_and(|it| it.len() > 0));
    let was_database = matches!(listed[..], [only] if only.kind() == Kind::Database);
    let was_merged = list.has_changed && listed.iter().all(|file| file.checkout == IN_GIT);

    // Whatever appears in an empty path is written by containers, if they may write there.
    if listed.is_empty() && !is_filled || was_database || guess::is_part_of_database(top) {
        return place.is_written;
    }
    // `follows_removals` marks a volume that was created for code or configuration.
    if list.follows_removals || was_merged {
        return false;
    }

    // Applications write their settings too, but users edit those in the project. So settings are
    // data only if they were seeded.
    let is_old_seed = list.seed_checkout != 0 || merge.base == MergeBase::Unknown;
    let was_seeded = place.start == Start::Seed || is_old_seed;
    source.binds.iter().filter(|bind| !bind.is_read_only).any(|bind| {
        let has_settings = top.is_file() || bind.target.starts_with("/config");
        guess::is_written_place(&source.relative, &bind.target) && (was_seeded || !has_settings)
    })
}
