//! Sends the files that have changed in a checkout to the nodes of their volumes.
//!
//! 1. Ask for each volume what would change. A file that a task has changed too refuses them all.
//! 2. Stage the content there. The leader changes the files when the deployment has its turn.
//!
//! Stock managers cannot do that. Their volumes get the files at once, and lose them
//! again if the deployment fails before it has changed their services.

use std::{
    collections::{BTreeMap, BTreeSet},
    iter::Peekable,
};

use bytes::Bytes;
use futures::stream;
use skep_compose::{FileMerge, MergeBase};
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    session::Session,
};
use skep_ctl_operations::cluster::manager_support;
use skep_deployer::{content::listed, history::Record};
use skep_objects::{
    labels::FILES_DIGEST,
    service::{autoscale::replicas, one_off},
    volumes::{mounts, spec_name},
};
use skep_proto::{
    skep::{
        DeploymentPlan, ManagerSupport, MergeFilesRequest, MergedFiles, RestoreFilesRequest,
        StackFile,
    },
    swarmkit::ServiceSpec,
};
use skep_records::volume_files::changes;
use tonic::Code;

use super::{
    stored_project,
    volumes::{failed, slow_request},
};
use crate::stack::{deployments, list::services};

const PART_BYTES: usize = 256 << 10;
/// The leader and the node hold a batch in memory. A larger file is a batch of its own.
const BATCH_BYTES: usize = 32 << 20;

/// The merges that may change something, each with what its dry run has found.
pub struct Merges {
    checked: Vec<(FileMerge, MergedFiles)>,
    /// The volumes whose files this process has changed.
    changed_directly: BTreeSet<String>,
}

impl Merges {
    /// Refuses if a change of the checkout cannot reach its volume.
    pub async fn check(connection: &Connection, merges: Vec<FileMerge>) -> Result<Merges, Failure> {
        let (mut checked, mut refusals) = (Vec::new(), Vec::new());
        for merge in merges {
            let found = match &merge.base {
                MergeBase::Known(list)
                    if *list == merge.wanted && merge.forced.is_empty() && !list.is_replaced =>
                {
                    continue;
                }
                MergeBase::New => Ok(MergedFiles::default()),
                MergeBase::Known(_) => dry_run(connection, &merge)
                    .await
                    .and_then(|found| without_conflict(&merge, found)),
                MergeBase::Unknown => match dry_run(connection, &merge).await {
                    Ok(found) => first_comparison(&merge, found),
                    // The volume may be on a node that cannot receive files, and has worked without
                    // them.
                    Err(failure) if merge.forced.is_empty() => match merge.options_to_keep() {
                        Some(keep) => Err(Failure::Invalid(one_line(&format!(
                            "{failure}; to deploy with the files that the volume has, add {keep}"
                        )))),
                        None => continue,
                    },
                    failed => failed,
                },
            };
            match found {
                Ok(found) => checked.push((merge, found)),
                Err(refusal) => refusals.push(refusal),
            }
        }
        skep_ctl_base::stored::all_done(refusals)?;
        Ok(Merges { checked, changed_directly: BTreeSet::new() })
    }

    pub fn is_empty(&self) -> bool {
        self.checked.is_empty()
    }

    /// Returns the merges that write or remove a file.
    pub fn changing(&self) -> impl Iterator<Item = &FileMerge> {
        let all = self.checked.iter();
        all.filter(|(_, found)| !found.written.is_empty() || !found.removed.is_empty())
            .map(|(merge, _)| merge)
    }

    /// Returns the running services that see the files which change, apart from those that are
    /// `deployed`.
    pub fn seen_by<'s>(
        &self,
        running: &'s BTreeMap<String, ServiceSpec>,
        deployed: &[&str],
    ) -> Vec<&'s str> {
        let is_changed = |name: &str| self.changing().any(|merge| merge.wanted.volume == name);
        let seeing = running.iter().filter(|(name, spec)| {
            let has_tasks = replicas(spec) != Some(0) && one_off::purpose(spec).is_none();
            let sees = mounts(spec.task.as_deref()).iter().any(|mount| is_changed(&mount.source));
            has_tasks && sees && !deployed.contains(&name.as_str())
        });
        seeing.map(|(name, _)| name.as_str()).collect()
    }

    /// Keeps only the merges of new volumes, and those that write or remove a file.
    pub fn only_needed(mut self) -> Merges {
        self.checked.retain(|(merge, found)| {
            merge.base == MergeBase::New || !found.written.is_empty() || !found.removed.is_empty()
        });
        self
    }

    /// Prints what would change.
    pub fn preview(&self, session: &mut Session) -> Result<(), Failure> {
        self.checked
            .iter()
            .try_for_each(|(merge, found)| print(session, found, true, |path| merge.shown(path)))
    }

    /// Stages the content if `may_stage`, and else changes the files. A volume without a list gets
    /// its first one. An interrupted merge is completed by the next one.
    pub async fn send(&mut self, session: &mut Session, may_stage: bool) -> Result<(), Failure> {
        for (merge, found) in &self.checked {
            let has_list = merge.base.list().is_some();
            let paths = BTreeSet::from_iter(found.written.iter().chain(&merge.forced));
            let mut paths = paths.into_iter().filter(|path| merge.has_content_of(path)).peekable();
            let staging =
                MergeFilesRequest { dry_run: true, is_staged: true, ..first_message(merge) };

            // The nodes keep all content but the last batch, whoever changes the files then.
            let mut batch = next_batch(merge, &mut paths)?;
            while paths.peek().is_some() {
                send(&session.connection, [vec![staging.clone()], batch].concat()).await?;
                batch = next_batch(merge, &mut paths)?;
            }
            let with_batch = |first| [vec![first], batch.clone()].concat();
            if may_stage && has_list {
                let staged = send(&session.connection, with_batch(staging)).await?;
                if staged.is_staged {
                    check_complete(merge, staged)?;
                    continue;
                }
            }

            self.changed_directly.insert(merge.wanted.volume.clone());
            let first = MergeFilesRequest { is_present: !has_list, ..first_message(merge) };
            let merged =
                check_complete(merge, send(&session.connection, with_batch(first)).await?)?;
            print(session, &merged, false, |path| merge.shown(path))?;
        }
        Ok(())
    }

    /// After a failed deployment, reports which volumes have their earlier files again. A volume
    /// that this process has changed itself is restored here, if all its services have their
    /// earlier specs.
    pub async fn undo(
        &self,
        connection: &Connection,
        stack: &str,
        file: &StackFile,
    ) -> Result<(), Failure> {
        if self.changing().next().is_none() {
            return Ok(());
        }
        let records = deployments::records(connection, stack).await?;
        if records.iter().any(Record::is_active) {
            return Ok(());
        }

        let has_written =
            records.first().is_some_and(|last| !last.deployment.file_reports.is_empty());
        let lists = stored_project::get(connection, stack, "")
            .await
            .map_err(Failure::call("read the project"))?
            .volume_files;
        let live = services(connection, stack).await?;

        let digest = |spec: &ServiceSpec| spec.container()?.labels.get(FILES_DIGEST).cloned();
        let is_applied = |spec: &ServiceSpec| {
            let mut specs = live.iter().filter_map(|service| service.spec.as_ref());
            specs.any(|stored| {
                spec_name(stored) == spec_name(spec) && digest(stored) == digest(spec)
            })
        };

        for earlier in self.changing().filter_map(|merge| merge.base.list()) {
            let volume = &earlier.volume;
            if !self.changed_directly.contains(volume) {
                let now = lists.iter().find(|list| list.volume == *volume);
                if has_written
                    && now.is_some_and(|now| changes(&now.files, &earlier.files, &[]).is_empty())
                {
                    eprintln!("Volume {} has its earlier files again", one_line(volume));
                }
                continue;
            }

            // The new files stay if any service that mounts the volume has got its new spec.
            let specs = file.services.iter().filter_map(|service| service.spec.as_ref());
            let mut users = specs.filter(|spec| {
                one_off::purpose(spec).is_none()
                    && mounts(spec.task.as_deref()).iter().any(|mount| mount.source == *volume)
            });
            if users.any(is_applied) {
                continue;
            }

            let first = MergeFilesRequest { wanted: Some(earlier.clone()), ..Default::default() };
            let merged = send(connection, vec![first]).await?;
            let text = if merged.conflicts.is_empty() && merged.unavailable.is_empty() {
                format!("Volume {volume} has its earlier files again")
            } else {
                format!(
                    "Warning: volume {volume} keeps the new files, because tasks have changed some"
                )
            };
            eprintln!("{}", one_line(&text));
        }
        Ok(())
    }
}

fn without_conflict(merge: &FileMerge, found: MergedFiles) -> Result<MergedFiles, Failure> {
    if found.conflicts.is_empty() {
        return Ok(found);
    }
    let [(paths, keep), (_, replace)] =
        ["keep", "replace"].map(|option| merge.describe(&found.conflicts, option));
    let conflicts = BTreeSet::from_iter(&found.conflicts);
    if conflicts.is_subset(&BTreeSet::from_iter(&merge.forced)) {
        return Err(Failure::Invalid(one_line(&format!(
            "{paths} cannot be replaced in the volume {}. If that is a database in use, first stop its service with 'skep stop'. If the volume has no ordinary file there, move that away with 'skep exec'",
            found.volume
        ))));
    }
    if merge.wanted.files.iter().all(|file| !conflicts.contains(&file.path)) {
        return Err(Failure::Invalid(one_line(&format!(
            "this checkout no longer has {paths}, which a container has changed in the volume {}: to keep that, add {keep}; to delete it, add {replace}",
            found.volume
        ))));
    }
    Err(Failure::Invalid(one_line(&format!(
        "both this checkout and the volume {} have changes in {paths}: to deploy the checkout's, add {replace}; to keep the volume's, add {keep}",
        found.volume
    ))))
}

/// Refuses if a merge with content has met an obstacle.
fn check_complete(merge: &FileMerge, merged: MergedFiles) -> Result<MergedFiles, Failure> {
    let mut merged = without_conflict(merge, merged)?;
    // The deployment names what a restore has changed, and only another checkout has.
    merged.unavailable.retain(|path| merge.has_content_of(path));
    if merged.unavailable.is_empty() {
        return Ok(merged);
    }
    let (paths, _) = merge.describe(&merged.unavailable, "");
    let text = format!("files have changed while they were read: {paths}; run the command again");
    Err(Failure::Invalid(one_line(&text)))
}

/// Checks the merge for a volume without a file list. Fails if files differ and the user has not
/// chosen a side, because nothing records which side changed them.
fn first_comparison(merge: &FileMerge, found: MergedFiles) -> Result<MergedFiles, Failure> {
    let unasked = found.written.iter().filter(|path| !merge.forced.contains(path));
    let mut different: Vec<String> = unasked.chain(&found.conflicts).cloned().collect();
    if different.is_empty() {
        return Ok(found);
    }
    different.sort();
    let [(paths, keep), (_, replace)] =
        ["keep", "replace"].map(|option| merge.describe(&different, option));
    let reason = if merge.is_written { ", which a container may have changed" } else { "" };
    Err(Failure::Invalid(one_line(&format!(
        "the volume {} does not have this checkout's {paths}: to deploy that, add {replace}; to keep the volume's{reason}, add {keep}",
        found.volume
    ))))
}

fn first_message(merge: &FileMerge) -> MergeFilesRequest {
    MergeFilesRequest {
        wanted: Some(merge.wanted.clone()),
        forced: merge.forced.clone(),
        ..Default::default()
    }
}

/// Returns the messages with the content of the next paths, as many as one request may have.
fn next_batch<'p>(
    merge: &FileMerge,
    paths: &mut Peekable<impl Iterator<Item = &'p String>>,
) -> Result<Vec<MergeFilesRequest>, Failure> {
    let (mut messages, mut bytes) = (Vec::new(), 0);
    while let Some(&path) = paths.peek() {
        let unreadable = |source| Failure::Input { what: merge.shown(path), source };
        let mut rest = Bytes::from(merge.read(path).map_err(unreadable)?);
        bytes += rest.len();
        if bytes > BATCH_BYTES && !messages.is_empty() {
            break;
        }

        paths.next();
        // An empty file needs a message too.
        for _ in 0..rest.len().div_ceil(PART_BYTES).max(1) {
            let data = rest.split_to(rest.len().min(PART_BYTES));
            messages.push(MergeFilesRequest { path: path.clone(), data, ..Default::default() });
        }
    }
    Ok(messages)
}

async fn dry_run(connection: &Connection, merge: &FileMerge) -> Result<MergedFiles, Failure> {
    send(connection, vec![MergeFilesRequest { dry_run: true, ..first_message(merge) }]).await
}

async fn send(
    connection: &Connection,
    mut messages: Vec<MergeFilesRequest>,
) -> Result<MergedFiles, Failure> {
    let wanted = messages.first().and_then(|first| first.wanted.as_ref());
    let doing = format!("update the files in volume {}", wanted.map_or("", |list| &list.volume));
    messages.push(MergeFilesRequest { is_end: true, ..Default::default() });
    let reply =
        connection.volumes().merge_files(slow_request(connection, stream::iter(messages))).await;
    Ok(reply.map_err(failed(doing))?.into_inner())
}

/// Shows which files a rollback would change. Changes them only if the leader may not do that.
pub async fn restore(
    session: &mut Session,
    stack: &str,
    plan: &DeploymentPlan,
    dry_run: bool,
) -> Result<(), Failure> {
    if !dry_run && manager_support(&session.connection).await? == ManagerSupport::All {
        return Ok(());
    }

    let connection = &session.connection;
    let request =
        RestoreFilesRequest { stack: stack.to_owned(), deployment: plan.rollback_to, dry_run };
    let restored = match connection.volumes().restore_files(slow_request(connection, request)).await
    {
        Ok(reply) => reply.into_inner(),
        Err(status) if status.code() == Code::Unimplemented => return Ok(()),
        Err(status) => return Err(Failure::call("restore the files of volumes")(status)),
    };

    let mut warnings = restored.warnings;
    for merged in &restored.volumes {
        print(session, merged, dry_run, str::to_owned)?;
        for (paths, why) in [
            (&merged.conflicts, "a task has changed it"),
            (&merged.unavailable, "its node no longer has the older content"),
        ] {
            if !paths.is_empty() {
                warnings.push(format!(
                    "volume {} keeps {}: {why}",
                    merged.volume,
                    listed(paths.clone(), ", ")
                ));
            }
        }
    }
    warnings.iter().for_each(|text| eprintln!("Warning: {}", one_line(text)));
    Ok(())
}

fn print(
    session: &mut Session,
    merged: &MergedFiles,
    is_dry_run: bool,
    shown: impl Fn(&str) -> String,
) -> Result<(), Failure> {
    let verbs = if is_dry_run { ["Would write", "Would remove"] } else { ["Wrote", "Removed"] };
    for (verb, paths) in verbs.into_iter().zip([&merged.written, &merged.removed]) {
        if !paths.is_empty() {
            session.output.line(one_line(&format!(
                "{verb} {} in volume {}",
                listed(paths.iter().map(|path| shown(path)).collect(), ", "),
                merged.volume
            )))?;
        }
    }
    Ok(())
}
