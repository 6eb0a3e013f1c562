//! Serves the stored state that `skep up` reads before it translates a project, and the variables
//! of `skep env`.

use prost::Message as _;
use skep_objects::node::{engine_version, has_no_engine, machines};
use skep_placement::pins;
use skep_proto::{
    pairing::{self, DAEMON_LABEL},
    skep::{
        GetProjectRequest, GetProjectResponse, ProjectRecord, SetVariablesRequest,
        SetVariablesResponse, StackVariables,
    },
};
use skep_records::{ReadError, RecordError, projects, volume_files};
use skep_store::{Tables, Tx};

/// The maximum size of a stack's variables. Each manager keeps those of all stacks in memory.
const VARIABLES_BYTES_MAX: usize = 256 << 10;
/// The longest name of a stack. It equals the limit that deployments enforce.
const STACK_NAME_MAX: usize = 63;

/// Why variables were not stored.
#[derive(Debug, thiserror::Error)]
pub(crate) enum VariablesError {
    #[error("the name of a stack must have 1 to {STACK_NAME_MAX} characters")]
    StackName,
    #[error("the variables of a stack may have {} KiB; use secrets for files", VARIABLES_BYTES_MAX >> 10)]
    TooLarge,
    #[error(transparent)]
    Record(#[from] RecordError),
}

/// Returns the state that the swarm has stored for a project.
pub fn get(
    tables: &Tables,
    GetProjectRequest { stack, folder_id }: &GetProjectRequest,
) -> Result<GetProjectResponse, ReadError> {
    let record = projects::record(tables, stack)?;
    let of_folder = || {
        let mut all = skep_records::list_readable::<ProjectRecord>(tables, &[]);
        all.find(|other| other.folder_id == *folder_id && !other.mounts.is_empty())
    };
    let is_unknown = record.is_none() && !folder_id.is_empty();
    let workers = || machines(tables).filter(|node| !has_no_engine(node.description.as_ref()));
    let versions = workers().filter_map(|node| Some(engine_version(node)?.0));
    let mut volume_files = volume_files::of_stack(tables, stack)?;
    for list in &mut volume_files {
        list.is_replaced = pins::replaced_at(tables, &list.volume)? != list.replaced_at;
    }
    let has_only_skep = skep_objects::node::stock_manager(tables).is_none();
    Ok(GetProjectResponse {
        stack_of_folder: is_unknown.then(of_folder).flatten().unwrap_or_default().stack,
        record,
        variables: skep_records::get(tables, &[stack])?,
        volume_files,
        changes_files: has_only_skep,
        has_holders: has_only_skep,
        newest_engine: versions.max().unwrap_or(0),
        ipvs: Some(skep_objects::node::ipvs::support(tables)),
        project_network: skep_records::proxy_networks::of_stack(tables, stack),
        has_plain_workers: workers().any(|node| pairing::label(node, DAEMON_LABEL).is_none()),
    })
}

pub(crate) fn set_variables(
    tx: &mut Tx,
    request: &SetVariablesRequest,
) -> Result<SetVariablesResponse, VariablesError> {
    let stack = &request.stack;
    if stack.is_empty() || stack.len() > STACK_NAME_MAX {
        return Err(VariablesError::StackName);
    }
    // Removing nothing is how an operator drops a damaged record.
    if request.values.is_empty() && request.removed.is_empty() {
        skep_records::delete_damaged::<StackVariables>(tx, &[stack]).map_err(RecordError::from)?;
    }
    let stored = skep_records::get::<StackVariables>(tx, &[stack]).map_err(RecordError::from)?;
    let mut values = stored.unwrap_or_default().values;
    let mut unchanged = Vec::new();
    for (name, value) in &request.values {
        if request.only_if_new.contains(name) && values.get(name).is_some_and(|old| old != value) {
            unchanged.push(name.clone());
        } else {
            values.insert(name.clone(), value.clone());
        }
    }
    values.retain(|name, _| !request.removed.contains(name));
    let variables = StackVariables { stack: stack.clone(), values };
    if variables.encoded_len() > VARIABLES_BYTES_MAX {
        return Err(VariablesError::TooLarge);
    } else if variables.values.is_empty() {
        skep_records::delete::<StackVariables>(tx, &[stack])?;
    } else {
        skep_records::save(tx, &variables)?;
    }
    Ok(SetVariablesResponse { unchanged })
}
