//! The decisions of this crate on a real store.

mod combinations;
mod questions;
mod unreadable;

use skep_objects::{host_paths, labels};
use skep_proto::{
    ids::NodeId,
    skep::{PinnedData, StickySlot, VolumeCopy, VolumeLock, VolumePin, pinned_data::State},
    swarmkit::{mount::Type, service_spec::Mode, task_spec::Runtime, *},
};
use skep_resources::{
    RecordError,
    testing::{Flaw, store_unreadable},
};
use skep_store::{Store, Tx, solo::lead_alone};

use crate::*;

/// The nodes `a`, `b` and `c`, and a pending task of the service `shop_db`. The service `shop_app`
/// is a sticky member of a data group, and mounts the volume `files`.
struct Case {
    store: Store,
    service: Service,
    task: Task,
}

impl Case {
    /// `traits` describes the service, as in [`service`], and `records` the store, as in [`add`].
    async fn new(traits: &str, records: &str) -> Case {
        let store = Store::system();
        let _leader = lead_alone(&store);
        let db = service("db", traits);
        let spec = db.spec.clone().unwrap();
        let mut task = Task {
            id: "task".into(),
            service_id: db.id.clone(),
            service_annotations: spec.annotations.clone(),
            spec: spec.task.clone(),
            slot: 1,
            status: Some(TaskStatus { state: TaskState::Pending.into(), ..Default::default() }),
            ..Default::default()
        };
        let filled = store.update(|tx| {
            for id in ["a", "b", "c"] {
                let description = NodeDescription { hostname: id.into(), ..Default::default() };
                tx.create(Node {
                    id: id.into(),
                    description: Some(description),
                    ..Default::default()
                })?;
            }
            tx.create(db.clone())?;
            tx.create(service("app", "sticky group files"))?;
            records.split_whitespace().try_for_each(|record| add(tx, &spec, &mut task, record))
        });
        filled.await.unwrap();
        Case { store, service: db, task }
    }

    fn admit(&self, on: &str, seconds: i64) -> Result<Admission, DataWait> {
        admit(&self.store.view(), &self.service, &self.task, node(on), at(seconds))
    }
}

fn node(id: &str) -> NodeId {
    id.parse().unwrap()
}

fn at(seconds: i64) -> skep_proto::prost_types::Timestamp {
    skep_proto::prost_types::Timestamp { seconds, nanos: 0 }
}

/// A trait is `sticky`, `group`, `path` for a bind mount, or the name of a volume.
fn service(name: &str, traits: &str) -> Service {
    let mut labels = vec![(labels::STACK, "shop"), (labels::COMPOSE, "true")];
    let mut mounts = Vec::new();
    let mount = |kind: Type, source: &str| Mount {
        r#type: kind.into(),
        source: source.into(),
        target: "/data".into(),
        ..Default::default()
    };
    for word in traits.split_whitespace() {
        match word {
            "sticky" => labels.push((labels::STICKY, "true")),
            "group" => labels.push((labels::DATA_GROUP, "main")),
            "path" => mounts.push(mount(Type::Bind, "/srv/db")),
            volume => mounts.push(mount(Type::Volume, volume)),
        }
    }
    let labels = labels.into_iter().map(|(key, value)| (key.into(), value.into())).collect();
    let runtime = Some(Runtime::Container(ContainerSpec { mounts, ..Default::default() }));
    let spec = ServiceSpec {
        annotations: Some(Annotations {
            name: format!("shop_{name}"),
            labels,
            ..Default::default()
        }),
        task: Some(TaskSpec { runtime, ..Default::default() }.into()),
        mode: Some(Mode::Replicated(ReplicatedService { replicas: 1 })),
        ..Default::default()
    };
    Service { id: name.into(), spec: Some(spec), ..Default::default() }
}

/// Adds a record that is written as `KIND@NODE` for the volume `data`, or `KIND:VOLUME@NODE`.
fn add(tx: &mut Tx, spec: &ServiceSpec, task: &mut Task, text: &str) -> Result<(), RecordError> {
    let (kind, node_id) = text.split_once('@').unwrap_or((text, ""));
    let (kind, name) = kind.split_once(':').unwrap_or((kind, "data"));
    let pin = pins::new(tx, name, node_id);
    let data =
        |state: State| Some(PinnedData { id: "x".into(), generation: 1, state: state.into() });
    match kind {
        "label" => skep_proto::sticky::pin(task, Some(node(node_id))),
        "slot" => {
            sticky_slots::set(tx, "shop_db", 1, Some(node(node_id)))?;
            sticky_slots::add_paths(tx, "shop_db", 1, host_paths::of_spec(spec))?;
        }
        "released" => sticky_slots::set(tx, "shop_db", 1, None)?,
        "pin" => pins::add(tx, &pin)?,
        "replica-pin" => {
            pins::add(tx, &VolumePin { service_name: "shop_db".into(), slot: 2, ..pin })?
        }
        "marked-pin" => pins::add(tx, &VolumePin { data: data(State::Matching), ..pin })?,
        "empty-pin" => pins::add(tx, &VolumePin { data: data(State::Missing), ..pin })?,
        "locked-pin" => pins::add(tx, &VolumePin { lock: Some(VolumeLock::default()), ..pin })?,
        "copy" => copies::record(tx, name, node_id)?,
        "old-copy" => copies::record_old(tx, name, node_id)?,
        "damaged-pin" => store_unreadable(tx, &pin, Flaw::Damaged)?,
        "damaged-copy" => {
            let copy = VolumeCopy { name: name.into(), node_id: node_id.into(), is_old: false };
            store_unreadable(tx, &copy, Flaw::Damaged)?;
        }
        "damaged-slot" => {
            let slot = StickySlot { service_name: "shop_db".into(), slot: 1, ..Default::default() };
            store_unreadable(tx, &slot, Flaw::Damaged)?;
        }
        _ => panic!("unknown record {text}"),
    }
    Ok(())
}
