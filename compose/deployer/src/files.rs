//! The Compose files of deployments. They are stored beside a deployment, and are no part of its
//! content, so they decide nothing.

use std::collections::BTreeSet;

use prost::Message as _;
use skep_proto::{
    prost_types::Timestamp,
    skep::{
        Deployment, DeploymentFiles, DeploymentState, GetDeploymentFilesResponse, ProjectFiles,
    },
};
use skep_records::{ReadError, Typed as _};
use skep_store::Tables;

use crate::{
    Refused, Write,
    history::{History, Record},
    plan::queue::FOUND_ORIGIN,
    revision::Revisions,
};

/// Each manager has the files of ten deployments of each stack in its memory.
pub const FILES_BYTES_MAX: usize = 256 << 10;

/// Drops optional parts until the files fit the size limit. If they still do not fit, returns only
/// a marker that says so.
pub fn within_limit(mut files: ProjectFiles) -> ProjectFiles {
    let is_too_large = |files: &ProjectFiles| files.encoded_len() > FILES_BYTES_MAX;
    if is_too_large(&files) {
        files.volume_files.clear();
    }
    if is_too_large(&files) {
        files.inputs.clear();
    }
    if is_too_large(&files) {
        files.hidden = None;
    }
    if is_too_large(&files) {
        return ProjectFiles { is_too_large: true, ..ProjectFiles::default() };
    }
    files
}

/// Returns why the files were not kept, or `None` if they were.
pub fn omission(files: &ProjectFiles) -> Option<String> {
    files.is_too_large.then(|| format!("they have more than {} KiB", FILES_BYTES_MAX >> 10))
}

/// Returns the Compose files of the deployment with this number. 0 selects the newest deployment.
pub fn get(
    tables: &Tables,
    stack: &str,
    number: u64,
) -> Result<GetDeploymentFilesResponse, Refused> {
    let history = History::read(tables, stack)?;
    let record = history.find(stack, number)?;
    let number = record.deployment.number;
    let not_kept = |why: &str| {
        Refused(format!("the files of deployment {number} of stack {stack} were not kept: {why}"))
    };
    let files = stored(tables, &record.deployment)?.ok_or_else(|| {
        not_kept("it was made with another tool, or with a command or leader before Skep 0.5.0")
    })?;
    if let Some(why) = omission(&files) {
        return Err(not_kept(&why));
    }
    let has_changed_since = record.deployment.state() == DeploymentState::Complete
        && !Revisions::new(tables, stack, &history).are_those_of(record);
    Ok(GetDeploymentFilesResponse { number, files: Some(files), has_changed_since })
}

/// Returns the numbers of the deployments whose files may describe what runs: the last that has
/// worked, and all since. Records of changes by hand have no files, and are left out.
pub fn in_effect(newest_first: &[Record]) -> Vec<u64> {
    let all = newest_first.iter().map(|record| &record.deployment);
    let of_files = Vec::from_iter(all.filter(|deployment| deployment.origin != FOUND_ORIGIN));
    let count = of_files.iter().position(|it| it.has_worked).map_or(of_files.len(), |at| at + 1);
    of_files[..count].iter().map(|deployment| deployment.number).collect()
}

/// Reads the files stored for this deployment. Ignores those of another deployment that had the
/// same number.
pub(crate) fn stored(
    tables: &Tables,
    deployment: &Deployment,
) -> Result<Option<ProjectFiles>, ReadError> {
    let record = skep_records::get::<DeploymentFiles>(tables, &deployment.key())?;
    let current = record.filter(|record| record.submitted_at == deployment.submitted_at);
    Ok(current.and_then(|record| record.files))
}

/// Gives a deployment these files, or none. The deployment continues if that is refused.
pub(crate) fn write(
    tables: &Tables,
    deployment: &Deployment,
    files: Option<ProjectFiles>,
) -> Option<Write> {
    let Some(files) = files else { return removal(tables, deployment) };
    let record = DeploymentFiles {
        stack: deployment.stack.clone(),
        number: deployment.number,
        submitted_at: deployment.submitted_at,
        files: Some(within_limit(files)),
    };
    Some(Write::Resource(skep_records::repair(tables, &record).ok()?).optional())
}

pub(crate) fn removal(tables: &Tables, deployment: &Deployment) -> Option<Write> {
    skep_records::remove::<DeploymentFiles>(tables, &deployment.key()).map(Write::Resource)
}

/// Removes the files whose deployments an older leader has removed or replaced. `all` are the
/// deployments of all stacks.
pub(crate) fn remove_unused(tables: &Tables, all: &[Deployment]) -> Vec<Write> {
    let identity = |stack: &str, number, at: Option<Timestamp>| {
        (stack.to_owned(), number, at.map(|at| (at.seconds, at.nanos)))
    };
    let used: BTreeSet<_> =
        all.iter().map(|it| identity(&it.stack, it.number, it.submitted_at)).collect();
    let records = skep_records::list_readable::<DeploymentFiles>(tables, &[]);
    records
        .filter(|it| !used.contains(&identity(&it.stack, it.number, it.submitted_at)))
        .filter_map(|it| skep_records::remove::<DeploymentFiles>(tables, &it.key()))
        .map(Write::Resource)
        .collect()
}
