//! Plans which of the project's files each volume gets, and restarts the services that see them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use skep_folder_copy::merge::{self, digest};
use skep_objects::labels::FILES_DIGEST;
use skep_proto::skep::{FileChange, MountedPath, VolumeFile, VolumeFiles, volume_file::Kind};
use skep_records::volume_files::is_data;

use super::checkout::{FROM_SEED, IN_GIT};
use super::choices::{Choices, Side, shell_option};
use super::compare::{self, Comparison, compare, is_unlisted};
use super::scan::{self, Scan, Unknown};
use super::volumes::{Place, Start};
use super::{Binds, content::joined, messages::NAMED_MAX, named, sources::Source};
use crate::translation::{Context, draft::Draft, inputs::salted_digest, report::Report};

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
    foreign: Option<BTreeSet<String>>,
    roots: Vec<Root>,
}

/// The known state of a volume's files before a merge.
#[derive(Clone, Debug, PartialEq)]
pub enum MergeBase {
    /// The volume is new, and is created with the wanted files.
    New,
    /// The volume comes from a version of Skep that kept no file list.
    Unknown,
    /// The volume has received these files.
    Known(VolumeFiles),
}

impl MergeBase {
    /// Returns the list of files that the volume has received, if it is known.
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
    /// Returns a path of the volume as the Compose file would have it.
    pub fn shown(&self, path: &str) -> String {
        let Some((root, rest)) = self.root_of(path) else { return path.to_owned() };
        joined(root.shown.as_ref(), rest).display().to_string()
    }

    /// Returns the first of these paths, and a few options that concern them and little else.
    pub fn describe(&self, paths: &[String], option: &str) -> (String, String) {
        let parts = Vec::from_iter(paths.iter().map(|path| Vec::from_iter(path.split('/'))));
        let cut =
            |depth: usize| parts.iter().map(|it| it[..depth.min(it.len())].join("/")).collect();
        let depths = (0..=parts.iter().map(Vec::len).max().unwrap_or(0)).rev();
        let few = depths.map(cut).find(|all: &BTreeSet<String>| all.len() <= NAMED_MAX);
        let options = few.iter().flatten().map(|path| shell_option(option, &self.shown(path)));
        let shown = Vec::from_iter(paths.iter().map(|path| self.shown(path)));
        (named(&shown), Vec::from_iter(options).join(" "))
    }

    /// Returns the options that deploy without the code of this volume. `None` if the volume is
    /// to get no files anyway.
    pub fn options_to_keep(&self) -> Option<String> {
        let has_code = self.wanted.paths.values().any(|path| !path.is_data);
        let options = self.roots.iter().map(|root| shell_option("keep", &root.shown));
        (has_code && !self.is_kept).then(|| Vec::from_iter(options).join(" "))
    }

    /// Builds the part of a deployment request that tells the leader to make this merge.
    pub fn change(&self) -> FileChange {
        let wanted: BTreeSet<_> = self.wanted.files.iter().map(|file| &file.path).collect();
        let before = self.base.list().into_iter().flat_map(|it| &it.files).map(|it| &it.path);
        FileChange {
            wanted: Some(VolumeFiles { is_replaced: false, ..self.wanted.clone() }),
            forced: self.forced.clone(),
            removed: before.filter(|path| !wanted.contains(path)).cloned().collect(),
            foreign: self.foreign.iter().flatten().cloned().collect(),
            keeps_all: self.foreign.is_none(),
            ..FileChange::default()
        }
    }

    /// Whether the checkout has the content that this path of the volume is to have.
    pub fn has_content_of(&self, path: &str) -> bool {
        let is_local = self.foreign.as_ref().is_some_and(|foreign| !foreign.contains(path));
        let at = self.wanted.files.binary_search_by(|file| file.path.as_str().cmp(path));
        is_local
            && at.is_ok_and(|at| matches!(self.wanted.files[at].kind(), Kind::File | Kind::Link))
    }

    /// Reads what the checkout has at a path of the volume.
    pub fn read(&self, path: &str) -> std::io::Result<Vec<u8>> {
        Ok(scan::read(&self.absolute(path).unwrap_or_default(), self.is_root(path))?.1)
    }

    fn root_of<'p>(&self, path: &'p str) -> Option<(&Root, &'p Path)> {
        self.roots.iter().find_map(|it| Some((it, Path::new(path).strip_prefix(&it.subpath).ok()?)))
    }

    pub(super) fn is_root(&self, path: &str) -> bool {
        self.roots.iter().any(|root| root.subpath == path)
    }

    /// Returns where a path of the volume is on this machine.
    pub(super) fn absolute(&self, path: &str) -> Option<PathBuf> {
        self.root_of(path).map(|(root, rest)| joined(&root.absolute, rest))
    }

    /// Returns where a path of this machine is in the volume.
    pub(super) fn path_in_volume(&self, absolute: &Path) -> Option<String> {
        self.roots.iter().find_map(|root| {
            let rest = absolute.strip_prefix(&root.absolute).ok()?;
            Some(joined(root.subpath.as_ref(), rest).display().to_string())
        })
    }

    pub(super) fn is_data(&self, path: &str) -> bool {
        is_data(&self.wanted, path)
    }

    pub(super) fn set_kind(&mut self, path: String, is_data: bool, follows_git: bool) {
        let shown = self.shown(&path);
        self.wanted.paths.insert(path, MountedPath { shown, is_data, follows_git });
    }

    /// Returns the user's choice for a path in the volume, and whether an option names exactly that
    /// path.
    pub(super) fn choice(&self, choices: &Choices, path: &str) -> (Option<Side>, bool) {
        let absolute = self.absolute(path).unwrap_or_default();
        let Some((side, named)) = choices.above(&absolute) else { return (None, false) };
        // To replace a folder of code says nothing about the data within it.
        let names_data = self.path_in_volume(named).is_some_and(|named| self.is_data(&named));
        let is_meant = side == Side::Swarm || names_data || !self.is_data(path);
        (is_meant.then_some(side), named == absolute)
    }
}

/// A path of the project that is in a volume.
pub type Member<'m, 't> = (&'m Source<'t>, &'m Place);

impl Binds<'_, '_> {
    /// Returns the files that each volume is to have, and reports what the user must decide.
    pub fn plan_merges(&self, report: &mut Report) -> Vec<FileMerge> {
        let mut volumes = BTreeMap::<&str, Vec<Member>>::new();
        for source in self.sources.values().filter(|_| self.context.volume_files.is_some()) {
            let Some(place) = &source.place else { continue };
            volumes.entry(&place.volume).or_default().push((source, place));
        }

        let mut merges = Vec::from_iter(volumes.values().map(|members| self.unchanged(members)));
        if self.stack.file_system.edit().is_some() {
            // An edit has no checkout from which it could make the first list.
            merges.retain(|merge| merge.base != MergeBase::Unknown);
            return merges;
        }
        for (merge, members) in merges.iter_mut().zip(volumes.values()) {
            self.decide_kinds(merge, members, report);
            let scan = self.scan_members(merge, members);
            self.follow_git(merge, &scan);
            self.update(merge, &scan, members[0], report);
        }
        merges
    }

    /// Returns the merge for a checkout that has what the volume has.
    fn unchanged(&self, members: &[Member]) -> FileMerge {
        let mut roots: Vec<Root> = Vec::new();
        for (source, place) in members {
            let (subpath, absolute) =
                (place.subpath.display().to_string(), source.absolute.clone());
            if !roots.iter().any(|root| absolute.starts_with(&root.absolute)) {
                roots.push(Root { subpath, absolute, shown: source.shown() });
            }
        }

        let Place { volume, start, .. } = members[0].1;
        let base = match self.context.files_of(volume) {
            _ if !self.context.volumes.contains(volume) => MergeBase::New,
            list => list.cloned().map_or(MergeBase::Unknown, MergeBase::Known),
        };
        let mut wanted = base.list().cloned().unwrap_or_else(|| VolumeFiles {
            stack: self.stack.name.to_owned(),
            volume: volume.clone(),
            follows_removals: *start == Start::Code,
            is_unwritten: matches!(start, Start::Code | Start::Empty),
            ..VolumeFiles::default()
        });
        let is_written = members.iter().any(|(_, place)| place.is_written);
        wanted.is_unwritten &= !is_written;
        FileMerge { wanted, base, forced: vec![], is_written, is_kept: false, foreign: None, roots }
    }

    fn scan_members(&self, merge: &mut FileMerge, members: &[Member]) -> Scan {
        // The scan skips the paths of other volumes, and those that other mounts hide.
        let is_other = |place: &Place| place.volume != merge.wanted.volume;
        let elsewhere = self.sources.values().filter(|it| it.place.as_ref().is_some_and(is_other));
        let hidden = members.iter().flat_map(|(source, _)| source.hidden());
        let skipped = Vec::from_iter(elsewhere.map(|it| it.absolute.clone()).chain(hidden));

        let mut scan = Scan::default();
        for path in merge.wanted.paths.keys() {
            self.scan(merge, path, &skipped, &mut scan);
        }
        // In a seed, anything that is too large to be code counts as data.
        let is_seed = merge.base.list().is_none() && !merge.wanted.follows_removals;
        for (path, why) in &scan.unknown {
            if is_seed && matches!(why, Unknown::TooLarge | Unknown::LargeFile) {
                merge.set_kind(path.clone(), true, false);
            }
        }

        // An engine mounts only a part of a volume that exists. So a mounted folder counts as
        // present although the checkout lacks it.
        for (_, place) in members.iter().filter(|(source, _)| !source.absolute.exists()) {
            let (path, kind) = (place.subpath.display().to_string(), Kind::Folder.into());
            let is_listed = merge.wanted.files.iter().any(|it| it.path == path && it.kind == kind);
            if !path.is_empty() && (is_listed || self.is_new_part(place)) {
                let digest = digest(merge::Kind::Folder, &[]).into();
                let folder = VolumeFile { path, kind, digest, mode: 0o755, ..Default::default() };
                scan.files.insert(folder.path.clone(), folder);
            }
        }
        scan
    }

    /// Gives the merge the files of the checkout, or refuses. `first` is the volume's first path.
    fn update(&self, merge: &mut FileMerge, scan: &Scan, first: Member, report: &mut Report) {
        let (checkout, entry) = (&self.context.checkout, &first.0.binds[0].entry);
        let request = compare::Request {
            roots: &Vec::from_iter(merge.roots.iter().map(|root| root.subpath.as_str())),
            has_git: checkout.tracked.is_some(),
            origin: checkout.origin_digest(),
            lacks_submodule_of: &|it| {
                checkout.lacks_submodule_of(&merge.absolute(it).unwrap_or_default())
            },
            choice: &|path| merge.choice(&self.choices, path),
        };
        let mut found = match merge.base {
            MergeBase::New => Comparison { files: scan.files.clone(), ..Comparison::default() },
            _ => compare(&merge.wanted, scan, &request),
        };
        let untracked = found.files.values_mut().filter(|file| file.checkout != IN_GIT);
        untracked.filter(|_| first.1.start == Start::Seed).for_each(|it| it.checkout = FROM_SEED);
        complete_older_list(merge, &mut found);

        self.report_differences(merge, &found, entry, report);
        for (path, why) in &scan.unknown {
            let (shown, is_data) = (merge.shown(path), merge.is_data(path));
            let keep = shell_option("keep", &shown);
            let cause = format!("{shown} {why}, or add {keep} to deploy without its changes");
            match (merge.choice(&self.choices, path), why) {
                ((Some(Side::Checkout), exact), _) if exact || is_data => {
                    report.refuse(entry, cause)
                }
                ((side, _), _) if side == Some(Side::Swarm) || is_data => {}
                (_, Unknown::Database) => {
                    report.note(entry, format!("{shown} is a database, which gets no changes"), "");
                }
                _ => report.refuse(entry, cause),
            }
        }
        for MountedPath { shown, is_data, .. } in merge.wanted.paths.values() {
            report.change(entry, format!("{shown} is {}", if *is_data { "data" } else { "code" }));
        }

        let is_local = |it: &VolumeFile| {
            scan.files.get(&it.path).is_some_and(|local| local.digest == it.digest)
        };
        let foreign = found.files.values().filter(|it| !merge.is_data(&it.path) && !is_local(it));
        merge.foreign = Some(foreign.map(|file| file.path.clone()).collect());
        let is_kept =
            |root: &Root| matches!(self.choices.above(&root.absolute), Some((Side::Swarm, _)));
        merge.is_kept = merge.roots.iter().all(is_kept);
        (merge.wanted.files, merge.forced) = (found.files.into_values().collect(), found.forced);
    }
}

/// Takes the checkout's files for those that the volume has got, where no list has said which.
/// Listing them must neither warn nor restart a service.
fn complete_older_list(merge: &FileMerge, found: &mut Comparison) {
    let unlisted = merge.wanted.files.iter().filter(|file| is_unlisted(file));
    let unlisted = Vec::from_iter(unlisted.map(|it| Path::new(&it.path)));
    let is_inside = |path: &str| Path::new(path).ancestors().any(|it| unlisted.contains(&it));
    let forced = BTreeSet::from_iter(&found.forced);
    for file in found.files.values_mut().filter(|file| !forced.contains(&file.path)) {
        file.is_unlabelled |= is_inside(&file.path);
    }

    // The checkout probably has the seed, which is older than the data.
    let is_seed = |file: &mut VolumeFile| merge.base == MergeBase::Unknown || is_inside(&file.path);
    for VolumeFile { path, digest, .. } in found.withheld.extract_if(.., is_seed) {
        let seen = VolumeFile { path: path.clone(), declined_digest: digest, ..Default::default() };
        found.files.insert(path, seen);
    }
}

/// Gives each container a label that changes with the files that it sees. A changed label restarts
/// the service.
pub fn label(merges: &[FileMerge], drafts: &mut [Draft], context: &Context) {
    let lacks_list = merges.iter().any(|merge| merge.base == MergeBase::Unknown);
    let is_unknown = lacks_list || context.volume_files.is_none();
    for draft in drafts {
        let running = context.container(draft.name());
        let old = running.and_then(|container| container.labels.get(FILES_DIGEST)).cloned();
        let wanted = seen_files(draft, merges, |merge| &merge.wanted.files);
        let present = seen_files(draft, merges, |merge| match &merge.base {
            MergeBase::Known(list) => &list.files,
            MergeBase::Unknown if !merge.forced.is_empty() => &[],
            MergeBase::New | MergeBase::Unknown => &merge.wanted.files,
        });

        // A running service must not restart while its files stay the same. So it gets its first
        // label with the first change, and keeps its label while a list of files is unknown.
        let keeps_label = running.is_some() && wanted == present && (old.is_none() || is_unknown);
        let digest = salted_digest(&context.record.salt, &wanted).to_le_bytes();
        let new = (!wanted.is_empty()).then(|| data_encoding::HEXLOWER.encode(&digest));
        let label = if keeps_label { old } else { new };
        draft.container.labels.extend(label.map(|label| (FILES_DIGEST.to_owned(), label)));
    }
}

/// Returns the names and digests of the files that a service sees.
fn seen_files(draft: &Draft, all: &[FileMerge], list: fn(&FileMerge) -> &[VolumeFile]) -> Vec<u8> {
    let mut seen = Vec::new();
    for mount in draft.mounts.iter().map(|mounted| &mounted.mount) {
        let subpath = mount.volume_options.as_ref().map_or("", |options| &options.subpath);
        let files = all.iter().filter(|merge| merge.wanted.volume == mount.source).flat_map(list);
        let files =
            files.filter(|it| matches!(it.kind(), Kind::File | Kind::Link) && !it.is_unlabelled);
        for VolumeFile { path, mode, rewrites, digest, .. } in files {
            if !digest.is_empty() && Path::new(path).starts_with(subpath) {
                seen.extend(format!("{path:?} {} {rewrites} ", mode & 0o111 != 0).bytes());
                seen.extend(digest);
            }
        }
    }
    seen
}
