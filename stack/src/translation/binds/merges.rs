//! Plans which of the project's files each volume gets, and restarts the services that see them.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};

use aws_lc_rs::digest::{Context as Hasher, SHA256};
use skep_folder_copy::merge::{self, digest};
use skep_objects::labels::FILES_DIGEST;
use skep_proto::skep::{VolumeFile, VolumeFiles, volume_file::Kind};

use super::{
    Source,
    choices::{Choices, Side, shell_option},
    compare::{Comparison, compare, is_fixed},
    content::joined,
    decide::CopyReason,
    scan::{self, Scan, Unknown},
    volumes::{Place, Places, Start, is_new_part},
};
use crate::{
    Context, Seed,
    objects::Stack,
    translation::{draft::Draft, report::Report},
};

/// The paths that a message names.
const NAMED_MAX: usize = 5;

/// The files that one volume is to have.
#[derive(Clone)]
pub struct FileMerge {
    pub wanted: VolumeFiles,
    pub base: MergeBase,
    /// The paths that change whatever the volume has there.
    pub forced: Vec<String>,
    /// Whether a service may write to the volume.
    pub is_written: bool,
    roots: Vec<Root>,
}

/// What is known about the files that a volume has.
#[derive(Clone, Debug, PartialEq)]
pub enum MergeBase {
    /// It is created with the wanted ones.
    New,
    /// It is from a version that kept no list.
    Unknown,
    /// It has got these.
    Known(VolumeFiles),
}

/// A path of the project that is within no other path of its volume.
#[derive(Clone)]
struct Root {
    subpath: String,
    absolute: PathBuf,
    shown: String,
}

impl FileMerge {
    /// A path of the volume as the Compose file would have it.
    pub fn shown(&self, path: &str) -> String {
        let shown =
            |(root, rest): (&Root, &Path)| joined(root.shown.as_ref(), rest).display().to_string();
        root_of(&self.roots, path).map_or_else(|| path.to_owned(), shown)
    }

    /// The first of these paths, and the option that concerns all of them and little else.
    pub fn describe(&self, paths: &[String], option: &str) -> (String, String) {
        let shown = Vec::from_iter(paths.iter().take(NAMED_MAX).map(|path| self.shown(path)));
        if paths.len() <= NAMED_MAX {
            let options = shown.iter().map(|path| shell_option(option, path));
            return (shown.join(", "), Vec::from_iter(options).join(" "));
        }
        let concerned = self
            .roots
            .iter()
            .filter(|root| paths.iter().any(|path| Path::new(path).starts_with(&root.subpath)));
        let options = Vec::from_iter(concerned.map(|root| shell_option(option, &root.shown)));
        (format!("{} and {} more", shown.join(", "), paths.len() - NAMED_MAX), options.join(" "))
    }

    /// What the checkout has at a path of the volume.
    pub fn read(&self, path: &str) -> io::Result<Vec<u8>> {
        let (root, rest) = root_of(&self.roots, path).ok_or(io::ErrorKind::NotFound)?;
        let absolute = joined(&root.absolute, rest);
        let is_root = rest.as_os_str().is_empty();
        scan::content(
            &absolute,
            &if is_root { absolute.metadata()? } else { absolute.symlink_metadata()? },
        )
    }
}

fn root_of<'r, 'p>(roots: &'r [Root], path: &'p str) -> Option<(&'r Root, &'p Path)> {
    roots.iter().find_map(|root| Some((root, Path::new(path).strip_prefix(&root.subpath).ok()?)))
}

/// The paths of the project that are in one volume, each folder before its content.
type Members<'m, 't> = [(&'m Source<'t>, &'m Place)];

pub fn plan(
    stack: &Stack,
    sources: &BTreeMap<PathBuf, Source>,
    places: &Places,
    choices: &Choices,
    context: &Context,
    report: &mut Report,
) -> Vec<FileMerge> {
    let Some(lists) = &context.volume_files else { return Vec::new() };
    let mut volumes = BTreeMap::<&str, Vec<(&Source, &Place)>>::new();
    for (path, place) in places {
        volumes
            .entry(&place.volume)
            .or_default()
            .extend(sources.get(*path).map(|source| (source, place)));
    }
    let mut merges = Vec::new();
    for (volume, members) in volumes {
        let base = match lists.get(volume) {
            _ if !context.volumes.contains(volume) => MergeBase::New,
            Some(list) => MergeBase::Known(list.clone()),
            None => MergeBase::Unknown,
        };
        let mut merge = unchanged(stack.name, &members, base);
        if stack.file_system.edit().is_none() {
            let scan = scan_members(&merge, &members, places, context);
            update(&mut merge, &scan, &members, choices, report);
        } else if merge.base == MergeBase::Unknown {
            continue;
        }
        merges.push(merge);
    }
    merges
}

/// The merge for a checkout that has what the volume has.
fn unchanged(stack: &str, members: &Members, base: MergeBase) -> FileMerge {
    let mut roots: Vec<Root> = Vec::new();
    for (source, place) in members {
        if !roots.iter().any(|root| source.absolute.starts_with(&root.absolute)) {
            let subpath = place.subpath.display().to_string();
            roots.push(Root { subpath, absolute: source.absolute.clone(), shown: source.shown() });
        }
    }
    let place = members[0].1;
    let is_written = members.iter().any(|(_, place)| place.is_written);
    let wanted = match &base {
        MergeBase::Known(list) => {
            VolumeFiles { is_unwritten: list.is_unwritten && !is_written, ..list.clone() }
        }
        MergeBase::New | MergeBase::Unknown => VolumeFiles {
            stack: stack.to_owned(),
            volume: place.volume.clone(),
            follows_removals: matches!(place.start, Start::Copy(_, CopyReason::Writable)),
            is_unwritten: place.start == Start::Empty && !is_written,
            ..VolumeFiles::default()
        },
    };
    FileMerge { wanted, base, forced: Vec::new(), is_written, roots }
}

fn scan_members(merge: &FileMerge, members: &Members, places: &Places, context: &Context) -> Scan {
    let listed = &merge.wanted.files;
    let fixed =
        listed.iter().filter(|file| is_fixed(file)).map(|file| (file.path.as_str(), file.kind()));
    let fixed = BTreeMap::from_iter(fixed);
    let elsewhere = places.iter().filter(|(_, place)| place.volume != merge.wanted.volume);
    let mut skipped = Vec::from_iter(elsewhere.map(|(path, _)| path.to_path_buf()));
    for (source, _) in members {
        let covered = source.binds.iter().flat_map(|bind| &bind.covered);
        let hidden = covered.filter(|path| source.binds.iter().all(|bind| !bind.shows(path)));
        let hidden = hidden.map(|path| source.absolute.join(path));
        skipped.extend(
            hidden
                .filter(|path| !members.iter().any(|(other, _)| other.absolute.starts_with(path))),
        );
    }
    let request =
        scan::Request { skipped: &skipped, fixed: &fixed, is_copied: merge.base == MergeBase::New };
    let mut scan = Scan::default();
    merge.roots.iter().for_each(|root| scan.add(&root.absolute, &root.subpath, &request));
    // An engine mounts only a part that exists.
    for (_, place) in members.iter().filter(|(source, _)| !source.absolute.exists()) {
        let path = place.subpath.display().to_string();
        let is_folder = |file: &VolumeFile| file.path == path && file.kind() == Kind::Folder;
        if !path.is_empty() && (listed.iter().any(is_folder) || is_new_part(place, context)) {
            let digest = digest(merge::Kind::Folder, &[]).into();
            let folder = VolumeFile {
                path: path.clone(),
                kind: Kind::Folder.into(),
                digest,
                mode: 0o755,
                ..Default::default()
            };
            scan.files.insert(path, folder);
        }
    }
    scan
}

/// Gives the merge the files of the checkout, or refuses.
fn update(
    merge: &mut FileMerge,
    scan: &Scan,
    members: &Members,
    choices: &Choices,
    report: &mut Report,
) {
    let choice = |path: &str| {
        let Some((root, rest)) = root_of(&merge.roots, path) else { return (None, false) };
        let absolute = joined(&root.absolute, rest);
        (choices.above(&absolute), choices.at(&absolute).is_some())
    };
    let roots = Vec::from_iter(merge.roots.iter().map(|root| root.subpath.as_str()));
    let comparison = match merge.base {
        MergeBase::Known(_) => compare(&merge.wanted, scan, &roots, &choice),
        MergeBase::New => Comparison { files: scan.files.clone(), ..Comparison::default() },
        MergeBase::Unknown => {
            let mut all = compare(&merge.wanted, scan, &roots, &choice);
            all.files.extend(all.fixed.drain(..).map(|file| (file.path.clone(), file)));
            all
        }
    };
    let entry = &members[0].0.binds[0].entry;
    let volume = &merge.wanted.volume;
    if !comparison.missing.is_empty() {
        let (paths, keep) = merge.describe(&comparison.missing, "keep");
        let (_, replace) = merge.describe(&comparison.missing, "replace");
        let cause = format!(
            "this checkout lacks files of the volume {volume}, or has them empty: {paths}. If it is \
             a fresh clone, add {keep}; to delete them, add {replace}"
        );
        report.refuse(entry, cause);
    }
    if !comparison.declined.is_empty() {
        let (paths, _) = merge.describe(&comparison.declined, "keep");
        report.note(
            entry,
            format!("because of --keep, this checkout's {paths} is not deployed"),
            "",
        );
    }
    for (kind, what) in [(Kind::Database, "a database"), (Kind::Large, "so much")] {
        let changed = comparison.fixed.iter().filter(|file| file.kind() == kind);
        let changed = Vec::from_iter(changed.map(|file| file.path.clone()));
        if !changed.is_empty() {
            let (paths, keep) = merge.describe(&changed, "keep");
            let cause = format!(
                "{paths} has changed in this checkout, and Skep does not merge {what} into the \
                 volume {volume}: to deploy with what the volume has, add {keep}"
            );
            report.refuse(entry, cause);
        }
    }
    let has_database = |path: &str| {
        merge.wanted.files.iter().any(|file| file.path == path && file.kind() == Kind::Database)
    };
    for (path, why) in scan.unknown.iter().filter(|(path, _)| choice(path).0 != Some(Side::Swarm)) {
        let shown = merge.shown(path);
        match why {
            Unknown::Unreadable(_) if has_database(path) => {}
            Unknown::Unreadable(error) => {
                let instead = format!("{} accepts that", shell_option("keep", &shown));
                report.warn(
                    entry,
                    format!("{shown} cannot be read ({error}), so its changes are not deployed"),
                    instead,
                );
            }
            Unknown::OtherDatabase if merge.wanted.follows_removals => {
                let advice = format!("move it away, or add {}", shell_option("keep", &shown));
                report.refuse(
                    entry,
                    format_args!("{shown} looks like data, which is not deployed: {advice}"),
                );
            }
            Unknown::OtherDatabase | Unknown::InDatabase => {
                let root = root_of(&merge.roots, path).map_or(&shown, |(root, _)| &root.shown);
                report.note(
                    entry,
                    format!(
                        "{root} has a database, which the volume {volume} does not get from here"
                    ),
                    "",
                );
            }
        }
    }
    merge.wanted.files = comparison.files.into_values().collect();
    merge.forced = comparison.forced;
}

/// A volume for code gets what a merge would give it, and so no `.git`.
pub fn limit_seeds(merges: &[FileMerge], seeds: &mut [Seed]) {
    for FileMerge { wanted, .. } in merges.iter().filter(|merge| merge.wanted.follows_removals) {
        if let Some(seed) = seeds.iter_mut().find(|seed| seed.volume == wanted.volume) {
            seed.only = Some(wanted.files.iter().map(|file| PathBuf::from(&file.path)).collect());
        }
    }
}

/// Gives each container a label that changes with the files that it sees. A running one gets its
/// first with the first change.
pub fn label(merges: &[FileMerge], drafts: &mut [Draft], context: &Context) {
    for draft in drafts {
        let running = context.container(draft.name());
        let old = running.and_then(|container| container.labels.get(FILES_DIGEST)).cloned();
        let wanted = digest_of_files(draft, merges, context, |merge| &merge.wanted.files);
        let present = digest_of_files(draft, merges, context, |merge| match &merge.base {
            MergeBase::Known(list) => &list.files,
            MergeBase::Unknown if !merge.forced.is_empty() => &[],
            MergeBase::New | MergeBase::Unknown => &merge.wanted.files,
        });
        let is_unknown = context.volume_files.is_none()
            || merges.iter().any(|merge| merge.base == MergeBase::Unknown);
        let stays = running.is_some() && wanted == present && (old.is_none() || is_unknown);
        let label = if stays { old } else { wanted };
        draft.container.labels.extend(label.map(|label| (FILES_DIGEST.to_owned(), label)));
    }
}

/// `None` if the service sees none of the files.
fn digest_of_files(
    draft: &Draft,
    merges: &[FileMerge],
    context: &Context,
    list: fn(&FileMerge) -> &[VolumeFile],
) -> Option<String> {
    let mut hasher = Hasher::new(&SHA256);
    let mut has_files = false;
    hasher.update(&context.record.salt);
    for mount in draft.mounts.iter().map(|mounted| &mounted.mount) {
        let Some(merge) = merges.iter().find(|merge| merge.wanted.volume == mount.source) else {
            continue;
        };
        let subpath = mount.volume_options.as_ref().map_or("", |options| &options.subpath);
        for file in list(merge).iter().filter(|file| Path::new(&file.path).starts_with(subpath)) {
            if matches!(file.kind(), Kind::File | Kind::Link) && !file.digest.is_empty() {
                has_files = true;
                let (path, is_executable) = (&file.path, file.mode & 0o111 != 0);
                hasher.update(format!("{path:?} {is_executable} {} ", file.rewrites).as_bytes());
                hasher.update(&file.digest);
            }
        }
    }
    has_files
        .then(|| hasher.finish().as_ref()[..8].iter().map(|byte| format!("{byte:02x}")).collect())
}
