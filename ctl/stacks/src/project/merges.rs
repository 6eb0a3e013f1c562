//! Gives the volumes of a project the files that have changed in its checkout.
//!
//! 1. Ask for each volume what would change. A file that a task has changed too refuses them all.
//! 2. Send each list with the content of its changed files. That of a new volume is only stored.
//! 3. If the deployment fails, undo the merges that no service has got, as after a failed step.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures::stream;
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    session::Session,
};
use skep_deployer::{content::listed, history::Record};
use skep_folder_copy::merge::Kind;
use skep_objects::{
    labels::FILES_DIGEST,
    one_off,
    volumes::{mounts, spec_name},
};
use skep_proto::{
    skep::{MergeFilesRequest, MergedFiles, RestoreFilesRequest, StackFile},
    swarmkit::ServiceSpec,
};
use skep_resources::volume_files::changes;
use skep_stack::{FileMerge, MergeBase};
use tonic::Code;

use super::volumes::{failed, slow_request};
use crate::stack::{deployments, list::services};

const PART_BYTES: usize = 256 << 10;

/// The merges that change something, each with what its dry run has found.
pub struct Merges(Vec<(FileMerge, MergedFiles)>);

impl Merges {
    /// Refuses if a change of the checkout cannot reach its volume.
    pub async fn check(connection: &Connection, merges: Vec<FileMerge>) -> Result<Merges, Failure> {
        let (mut checked, mut refusals) = (Vec::new(), Vec::new());
        for mut merge in merges {
            let found = match &merge.base {
                MergeBase::Known(list) if *list == merge.wanted && merge.forced.is_empty() => {
                    continue;
                }
                MergeBase::New => Ok(MergedFiles::default()),
                MergeBase::Known(_) => dry_run(connection, &merge)
                    .await
                    .and_then(|found| without_conflict(&merge, found)),
                MergeBase::Unknown => match dry_run(connection, &merge).await {
                    Ok(found) => first_comparison(&mut merge, found),
                    // It may be on a node that can get no files, and has worked without them.
                    Err(failure) if merge.forced.is_empty() => {
                        eprintln!("Warning: changed files are not deployed: {failure}");
                        continue;
                    }
                    failed => failed,
                },
            };
            match found {
                Ok(found) => checked.push((merge, found)),
                Err(refusal) => refusals.push(refusal),
            }
        }
        skep_ctl_base::stored::all_done(refusals).map(|()| Merges(checked))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Prints what would change.
    pub fn preview(&self, session: &mut Session) -> Result<(), Failure> {
        self.0
            .iter()
            .try_for_each(|(merge, found)| print(session, found, true, |path| merge.shown(path)))
    }

    /// An interrupted merge is completed by the next one.
    pub async fn apply(&self, session: &mut Session) -> Result<(), Failure> {
        for (merge, _) in &self.0 {
            let is_present = !matches!(merge.base, MergeBase::Known(_));
            let mut messages = vec![MergeFilesRequest { is_present, ..first_message(merge) }];
            messages.extend(contents(merge)?);
            let merged = without_conflict(merge, send(&session.connection, messages).await?)?;
            if !merged.unavailable.is_empty() {
                let (paths, _) = merge.describe(&merged.unavailable, "");
                let text = format!(
                    "files have changed while they were read: {paths}; run the command again"
                );
                return Err(Failure::Invalid(one_line(&text)));
            }
            print(session, &merged, false, |path| merge.shown(path))?;
        }
        Ok(())
    }

    /// After a failure, gives a volume its earlier files if all its services have their earlier
    /// specs.
    pub async fn undo(
        &self,
        connection: &Connection,
        stack: &str,
        file: &StackFile,
    ) -> Result<(), Failure> {
        let changed = self
            .0
            .iter()
            .filter(|(_, found)| !found.written.is_empty() || !found.removed.is_empty());
        let changed = Vec::from_iter(changed.map(|(merge, _)| merge));
        if changed.is_empty()
            || deployments::records(connection, stack).await?.iter().any(Record::is_active)
        {
            return Ok(());
        }
        let live = services(connection, stack).await?;
        let digest = |spec: &ServiceSpec| spec.container()?.labels.get(FILES_DIGEST).cloned();
        let is_applied = |spec: &ServiceSpec| {
            let mut specs = live.iter().filter_map(|service| service.spec.as_ref());
            specs.any(|stored| {
                spec_name(stored) == spec_name(spec) && digest(stored) == digest(spec)
            })
        };
        for merge in changed {
            let MergeBase::Known(earlier) = &merge.base else { continue };
            let volume = &earlier.volume;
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
    Err(Failure::Invalid(one_line(&format!(
        "both this checkout and the volume {} have changes in {paths}: to deploy the checkout's, add {replace}; to keep the volume's, add {keep}",
        found.volume
    ))))
}

/// For a volume without a list, nothing says which side has changed a file, unless no service can
/// write to it. The volume keeps its files until the user chooses.
fn first_comparison(merge: &mut FileMerge, mut found: MergedFiles) -> Result<MergedFiles, Failure> {
    let mut different = std::mem::take(&mut found.conflicts);
    different.extend(found.written.extract_if(.., |path| !merge.forced.contains(path)));
    if different.is_empty() {
        return Ok(found);
    }
    different.sort();
    let [(paths, keep), (_, replace)] =
        ["keep", "replace"].map(|option| merge.describe(&different, option));
    let text = format!(
        "the volume {} does not have this checkout's {paths}: to deploy that, add {replace}",
        found.volume
    );
    if !merge.is_written {
        return Err(Failure::Invalid(one_line(&format!(
            "{text}; to keep the volume's, add {keep}"
        ))));
    }
    eprintln!("Warning: {}", one_line(&text));
    let different = BTreeSet::from_iter(different);
    for file in merge.wanted.files.iter_mut().filter(|file| different.contains(&file.path)) {
        file.declined_digest = file.digest.clone();
    }
    Ok(found)
}

fn first_message(merge: &FileMerge) -> MergeFilesRequest {
    MergeFilesRequest {
        wanted: Some(merge.wanted.clone()),
        forced: merge.forced.clone(),
        ..Default::default()
    }
}

/// The messages with the content of the changed files.
fn contents(merge: &FileMerge) -> Result<Vec<MergeFilesRequest>, Failure> {
    let base = match &merge.base {
        MergeBase::Known(list) => list,
        MergeBase::New | MergeBase::Unknown => &merge.wanted,
    };
    let mut messages = Vec::new();
    for change in changes(&base.files, &merge.wanted.files, &merge.forced) {
        if !matches!(change.kind(), Kind::File | Kind::Link) {
            continue;
        }
        let unreadable = |source| Failure::Input { what: merge.shown(&change.path), source };
        let mut rest = Bytes::from(merge.read(&change.path).map_err(unreadable)?);
        // An empty file needs a message too.
        for _ in 0..rest.len().div_ceil(PART_BYTES).max(1) {
            let data = rest.split_to(rest.len().min(PART_BYTES));
            messages.push(MergeFilesRequest {
                path: change.path.clone(),
                data,
                ..Default::default()
            });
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

/// Gives the volumes of a stack the files of the deployment that a rollback returns to.
pub async fn restore(
    session: &mut Session,
    stack: &str,
    deployment: u64,
    dry_run: bool,
) -> Result<(), Failure> {
    let connection = &session.connection;
    let request = RestoreFilesRequest { stack: stack.to_owned(), deployment, dry_run };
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
