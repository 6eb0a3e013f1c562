//! Plans which of the project's files each volume gets, and restarts the services that see them.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
};

use aws_lc_rs::digest::{Context as Hasher, SHA256};
use skep_folder_copy::merge::{self, digest};
use skep_objects::labels::FILES_DIGEST;
use skep_proto::skep::{FileChange, VolumeFile, VolumeFiles, volume_file::Kind};
use skep_resources::volume_files::is_data;

use super::{
    Source,
    checkout::{FROM_SEED, IN_GIT},
    choices::{Choices, Side, shell_option},
    compare::{self, Comparison, compare, is_never_merged},
    content::joined,
    decide::CopyReason,
    differences::Differences,
    kinds,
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
/// The options that it advises, before it falls back on the mounted folders.
const ADVISED_MAX: usize = 30;

/// The files that one volume is to have.
#[derive(Clone)]
pub struct FileMerge {
    pub wanted: VolumeFiles,
    pub base: MergeBase,
    /// The paths that change whatever the volume has there.
    pub forced: Vec<String>,
    /// Whether a service may write to the volume.
    pub is_written: bool,
    /// Whether `--keep` names all paths of the volume.
    is_kept: bool,
    /// The code in `wanted` that is not from this checkout; `None` without a checkout.
    foreign: Option<Vec<String>>,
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

impl MergeBase {
    /// The list of what the volume has got.
    pub fn list(&self) -> Option<&VolumeFiles> {
        match self {
            MergeBase::Known(list) => Some(list),
            MergeBase::New | MergeBase::Unknown => None,
        }
    }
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

    /// The first of these paths, and the options that concern all of them and little else.
    pub fn describe(&self, paths: &[String], option: &str) -> (String, String) {
        let named = named(&paths.iter().map(|path| self.shown(path)).collect::<Vec<_>>());
        let mut advised: BTreeSet<String> = if paths.len() > NAMED_MAX {
            paths.iter().map(|path| self.missing_folder(path)).collect()
        } else {
            paths.iter().map(|path| self.shown(path)).collect()
        };
        if advised.len() > ADVISED_MAX {
            advised = paths
                .iter()
                .filter_map(|path| Some(root_of(&self.roots, path)?.0.shown.clone()))
                .collect();
        }
        let options: Vec<_> = advised.iter().map(|path| shell_option(option, path)).collect();
        (named, options.join(" "))
    }

    /// Returns the options that deploy without the code of this volume. `None` if the volume is
    /// to get no files anyway.
    pub fn options_to_keep(&self) -> Option<String> {
        let has_code = self.wanted.paths.values().any(|path| !path.is_data);
        let options = self.roots.iter().map(|root| shell_option("keep", &root.shown));
        (has_code && !self.is_kept).then(|| Vec::from_iter(options).join(" "))
    }

    /// The highest folder above a path that the checkout lacks, or else the path.
    fn missing_folder(&self, path: &str) -> String {
        let Some((root, rest)) = root_of(&self.roots, path) else { return path.to_owned() };
        let missing = rest.ancestors().take_while(|above| !joined(&root.absolute, above).exists());
        joined(root.shown.as_ref(), missing.last().unwrap_or(rest)).display().to_string()
    }

    /// The part of a deployment's request that lets the leader make this merge.
    pub fn change(&self) -> FileChange {
        let wanted: BTreeSet<_> = self.wanted.files.iter().map(|file| &file.path).collect();
        let before =
            self.base.list().into_iter().flat_map(|list| &list.files).map(|file| &file.path);
        FileChange {
            wanted: Some(VolumeFiles { is_replaced: false, ..self.wanted.clone() }),
            forced: self.forced.clone(),
            removed: before.filter(|path| !wanted.contains(path)).cloned().collect(),
            foreign: self.foreign.clone().unwrap_or_default(),
            keeps_all: self.foreign.is_none(),
        }
    }

    /// Whether the checkout has the content that this path of the volume is to have.
    pub fn has_content_of(&self, path: &str) -> bool {
        // An edit has no checkout.
        let Some(foreign) = &self.foreign else { return false };
        if foreign.binary_search_by(|other| other.as_str().cmp(path)).is_ok() {
            return false;
        }
        let wanted = self.wanted.files.binary_search_by(|file| file.path.as_str().cmp(path));
        wanted.is_ok_and(|at| matches!(self.wanted.files[at].kind(), Kind::File | Kind::Link))
    }

    /// Where a path of the volume is on this machine.
    fn absolute(&self, path: &str) -> Option<PathBuf> {
        root_of(&self.roots, path).map(|(root, rest)| joined(&root.absolute, rest))
    }

    /// The user's choice for a path of the volume, and whether an option names exactly that path.
    pub(super) fn choice(&self, choices: &Choices, path: &str) -> (Option<Side>, bool) {
        let Some(absolute) = self.absolute(path) else { return (None, false) };
        let (side, is_exact) = (choices.above(&absolute), choices.at(&absolute).is_some());
        // To replace a folder of code says nothing about the data within it.
        if side == Some(Side::Checkout) && is_data(&self.wanted, path) {
            let named = absolute.ancestors().find(|above| choices.at(above).is_some());
            let named = named.and_then(|named| self.path_in_volume(named));
            if !named.is_some_and(|named| is_data(&self.wanted, &named)) {
                return (None, is_exact);
            }
        }
        (side, is_exact)
    }

    /// Whether an entry of the next list is code whose content this checkout does not have.
    fn is_foreign(&self, file: &VolumeFile, scan: &Scan) -> bool {
        !is_data(&self.wanted, &file.path)
            && scan.files.get(&file.path).is_none_or(|local| local.digest != file.digest)
    }

    /// Where a path of this machine is in the volume.
    pub(super) fn path_in_volume(&self, absolute: &Path) -> Option<String> {
        self.roots.iter().find_map(|root| {
            let rest = absolute.strip_prefix(&root.absolute).ok()?;
            Some(joined(root.subpath.as_ref(), rest).display().to_string())
        })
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

/// The first of these paths, and the number of the others.
pub fn named(paths: &[String]) -> String {
    match paths.split_at_checked(NAMED_MAX) {
        Some((first, rest)) if !rest.is_empty() => {
            format!("{} and {} more", first.join(", "), rest.len())
        }
        _ => paths.join(", "),
    }
}

fn root_of<'r, 'p>(roots: &'r [Root], path: &'p str) -> Option<(&'r Root, &'p Path)> {
    roots.iter().find_map(|root| Some((root, Path::new(path).strip_prefix(&root.subpath).ok()?)))
}

/// The paths of the project that are in one volume, each folder before its content.
pub(super) type Members<'m, 't> = [(&'m Source<'t>, &'m Place)];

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
            merge.is_kept =
                merge.roots.iter().all(|root| choices.above(&root.absolute) == Some(Side::Swarm));
            kinds::decide(&mut merge, &scan, &members, choices, report);
            update(&mut merge, &scan, &members, choices, context, report);
        } else if merge.base == MergeBase::Unknown {
            // An edit has no checkout from which it could make the first list.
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
    FileMerge { wanted, base, forced: Vec::new(), is_written, is_kept: false, foreign: None, roots }
}

fn scan_members(merge: &FileMerge, members: &Members, places: &Places, context: &Context) -> Scan {
    let listed = &merge.wanted.files;
    let never_merged: BTreeMap<_, _> = listed
        .iter()
        .filter(|file| is_never_merged(file))
        .map(|file| (file.path.as_str(), file.kind()))
        .collect();
    // The scan skips the paths of other volumes, and those that other mounts hide in all services.
    let elsewhere = places.iter().filter(|(_, place)| place.volume != merge.wanted.volume);
    let mut skipped: Vec<_> = elsewhere.map(|(path, _)| path.to_path_buf()).collect();
    for (source, _) in members {
        let covered = source.binds.iter().flat_map(|bind| &bind.covered);
        let hidden = covered.filter(|path| source.binds.iter().all(|bind| !bind.shows(path)));
        let hidden = hidden.map(|path| source.absolute.join(path));
        skipped.extend(
            hidden
                .filter(|path| !members.iter().any(|(other, _)| other.absolute.starts_with(path))),
        );
    }
    let request = scan::Request {
        skipped: &skipped,
        never_merged: &never_merged,
        is_copied: merge.base == MergeBase::New,
        checkout: &context.checkout,
    };
    let mut scan = Scan::default();
    for root in &merge.roots {
        scan.add(&root.absolute, &root.subpath, &request);
    }
    // An engine mounts only a part of a volume that exists. So a mounted folder counts as present
    // although the checkout lacks it.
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
                checkout: context.checkout.origin_digest(),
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
    context: &Context,
    report: &mut Report,
) {
    let checkout = &context.checkout;
    let roots: Vec<_> = merge.roots.iter().map(|root| root.subpath.as_str()).collect();
    let request = compare::Request {
        roots: &roots,
        has_git: checkout.tracked.is_some(),
        origin: checkout.origin_digest(),
        lacks_submodule_of: &|path| {
            merge.absolute(path).is_some_and(|it| checkout.lacks_submodule_of(&it))
        },
        choice: &|path| merge.choice(choices, path),
    };
    let mut comparison = match merge.base {
        MergeBase::New => Comparison { files: scan.files.clone(), ..Comparison::default() },
        _ => compare(&merge.wanted, scan, &request),
    };
    if matches!(members[0].1.start, Start::Copy(_, CopyReason::Asked)) {
        let untracked = comparison.files.values_mut().filter(|file| file.checkout != IN_GIT);
        untracked.for_each(|file| file.checkout = FROM_SEED);
    }
    if merge.base == MergeBase::Unknown {
        // Without a list, nothing shows that a database or a large folder has changed. It is only
        // recorded.
        comparison
            .files
            .extend(comparison.unmerged.drain(..).map(|file| (file.path.clone(), file)));
        // The checkout probably has the seed, which is older than the data.
        for VolumeFile { path, digest, .. } in comparison.withheld.drain(..) {
            let seen =
                VolumeFile { path: path.clone(), declined_digest: digest, ..Default::default() };
            comparison.files.insert(path, seen);
        }
    }
    let mut messages = Differences { merge, entry: &members[0].0.binds[0].entry, report };
    messages.of_comparison(&comparison, request.has_git);
    for (path, why) in scan.unknown.iter().filter(|(path, _)| !is_data(&merge.wanted, path)) {
        let (side, _) = merge.choice(choices, path);
        if side != Some(Side::Swarm) {
            let is_untracked =
                request.has_git && merge.absolute(path).is_some_and(|path| !checkout.tracks(&path));
            messages.of_unknown(path, why, is_untracked);
        } else if matches!(why, Unknown::OtherDatabase) {
            // An entry without a digest records the `--keep`, so that it is needed only once.
            let declined = VolumeFile {
                path: path.clone(),
                kind: Kind::Database.into(),
                ..Default::default()
            };
            comparison.files.entry(path.clone()).or_insert(declined);
        }
    }
    let foreign = comparison.files.values().filter(|file| merge.is_foreign(file, scan));
    merge.foreign = Some(foreign.map(|file| file.path.clone()).collect());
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

/// Gives each container a label that changes with the files that it sees. A changed label restarts
/// the service.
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
        // A running service must not restart while its files stay the same. So it gets its first
        // label with the first change, and keeps its label while a list of files is unknown.
        let runs_with_same_files = running.is_some() && wanted == present;
        let keeps_label = runs_with_same_files && (old.is_none() || is_unknown);
        let label = if keeps_label { old } else { wanted };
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
    if !has_files {
        return None;
    }
    Some(data_encoding::HEXLOWER.encode(&hasher.finish().as_ref()[..8]))
}
