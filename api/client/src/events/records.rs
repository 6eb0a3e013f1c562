//! Events of Skep's own objects: the revisions of services, the runs of scheduled jobs, and the
//! decisions of the autoscaler. Their ID is that of the service.

use std::collections::BTreeMap;

use skep_proto::{
    skep::{Autoscaling, JobRun, JobSchedule, ServiceRevision, VolumeOperation, VolumePin},
    swarmkit::{
        Object, Resource, SelectBy, WatchActionKind, object::Object as Of, select_by::By,
        watch_message::Event,
    },
};
use skep_records::{decode, name};

use super::{ObjectEvent, volumes};

pub const REVISION: &str = "revision";
pub const RUN: &str = "run";
pub const AUTOSCALE: &str = "autoscale";

/// Returns the filter for the resources that have events of this kind; `None` for SwarmKit's kinds.
pub fn filter(kind: &str) -> Option<SelectBy> {
    let prefix = match kind {
        REVISION => name::<ServiceRevision>(&[""; 0]),
        RUN => name::<JobSchedule>(&[""; 0]),
        AUTOSCALE => name::<Autoscaling>(&[""; 0]),
        volumes::PIN => name::<VolumePin>(&[""; 0]),
        volumes::OPERATION => name::<VolumeOperation>(&[""; 0]),
        _ => return None,
    };
    Some(SelectBy { by: Some(By::NamePrefix(prefix)) })
}

/// Converts a change of one of Skep's records to its events.
pub fn events(event: &Event) -> Vec<ObjectEvent> {
    if let Some(event) = volumes::event(event) {
        return vec![event];
    }

    let is_removal = event.action() == WatchActionKind::WatchActionRemove;
    let Some(new) = resource(event.object.as_ref()).filter(|_| !is_removal) else {
        return Vec::new();
    };
    let at = new.meta.and_then(|meta| meta.updated_at);

    if let Ok(replaced) = decode::<ServiceRevision>(new) {
        let attributes =
            [("number".to_owned(), replaced.number.saturating_add(1).to_string())].into();
        return vec![ObjectEvent {
            kind: REVISION,
            action: "create",
            id: replaced.service_id,
            attributes,
            at,
        }];
    }

    if let Ok(record) = decode::<Autoscaling>(new) {
        let old = resource(event.old_object.as_ref()).and_then(|old| decode(old).ok());
        let (action, attributes) = autoscale_change(&old.unwrap_or_default(), &record);
        return vec![ObjectEvent {
            kind: AUTOSCALE,
            action,
            id: record.service_id,
            attributes,
            at,
        }];
    }

    let Ok(JobSchedule { service_id, runs, .. }) = decode(new) else { return Vec::new() };
    let old = resource(event.old_object.as_ref())
        .and_then(|old| decode::<JobSchedule>(old).ok())
        .unwrap_or_default();
    let event = |run: &JobRun| {
        let action = if run.finished_at.is_some() { "update" } else { "create" };
        ObjectEvent { kind: RUN, action, id: service_id.clone(), attributes: attributes(run), at }
    };
    runs.iter().filter(|run| !old.runs.contains(run)).map(event).collect()
}

fn autoscale_change(
    old: &Autoscaling,
    new: &Autoscaling,
) -> (&'static str, BTreeMap<String, String>) {
    match new.decisions.last().filter(|last| old.decisions.last() != Some(last)) {
        Some(decision) => {
            let values = [
                ("replicas.old", decision.from.to_string()),
                ("replicas.new", decision.to.to_string()),
                ("reason", decision.reason.clone()),
            ];
            ("scale", values.map(|(name, value)| (name.to_owned(), value)).into())
        }
        None if new.hold.is_empty() => ("resume", BTreeMap::new()),
        None => ("hold", [("reason".to_owned(), new.hold.clone())].into()),
    }
}

pub fn resource(object: Option<&Object>) -> Option<&Resource> {
    match object?.object.as_ref()? {
        Of::Resource(resource) => Some(resource),
        _ => None,
    }
}

fn attributes(run: &JobRun) -> BTreeMap<String, String> {
    let values = [
        ("number", (run.number > 0).then(|| run.number.to_string())),
        ("state", Some(run.state().word().to_owned())),
        ("due", run.last_due_at.or(run.due_at).map(|due| due.to_string())),
        ("exitcode", run.exit_code.map(|code| code.to_string())),
    ];
    values.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
}
