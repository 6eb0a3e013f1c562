//! Which of the project's files each volume should have.
//!
//! A volume gets the files of a deployment before its services change. It keeps them as long as
//! those services have that revision. If they return to another one, so do the files.

use std::collections::{BTreeMap, HashSet};

use prost::Message as _;
use skep_objects::{
    labels::FILES_DIGEST, service::update_phase::UpdatePhase, settings::ServiceSettings,
    volumes::mounts,
};
use skep_placement::pins;
use skep_proto::{
    skep::{Deployment, FileChange, StackService, VolumeFile, VolumeFiles, volume_file::Kind},
    swarmkit::{Service, ServiceSpec, TaskSpec},
};
use skep_records::{
    ReadResult as _,
    image_updates::may_have_migrated,
    proven_spec,
    volume_files::{self, is_data},
};
use skep_store::{By, Tables};

use super::{
    packed_paths::{pack, unpacked},
    with_last_good,
};
use crate::{
    Refused,
    content::name,
    history::{History, IMAGE_ORIGIN, Record, is_rollback},
    names::short_digest,
    steps::is_step,
};

/// The files that a deployment gives one volume.
pub struct Step {
    /// The files that the volume should have.
    pub wanted: VolumeFiles,
    /// The paths that change whatever the volume has there.
    pub forced: Vec<String>,
}

/// Whether the running deployment of a stack counts as running.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Running {
    /// The running deployment continues, as its stored state says.
    Continues,
    /// The running deployment has failed, but that is not stored yet.
    HasFailed,
}

/// Returns the container label that changes whenever the project files in its volumes change.
pub fn label(task: Option<&TaskSpec>) -> Option<&String> {
    task?.container()?.labels.get(FILES_DIGEST)
}

/// Returns the file changes that a deployment has yet to make.
pub fn steps(
    tables: &Tables,
    deployment: &Deployment,
    services: &[StackService],
) -> Result<Vec<Step>, Refused> {
    let mut stored = volume_files::of_stack(tables, &deployment.stack)?;
    let mut steps = Vec::new();
    for change in &deployment.file_changes {
        let Some(asked) = &change.wanted else { continue };
        // A volume gets its first list from MergeFiles, which checks the client's rights to it.
        let Some(at) = stored.iter().position(|list| list.volume == asked.volume) else { continue };
        let current = stored.swap_remove(at);
        let Some(files) = services.iter().find_map(|revision| list(revision, &asked.volume)) else {
            continue;
        };
        let wanted = if is_rollback(deployment) {
            of_earlier_revision(&current, files)
        } else {
            of_revision(VolumeFiles { stack: deployment.stack.clone(), ..asked.clone() }, files)
        };
        steps.push(Step { wanted, forced: unpacked(change).forced });
    }
    Ok(steps)
}

/// Whether a deployment has files for a volume whose data was replaced since they were compared.
pub(crate) fn has_replaced_volume(
    tables: &Tables,
    deployment: &Deployment,
) -> Result<bool, Refused> {
    for asked in deployment.file_changes.iter().flat_map(|change| &change.wanted) {
        let stored = volume_files::get(tables, &deployment.stack, &asked.volume);
        if let Some(stored) = stored.unreadable_as_absent()
            && stored.replaced_at != pins::replaced_at(tables, &asked.volume)?
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the indexes of the services that a deployment applies and whose mounts of `volume`
/// include one of `paths`.
pub fn seeing(
    deployment: &Deployment,
    services: &[StackService],
    volume: &str,
    paths: &[String],
) -> Vec<u32> {
    let sees = |revision: &StackService| {
        mounts(task(revision)).iter().filter(|mount| mount.source == volume).any(|mount| {
            let subpath = mount.volume_options.as_ref().map_or("", |options| &options.subpath);
            paths.iter().any(|path| std::path::Path::new(path).starts_with(subpath))
        })
    };
    users(deployment, services, volume)
        .filter(|(_, revision)| sees(revision))
        .map(|(index, _)| index)
        .collect()
}

/// Returns the file lists for the volumes whose files do not match the revisions that their
/// services run.
pub fn due(tables: &Tables, stack: &str, running: Running) -> Result<Vec<VolumeFiles>, Refused> {
    let mut stored = volume_files::of_stack(tables, stack)?;
    stored.retain(|list| !list.revision.is_empty());
    if stored.is_empty() {
        return Ok(Vec::new());
    }
    let history = History::read(tables, stack)?;
    let first_active = history.records.iter().rfind(|record| record.is_active());
    let continuing = first_active.filter(|_| running == Running::Continues);
    if continuing.is_some_and(|record| !record.deployment.file_changes.is_empty()) {
        // The active deployment is about to change the files itself.
        return Ok(Vec::new());
    }
    let newest = first_active.map_or(u64::MAX, |record| record.deployment.number);
    let begun: Vec<_> = (history.records.iter())
        .filter(|record| !record.is_active() || record.deployment.number == newest)
        .collect();
    let continuing = continuing.map(|record| record.deployment.number);
    let mut due = Vec::new();
    for current in stored {
        let Some(files) = wanted(tables, &begun, continuing, &current.volume) else { continue };
        let wanted = of_earlier_revision(&current, &files);
        if wanted.revision != current.revision {
            due.push(wanted);
        }
    }
    Ok(due)
}

/// Returns the files that `volume` should have: those of the newest deployment whose services all
/// run its revision. If they run revisions of several deployments, the last deployment that worked
/// decides. `continuing` is the number of the running deployment.
pub(super) fn wanted(
    tables: &Tables,
    begun: &[&Record],
    continuing: Option<u64>,
    volume: &str,
) -> Option<Vec<VolumeFile>> {
    // An update of images changes no file.
    for record in begun.iter().filter(|record| record.deployment.origin != IMAGE_ORIGIN) {
        let (deployment, services) = (&record.deployment, &record.content(tables)?.services);
        let is_ahead = |index: u32| {
            continuing == Some(deployment.number)
                && deployment.applied.iter().all(|applied| applied.index != index)
        };
        let mut agreeing = None;
        for (index, revision) in users(deployment, services, volume) {
            match tables.find_one::<Service>(By::Name(name(revision.spec.as_ref()).to_owned())) {
                _ if is_ahead(index) => agreeing = agreeing.or(Some(revision)),
                Some(live) if runs(tables, live, revision) => {
                    agreeing = agreeing.or(Some(revision))
                }
                Some(_) => {
                    agreeing = None;
                    break;
                }
                // A service that was removed has no say.
                None => {}
            }
        }
        if let Some(revision) = agreeing {
            return recorded_list(tables, deployment, revision, volume);
        }
    }
    let good = begun.iter().find(|record| record.deployment.has_worked)?;
    let revision =
        good.content(tables)?.services.iter().find(|revision| is_user(revision, volume))?;
    recorded_list(
        tables,
        &good.deployment,
        revision.last_good.as_deref().unwrap_or(revision),
        volume,
    )
}

/// Whether the service's tasks start with the files of this revision. After a failed update, its
/// slots return to the spec before.
pub(super) fn runs(tables: &Tables, service: &Service, revision: &StackService) -> bool {
    let has_gone_back = UpdatePhase::of(service) == UpdatePhase::Failed
        && ServiceSettings::of_service(service).restores_last_good()
        && !may_have_migrated(tables, service);
    if has_gone_back {
        let good = proven_spec::spec(tables, service);
        return good.is_some_and(|good| label(good.task.as_deref()) == label(task(revision)));
    }
    label(service.task_spec()) == label(task(revision))
}

/// All lists that the history has for a volume.
pub fn earlier(
    tables: &Tables,
    stack: &str,
    volume: &str,
) -> Result<Vec<Vec<VolumeFile>>, Refused> {
    let mut lists = Vec::new();
    for record in &History::read(tables, stack)?.records {
        let services = record.content(tables).into_iter().flat_map(|content| &content.services);
        let users = services.flat_map(with_last_good).filter(|revision| is_user(revision, volume));
        lists
            .extend(users.filter_map(|revision| {
                recorded_list(tables, &record.deployment, revision, volume)
            }));
    }
    lists.dedup();
    Ok(lists)
}

/// Moves the files of a request into the revisions that mount their volumes.
pub(crate) fn attach(changes: &mut [FileChange], services: &mut [StackService]) {
    changes.iter_mut().for_each(pack);
    for wanted in changes.iter_mut().filter_map(|change| change.wanted.as_mut()) {
        let files = std::mem::take(&mut wanted.files);
        for revision in services.iter_mut().filter(|revision| is_user(revision, &wanted.volume)) {
            revision.volume_files.push(bare(&wanted.volume, files.clone()));
        }
    }
}

/// Lists the files that the leader has put into the volumes that a spec mounts.
pub(super) fn in_volumes_of(tables: &Tables, stack: &str, spec: &ServiceSpec) -> Vec<VolumeFiles> {
    let mut lists: Vec<VolumeFiles> = Vec::new();
    for mount in mounts(spec.task.as_deref()) {
        // Without its list, a rollback leaves a volume as it is.
        let stored = volume_files::get(tables, stack, &mount.source);
        if let Some(stored) = stored.unreadable_as_absent()
            && !stored.revision.is_empty()
            && lists.iter().all(|list| list.volume != stored.volume)
        {
            lists.push(bare(&stored.volume, settled(stored.files.iter()).collect()));
        }
    }
    lists
}

/// Other deployments may have changed a volume since the client has read its list. The files that
/// the client's checkout has no say about stay as they are now.
pub(super) fn keep_foreign(
    tables: &Tables,
    deployment: &Deployment,
    services: &mut [StackService],
) -> Result<(), Refused> {
    if is_rollback(deployment) || deployment.file_changes.is_empty() {
        return Ok(());
    }
    for stored in volume_files::of_stack(tables, &deployment.stack)? {
        let mut changes = deployment.file_changes.iter();
        let change =
            changes.find(|change| change.wanted.iter().any(|it| it.volume == stored.volume));
        let Some(change) = &change.map(unpacked) else { continue };
        let lists = services.iter_mut().flat_map(|revision| &mut revision.volume_files);
        for list in lists.filter(|list| list.volume == stored.volume) {
            list.files = with_foreign(change, &stored, std::mem::take(&mut list.files));
        }
    }
    Ok(())
}

fn with_foreign(
    change: &FileChange,
    stored: &VolumeFiles,
    own: Vec<VolumeFile>,
) -> Vec<VolumeFile> {
    if change.keeps_all {
        return settled(stored.files.iter()).collect();
    }
    let [foreign, removed, forced] = [&change.foreign, &change.removed, &change.forced]
        .map(|paths| paths.iter().collect::<HashSet<_>>());
    let kinds = change.wanted.as_ref().filter(|asked| !asked.paths.is_empty()).unwrap_or(stored);
    let is_foreign = |file: &VolumeFile| {
        foreign.contains(&file.path)
            || is_data(kinds, &file.path)
                && file.kind() != Kind::Folder
                && !forced.contains(&file.path)
    };
    let mut now: BTreeMap<String, VolumeFile> =
        settled(stored.files.iter()).map(|file| (file.path.clone(), file)).collect();
    let mut files = BTreeMap::new();
    for seen in own {
        let file = match now.remove(&seen.path) {
            Some(file) if is_foreign(&seen) && file.digest != seen.digest => file,
            None if is_foreign(&seen) && !seen.digest.is_empty() => continue,
            _ => seen,
        };
        files.insert(file.path.clone(), file);
    }
    // The client has not seen the others. Code of another commit is no part of this revision, but
    // nobody has agreed to the deletion of untracked files.
    now.retain(|path, file| {
        !removed.contains(path) && (file.checkout != 0 || is_data(kinds, path))
    });
    files.append(&mut now);
    files.into_values().collect()
}

/// Lets a rollback to `target` change the files of its revisions' volumes. Returns a warning for
/// each volume whose files that deployment has not recorded.
pub(super) fn return_to(
    tables: &Tables,
    target: &Deployment,
    deployment: &mut Deployment,
    services: &mut [StackService],
) -> Result<Vec<String>, Refused> {
    let mut warnings = Vec::new();
    for VolumeFiles { volume, has_changed, .. } in volume_files::of_stack(tables, &target.stack)? {
        let mut users: Vec<_> =
            services.iter_mut().filter(|revision| is_user(revision, &volume)).collect();
        let found =
            users.iter().find_map(|revision| recorded_list(tables, target, revision, &volume));
        let Some(files) = found else {
            if has_changed && !users.is_empty() {
                warnings.push(format!(
                    "volume {volume} keeps its newer files: that deployment has no list of its files"
                ));
            }
            continue;
        };
        for revision in &mut users {
            revision.volume_files.retain(|list| list.volume != volume);
            revision.volume_files.push(bare(&volume, files.clone()));
        }
        let wanted = Some(bare(&volume, Vec::new()));
        deployment.file_changes.push(FileChange { wanted, ..FileChange::default() });
    }
    Ok(warnings)
}

/// Deployments before 0.7 have their lists beside their Compose files.
fn recorded_list(
    tables: &Tables,
    deployment: &Deployment,
    revision: &StackService,
    volume: &str,
) -> Option<Vec<VolumeFile>> {
    if let Some(files) = list(revision, volume) {
        return Some(files.to_vec());
    }
    let kept = crate::files::stored(tables, deployment).unreadable_as_absent()?;
    kept.volume_files.into_iter().find(|list| list.volume == volume).map(|list| list.files)
}

pub(super) fn list<'r>(revision: &'r StackService, volume: &str) -> Option<&'r [VolumeFile]> {
    revision.volume_files.iter().find(|list| list.volume == volume).map(|list| &list.files[..])
}

/// Returns the services that a deployment applies and that mount the volume, with their indexes.
pub(super) fn users<'s>(
    deployment: &Deployment,
    services: &'s [StackService],
    volume: &str,
) -> impl Iterator<Item = (u32, &'s StackService)> {
    (0..).zip(services).filter(move |(index, revision)| {
        is_user(revision, volume) && !deployment.left.contains(index)
    })
}

/// A step has the volumes of its service.
fn is_user(revision: &StackService, volume: &str) -> bool {
    mounts(task(revision)).iter().any(|mount| mount.source == volume)
        && !revision.spec.as_ref().is_some_and(is_step)
}

pub(super) fn task(revision: &StackService) -> Option<&TaskSpec> {
    revision.spec.as_ref()?.task.as_deref()
}

/// Removes the traces of an interrupted change from a file list: pending digests, and files that
/// have only those.
fn settled<'f>(files: impl Iterator<Item = &'f VolumeFile>) -> impl Iterator<Item = VolumeFile> {
    let known = files.filter(|file| file.pending_digests.is_empty() || !file.digest.is_empty());
    known.map(|file| VolumeFile { pending_digests: Vec::new(), ..file.clone() })
}

fn bare(volume: &str, files: Vec<VolumeFile>) -> VolumeFiles {
    VolumeFiles { volume: volume.to_owned(), files, ..VolumeFiles::default() }
}

/// Builds the file list to store once a volume has received these files.
fn of_revision(settings: VolumeFiles, files: &[VolumeFile]) -> VolumeFiles {
    let list = bare("", files.to_vec());
    let revision = short_digest(&list.encode_to_vec()).into();
    VolumeFiles { files: list.files, revision, ..settings }
}

/// Builds the file list to store when a volume is rolled back to an earlier revision.
fn of_earlier_revision(current: &VolumeFiles, files: &[VolumeFile]) -> VolumeFiles {
    VolumeFiles {
        files: volume_files::with_earlier_code(current, files),
        ..of_revision(current.clone(), files)
    }
}
