//! Decides whether a mounted path in a volume is code or data. The volume's list keeps the answer,
//! so that no later checkout can change it by what it has there.

use std::path::Path;

use skep_proto::skep::{MountedPath, VolumeFile, VolumeFiles, volume_file::Kind};

use super::{
    FileMerge, MergeBase, Source,
    checkout::IN_GIT,
    choices::Choices,
    compare::has_content,
    decide::CopyReason,
    guess,
    merges::Members,
    scan::Scan,
    volumes::{Place, Start},
};
use crate::translation::report::Report;

/// Gives each mounted path of the volume its kind, and also each path that the user has named.
pub fn decide(
    merge: &mut FileMerge,
    scan: &Scan,
    members: &Members,
    choices: &Choices,
    report: &mut Report,
) {
    for (source, place) in members {
        let subpath = place.subpath.display().to_string();
        let known = merge.wanted.paths.get(&subpath).cloned().unwrap_or_else(|| {
            let is_data = looks_like_data(source, place, merge, scan);
            // A seed is older than the data, so Git has no say about it.
            let is_seeded =
                matches!(place.start, Start::Existing { .. } | Start::Copy(_, CopyReason::Asked));
            MountedPath { is_data, follows_git: is_data && !is_seeded, ..Default::default() }
        });
        merge.wanted.paths.insert(subpath, MountedPath { shown: source.shown(), ..known });
    }
    follow_git(merge, scan, choices);

    let entry = &members[0].0.binds[0].entry;
    for (absolute, is_data) in choices.kinds() {
        if let Some(path) = merge.path_in_volume(absolute) {
            let shown = merge.shown(&path);
            if !absolute.exists() && !merge.wanted.paths.contains_key(&path) {
                let what =
                    format!("this checkout has no {shown}; check that containers use that name");
                report.warn(entry, what, "");
            }
            merge.wanted.paths.insert(path, MountedPath { shown, is_data, follows_git: false });
        }
    }
    for (subpath, path) in &merge.wanted.paths {
        let before = merge.base.list().and_then(|list| list.paths.get(subpath));
        if before.is_some_and(|before| before.is_data == path.is_data) {
            report.change(
                entry,
                format!("{} is {}", path.shown, if path.is_data { "data" } else { "code" }),
            );
        } else {
            report.decided_paths.push(path.clone());
        }
    }
}

/// Makes code of each file within data that Git tracks, and that is new or has changed.
fn follow_git(merge: &mut FileMerge, scan: &Scan, choices: &Choices) {
    let Some(list) = merge.base.list() else { return };
    let is_listed = |file: &VolumeFile| {
        let found = list.files.binary_search_by(|old| old.path.cmp(&file.path));
        found.is_ok_and(|at| {
            [&list.files[at].digest, &list.files[at].declined_digest].contains(&&file.digest)
        })
    };
    let changed =
        scan.files.values().filter(|file| file.checkout == IN_GIT && file.kind() == Kind::File);
    let changed = Vec::from_iter(changed.filter(|file| has_content(file) && !is_listed(file)));

    for file in changed {
        let mut above = Path::new(&file.path).ancestors();
        let nearest = above.find_map(|above| merge.wanted.paths.get(above.to_str()?));
        if nearest.is_some_and(|path| path.follows_git)
            && merge.choice(choices, &file.path).0.is_none()
        {
            let code = MountedPath { shown: merge.shown(&file.path), ..Default::default() };
            merge.wanted.paths.insert(file.path.clone(), code);
        }
    }
}

/// The note about the paths that have got their kinds in this deployment.
pub fn note(decided: &[MountedPath]) -> String {
    let kinds = [
        (false, "code, which follows each deployment"),
        (true, "data, which gets no further file from a checkout"),
    ];
    let mut parts = Vec::new();
    for (is_data, kind) in kinds {
        let paths = decided.iter().filter(|path| path.is_data == is_data);
        let paths: Vec<_> = paths.map(|path| path.shown.as_str()).collect();
        if !paths.is_empty() {
            let verb = if paths.len() == 1 { "is" } else { "are" };
            parts.push(format!("{} {verb} {kind}", paths.join(", ")));
        }
    }
    format!("{}; --code PATH and --data PATH change that", parts.join("; "))
}

/// Guesses the kind of a mounted path that has none yet.
fn looks_like_data(source: &Source, place: &Place, merge: &FileMerge, scan: &Scan) -> bool {
    let list = &merge.wanted;
    let mut files: Vec<&VolumeFile> = list.files.iter().collect();
    // A list of 0.6 has no kinds, but says what the path was deployed with. Only that counts then,
    // because this checkout may have test data there.
    let is_list_without_kinds = merge.base.list().is_some_and(|list| list.paths.is_empty());
    if !is_list_without_kinds {
        files.extend(scan.files.values());
    }
    files.retain(|file| {
        Path::new(&file.path).starts_with(&place.subpath)
            && has_content(file)
            && !file.path.ends_with(".log")
    });
    let whole = files.iter().find(|file| Path::new(&file.path) == place.subpath);
    // Whatever appears in an empty path is written by containers, if they may write there.
    if files.is_empty() {
        return place.is_written;
    }
    if whole.is_some_and(|file| file.kind() == Kind::Database) {
        return true;
    }
    // `follows_removals` marks a volume that was created for code or configuration.
    if list.follows_removals || was_deployed_as_code(list, &files) {
        return false;
    }
    let was_seeded = matches!(place.start, Start::Copy(_, CopyReason::Asked))
        || list.seed_checkout != 0
        || merge.base == MergeBase::Unknown;
    let is_single_file = whole.is_some_and(|file| file.kind() == Kind::File);
    let mut written = source.binds.iter().filter(|bind| !bind.is_read_only);
    written.any(|bind| {
        // Applications write their settings too, but users edit those in the project. So settings
        // are data only if they were seeded.
        let has_settings = is_single_file || bind.target.starts_with("/config");
        guess::is_written_place(&source.relative, &bind.target) && (was_seeded || !has_settings)
    })
}

/// Whether a client of 0.6 has merged changes of files that are in Git.
fn was_deployed_as_code(list: &VolumeFiles, files: &[&VolumeFile]) -> bool {
    list.has_changed && files.iter().all(|file| file.checkout == IN_GIT)
}
