//! Stores and removes the record that `skep up` keeps of a project.

use prost::Message as _;
use skep_proto::skep::{ProjectFiles, ProjectRecord, project_input::Source};
use skep_records::{ReadResult as _, projects};
use skep_store::Tables;

use crate::{Refused, Write};

/// A resource must fit into one entry of the log, with room to spare.
const RECORD_BYTES_MAX: usize = 768 << 10;

/// `None` if the stack has this record already. `seen` is the one that the client has read.
pub(crate) fn write(
    tables: &Tables,
    stack: &str,
    record: ProjectRecord,
    seen: Option<&ProjectRecord>,
) -> Result<Option<Write>, Refused> {
    let record = ProjectRecord { stack: stack.to_owned(), ..record };
    if record.encoded_len() > RECORD_BYTES_MAX {
        return Err(Refused("the project has too many services and mounts; split it".into()));
    }
    let stored = projects::record(tables, stack)?;
    if stored.as_ref() == Some(&record) {
        return Ok(None);
    }
    if let Some((stored, seen)) = stored.as_ref().zip(seen)
        && !has_same_inputs(stored, seen)
        && !has_same_inputs(stored, &record)
    {
        return Err(Refused(format!(
            "somebody has deployed {stack} with other variables or files while this command ran; \
             run it again"
        )));
    }
    Ok(Some(Write::Resource(skep_records::repair(tables, &record)?)))
}

/// Gives the record the inputs of the deployment that a rollback returns to. The next deployment is
/// then compared with the values that run, and with those who have deployed them.
pub(crate) fn restore_inputs(
    tables: &Tables,
    stack: &str,
    target: Option<&ProjectFiles>,
) -> Result<Option<Write>, Refused> {
    let inputs = target.map(|files| files.inputs.clone()).filter(|inputs| !inputs.is_empty());
    // An unreadable record must not prevent a rollback.
    let stored = projects::record(tables, stack).unreadable_as_absent();
    let Some((stored, inputs)) = stored.zip(inputs) else { return Ok(None) };
    write(tables, stack, ProjectRecord { inputs, ..stored }, None)
}

/// Whether the client's check of the values in local files has the same result for both records.
fn has_same_inputs(one: &ProjectRecord, other: &ProjectRecord) -> bool {
    let values = |record: &ProjectRecord| {
        let local = record.inputs.iter().filter(|input| input.source() == Source::LocalFile);
        Vec::from_iter(local.map(|input| (input.owner.clone(), input.name.clone(), input.digest)))
    };
    values(one) == values(other)
}

/// Removes the record with the stack's history, unless the project has left data, or has subnets
/// that its next deployment needs.
pub(crate) fn removal(tables: &Tables, stack: &str) -> Result<Option<Write>, Refused> {
    let is_needed = |record: ProjectRecord| {
        !record.mounts.is_empty()
            || !record.external_volumes.is_empty()
            || record.adoption.is_some_and(|adoption| !adoption.subnets.is_empty())
    };
    if projects::record(tables, stack)?.is_some_and(is_needed) {
        return Ok(None);
    }
    Ok(skep_records::remove::<ProjectRecord>(tables, &[stack]).map(Write::Resource))
}

/// Takes the subnets of its adoption out of a project's record, so that no machine reserves them.
pub fn release_subnets(tables: &Tables, stack: &str) -> Result<Option<Write>, Refused> {
    let Some(mut record) = projects::record(tables, stack)? else { return Ok(None) };
    record.adoption.iter_mut().for_each(|adoption| adoption.subnets.clear());
    write(tables, stack, record, None)
}
