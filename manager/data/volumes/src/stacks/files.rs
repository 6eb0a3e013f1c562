//! Gives a volume the files of a revision.
//!
//! 1. Compare the wanted list with the stored one. Without a change, only store it.
//! 2. Ask each node with the volume whether tasks have changed the same files. If so, stop.
//! 3. Store the changes as pending, so that the next merge completes or undoes an interrupted one.
//! 4. Let the nodes make the changes, and store the wanted list.
//!
//! A client only stages the content on the nodes, and the leader changes the files when the
//! deployment has its turn. While the group has a stock manager, the client changes them at once.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use prost::Message as _;
use skep_folder_copy::merge::{Change, Kind, Merge, Outcome};
use skep_objects::{node::has_no_engine, quote::bare, volumes::is_valid_name};
use skep_placement::{existing, pins};
use skep_proto::{
    skep::{
        DeploymentFiles, MergeFilesRequest, MergedFiles, ProjectRecord, RestoreFilesRequest,
        RestoreFilesResponse, VolumeCommand, VolumeFiles, volume_command::Action,
    },
    swarmkit::Node,
};
use skep_records::{ReadResult as _, RecordError, deployment, projects, volume_files};
use skep_store::{Tables, Tx};

use crate::{
    Volumes,
    error::{Result, VolumeError, refuse},
    pins::check_idle,
};

/// The maximum number of a stack's file lists, which a user can create without any volume.
const LISTS_MAX: usize = 1_000;
const TOO_MANY: &str = "the project has too many files in volumes; put some into images";
const FRAME_BYTES: usize = 256 << 10;

/// Stands for the revision of a list while its files are being changed. No revision has it.
const UNFINISHED: &[u8] = b"-";

/// The options of a merge of files into a volume.
#[derive(Clone, Copy, Default)]
pub struct MergeOptions {
    /// Compare the files, but change nothing.
    pub dry_run: bool,
    /// Make the other changes if some are not possible.
    pub is_partial: bool,
    /// In a dry run, let the nodes keep the content.
    pub is_staged: bool,
}

/// The files that a volume has got, and those that it is to have.
struct Lists<'f> {
    current: VolumeFiles,
    wanted: VolumeFiles,
    /// The paths that change whatever the volume has there.
    forced: &'f [String],
}

impl Volumes {
    /// Merges files into a volume. `contents` has the changed files, by path. If there is a
    /// conflict, nothing is changed.
    pub async fn merge_files(
        &self,
        request: &MergeFilesRequest,
        contents: BTreeMap<String, Vec<u8>>,
    ) -> Result<MergedFiles> {
        let mut wanted = request.wanted.clone().unwrap_or_default();
        wanted.revision.clear();
        wanted.packed_files.clear();
        let view = self.store.view();
        let stored = volume_files::of_stack(&view, &wanted.stack)?;
        if !is_valid_name(&wanted.volume) {
            return refuse(format!("{} is not a valid name of a volume", bare(&wanted.volume)));
        } else if stored.len() > LISTS_MAX {
            return refuse(TOO_MANY);
        }
        let as_wanted = VolumeFiles {
            replaced_at: pins::replaced_at(&view, &wanted.volume)?,
            ..wanted.clone()
        };
        drop(view);
        let current = match stored.into_iter().find(|list| list.volume == wanted.volume) {
            _ if request.is_present => as_wanted,
            Some(current) => current,
            None => VolumeFiles { files: Vec::new(), ..as_wanted },
        };
        let MergeFilesRequest { dry_run, is_staged, .. } = *request;
        let options = MergeOptions { dry_run, is_staged: is_staged && dry_run, is_partial: false };
        let lists = Lists { current, wanted, forced: &request.forced };
        let mut merged = self.merge(lists, contents, options).await?;
        if dry_run && !is_staged {
            // The client has sent no content yet.
            merged.written.append(&mut merged.unavailable);
            merged.written.sort();
        }
        Ok(merged)
    }

    /// Gives a volume the files of a revision, whose content its nodes have.
    pub async fn merge_revision(
        &self,
        wanted: VolumeFiles,
        forced: &[String],
        options: MergeOptions,
    ) -> Result<MergedFiles> {
        let current = volume_files::get(&self.store.view(), &wanted.stack, &wanted.volume)?;
        let current = current.ok_or_else(|| VolumeError::NotFound(wanted.volume.clone()))?;
        self.merge(Lists { current, wanted, forced }, BTreeMap::new(), options).await
    }

    /// Restores the files of an earlier deployment in the stack's volumes. Skips whatever it cannot
    /// change, because that must not prevent a rollback.
    pub async fn restore_files(
        &self,
        request: &RestoreFilesRequest,
    ) -> Result<RestoreFilesResponse> {
        let (stored, earlier) = {
            let view = self.store.view();
            let key = deployment::key(&request.stack, request.deployment);
            let record = skep_records::get_readable::<DeploymentFiles>(&view, &key);
            let files = record.and_then(|record| record.files).unwrap_or_default();
            (volume_files::of_stack(&view, &request.stack)?, files.volume_files)
        };

        let mut response = RestoreFilesResponse::default();
        for current in stored.into_iter().filter(|list| list.has_changed) {
            let name = current.volume.clone();
            let stays = |why: &str| format!("volume {name} keeps its newer files: {why}");
            let Some(earlier) = earlier.iter().find(|list| list.volume == name) else {
                response.warnings.push(stays("that deployment has no list of its files"));
                continue;
            };
            if volume_files::changes(&current.files, &earlier.files, &[]).is_empty() {
                continue;
            }

            let wanted = VolumeFiles {
                files: volume_files::with_earlier_code(&current, &earlier.files),
                revision: Bytes::new(),
                ..current.clone()
            };
            let options =
                MergeOptions { dry_run: request.dry_run, is_partial: true, is_staged: false };
            match self.merge(Lists { current, wanted, forced: &[] }, BTreeMap::new(), options).await
            {
                Ok(merged) => response.volumes.push(merged),
                Err(error) => response.warnings.push(stays(&error.to_string())),
            }
        }
        Ok(response)
    }

    async fn merge(
        &self,
        Lists { current, mut wanted, forced }: Lists<'_>,
        mut contents: BTreeMap<String, Vec<u8>>,
        options: MergeOptions,
    ) -> Result<MergedFiles> {
        let name = wanted.volume.clone();
        let known = volume_files::changes(&current.files, &wanted.files, forced);
        let known_paths: BTreeSet<String> =
            known.iter().map(|change| change.path.clone()).collect();
        let mut changes = self.after_replacement(&current, &mut wanted, forced)?.unwrap_or(known);
        for change in &mut changes {
            change.data = contents.remove(&change.path);
        }
        wanted.has_changed = current.has_changed || !known_paths.is_empty();
        packed(&wanted)?;
        if changes.is_empty() {
            let stored = volume_files::get(&self.store.view(), &wanted.stack, &name);
            if !options.dry_run && stored.unreadable_as_absent().as_ref() != Some(&wanted) {
                self.store_list(&wanted, |_| Ok(())).await?;
            }
            return Ok(MergedFiles { volume: name, is_staged: true, ..MergedFiles::default() });
        }
        check_idle(&self.store.view(), &name)?;
        // Only a partial merge says in a dry run which content the nodes lack.
        let mut merge =
            Merge { changes, dry_run: true, is_partial: true, is_staged: options.is_staged };
        let mut found = self.on_all_nodes(&name, &merge).await?;

        // After a restore, a task may have put a file of its own where an old revision had one.
        let wanted_paths = BTreeSet::from_iter(wanted.files.iter().map(|file| &file.path));
        let mut spared: BTreeSet<String> = (found.conflicts)
            .extract_if(.., |path| !known_paths.contains(path) && !wanted_paths.contains(path))
            .collect();
        // A file that the restore has changed may be in no checkout but the one that it came from.
        // The volume then counts as replaced until that one is deployed.
        let lacking: Vec<String> =
            found.unavailable.iter().filter(|path| !known_paths.contains(*path)).cloned().collect();
        let is_blocked = !found.conflicts.is_empty() || found.unavailable.len() > lacking.len();
        if options.dry_run {
            return Ok(found);
        }
        if is_blocked && !options.is_partial {
            // A client reads the obstacles from the answer. A deployment must fail.
            if wanted.revision.is_empty() {
                return Ok(found);
            }
            return refuse(
                "a task has changed them, or the node has lost their content; run 'skep up' again",
            );
        }
        if !lacking.is_empty() || !found.conflicts.is_empty() {
            wanted.replaced_at = current.replaced_at;
        }
        spared.extend(lacking.iter().cloned());
        merge.changes.retain(|change| !spared.contains(&change.path));
        (merge.dry_run, merge.is_partial) = (false, options.is_partial);

        let revision = if wanted.revision.is_empty() { &[] } else { UNFINISHED };
        let pending = VolumeFiles {
            files: volume_files::during(&current.files, &merge.changes),
            revision: revision.into(),
            replaced_at: current.replaced_at,
            ..wanted.clone()
        };
        self.store_list(&pending, |tx| check_idle(tx, &name)).await?;

        let mut merged = self.on_all_nodes(&name, &merge).await?;
        let left = [&merged.conflicts[..], &merged.unavailable].concat();
        if !merge.is_partial && !left.is_empty() {
            return refuse("its files have changed during the merge; run the command again");
        }
        wanted.files = volume_files::after(&current.files, &wanted.files, &left);
        // A move that has begun meanwhile may have copied the old files.
        self.store_list(&wanted, |tx| check_idle(tx, &name)).await?;
        merged.unavailable.extend(lacking);
        Ok(merged)
    }

    /// Stores a list if the `check` passes in the same transaction.
    async fn store_list(
        &self,
        list: &VolumeFiles,
        check: impl FnOnce(&Tables) -> Result<()>,
    ) -> Result<()> {
        let stored = packed(list)?;
        let save = |tx: &mut Tx| -> Result<()> {
            check(tx)?;
            Ok(skep_records::repair(tx, &stored)?.apply(tx).map_err(RecordError::from)?)
        };
        Ok(self.store.update(save).await?)
    }

    /// Returns the changes for a volume whose data was replaced since its files were compared, or
    /// `None` for any other volume. Also fills in the fields of `wanted` that only the leader
    /// knows.
    fn after_replacement(
        &self,
        current: &VolumeFiles,
        wanted: &mut VolumeFiles,
        forced: &[String],
    ) -> Result<Option<Vec<Change>>> {
        (wanted.replaced_at, wanted.is_replaced) = (current.replaced_at, false);
        // A list that was stored before 0.7 does not say which paths are data, and a comparison
        // would treat them all as code.
        if wanted.paths.is_empty() {
            wanted.paths.clone_from(&current.paths);
            return Ok(None);
        }
        let view = self.store.view();
        wanted.replaced_at = pins::replaced_at(&view, &wanted.volume)?;
        if wanted.replaced_at == current.replaced_at {
            return Ok(None);
        }
        let earlier = skep_deployer::revision::files::earlier(&view, &wanted.stack, &wanted.volume);
        let earlier = earlier.or_else(|why| refuse(why.to_string()))?;
        let possible = volume_files::after_replacement(&current.files, wanted, &earlier);
        Ok(Some(volume_files::changes(&possible, &wanted.files, forced)))
    }

    async fn on_all_nodes(&self, name: &str, merge: &Merge) -> Result<MergedFiles> {
        let hosts = existing::hosts(&self.store.view(), name, |_| true)?;
        if hosts.is_empty() {
            return Err(VolumeError::NotFound(name.to_owned()));
        }

        let encoded = Bytes::from(merge.encode_length_delimited_to_vec());
        let mut outcomes = Vec::new();
        for host in hosts {
            let node = self.store.view().get_text::<Node>(&host.id).cloned();
            if node.is_some_and(|node| has_no_engine(node.description.as_ref())) {
                outcomes.push(simulated(&merge.changes));
                continue;
            }

            let frames = encoded.chunks(FRAME_BYTES).map(|frame| Ok(encoded.slice_ref(frame)));
            let input = stream::iter(Vec::from_iter(frames)).boxed();
            let command = VolumeCommand::new(Action::Merge, name, 0);
            let answer = self.execute(&host.id, command, input).await?;
            outcomes.push(Outcome::decode(&*answer).or_else(|error| refuse(error.to_string()))?);
        }

        // A path is listed if any node reports it.
        let union = |paths: fn(&Outcome) -> &Vec<String>| {
            Vec::from_iter(BTreeSet::from_iter(outcomes.iter().flat_map(paths).cloned()))
        };
        Ok(MergedFiles {
            volume: name.to_owned(),
            written: union(|outcome| &outcome.written),
            removed: union(|outcome| &outcome.removed),
            conflicts: union(|outcome| &outcome.conflicts),
            unavailable: union(|outcome| &outcome.unavailable),
            is_staged: outcomes.iter().all(|outcome| outcome.is_staged),
        })
    }
}

/// Returns the outcome on a simulated node, which has no files, so that every change succeeds.
fn simulated(changes: &[Change]) -> Outcome {
    let files = changes.iter().filter(|change| matches!(change.kind(), Kind::File | Kind::Link));
    let written = files.map(|change| change.path.clone()).collect();
    Outcome { written, is_staged: true, ..Outcome::default() }
}

fn packed(list: &VolumeFiles) -> Result<VolumeFiles> {
    volume_files::packed(list).map_or_else(|| refuse(TOO_MANY), Ok)
}

/// Removes the lists of a stack's volumes that no node has, and with the last volume the record of
/// its project.
pub(super) fn forget_removed(
    tx: &mut Tx,
    stack: &str,
    owns: impl Fn(&Tables, &str) -> bool,
) -> Result<()> {
    let left = BTreeSet::from_iter(super::keys(tx, owns).into_iter().map(|[name, _]| name));
    let lists = skep_records::keys::<VolumeFiles>(tx, &[stack]);
    let unused = lists.filter(|key| key.last().is_some_and(|name| !left.contains(name)));
    let removals =
        Vec::from_iter(unused.filter_map(|key| skep_records::remove::<VolumeFiles>(tx, &key)));
    removals.iter().try_for_each(|write| write.apply(tx)).map_err(RecordError::from)?;
    if left.is_empty() { forget_project(tx, stack) } else { Ok(()) }
}

/// Removes the record of a project, apart from its external volumes that still exist. Only the
/// record keeps `skep volume prune` from taking those for leftovers of its services.
fn forget_project(tx: &mut Tx, stack: &str) -> Result<()> {
    let Some(record) = projects::record(tx, stack)? else { return Ok(()) };
    let (mut external_volumes, keys) = (record.external_volumes, existing::keys(tx));
    external_volumes.retain(|external| keys.iter().any(|[name, _]| name == external));
    if external_volumes.is_empty() {
        return Ok(skep_records::delete::<ProjectRecord>(tx, &[stack])?);
    }
    let rest = ProjectRecord { stack: record.stack, external_volumes, ..Default::default() };
    Ok(skep_records::save(tx, &rest)?)
}
