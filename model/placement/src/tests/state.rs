//! The words that describe a service, and what the store has.

use skep_objects::{
    labels,
    service::is_job,
    volumes::{STOP_LABEL, host_paths},
};
use skep_proto::{
    pairing::{DAEMON_LABEL, labels_mut},
    skep::{
        BlockedSpec, BlockedSpecs, MachineStop, PinnedData, StickySlot, VolumeCopy, VolumeLock,
        VolumeOperation, VolumePin,
        pinned_data::State,
        volume_operation::{Kind, Phase},
    },
    swarmkit::{mount::Type, service_spec::Mode, task_spec::Runtime},
};
use skep_records::{
    blocked, save,
    testing::{Flaw, store_unreadable},
};

use super::*;

/// The name that backups have for the bind mount.
pub const SAVED_PATH: &str = "shop_db:/srv/db";

/// The trait `path` is a bind mount. A word that is not listed here is the name of a volume.
pub fn service(name: &str, traits: &str) -> Service {
    let mut labels = vec![(labels::STACK, "shop"), (labels::COMPOSE, "true")];
    let mut mounts: Vec<Mount> = Vec::new();
    let mut task = TaskSpec::default();
    let mut mode = Mode::Replicated(ReplicatedService { replicas: 1 });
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
            "socket" => mounts.push(mount(Type::Bind, "/srv/db/db.sock")),
            "other-path" => mounts.push(mount(Type::Bind, "/srv/other")),
            "read-only" => mounts.last_mut().unwrap().readonly = true,
            "not-sticky" => labels.push((labels::STICKY, "false")),
            "no-compose" => labels.push((labels::COMPOSE, "false")),
            "backup" => labels.push((labels::BACKUP, "true")),
            "stops-users" => labels.push((labels::STOP_VOLUME_USERS, "1m")),
            "manual" => labels.push((labels::CRON_SUSPEND, "true")),
            "not-b" => task.placement.get_or_insert_default().constraints.push("node.id!=b".into()),
            "200-replicas" => mode = Mode::Replicated(ReplicatedService { replicas: 200 }),
            "global" => mode = Mode::Global(GlobalService {}),
            "job" => {
                mode = Mode::ReplicatedJob(ReplicatedJob::default());
                let never = restart_policy::RestartCondition::None;
                task.restart.get_or_insert_default().set_condition(never);
            }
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
        task: Some(TaskSpec { runtime, ..task }.into()),
        mode: Some(mode),
        ..Default::default()
    };
    Service { id: name.into(), spec: Some(spec), ..Default::default() }
}

pub fn pending_task(service: &Service) -> Task {
    let spec = service.spec.clone().unwrap();
    Task {
        id: "task".into(),
        service_id: service.id.clone(),
        service_annotations: spec.annotations,
        spec: spec.task,
        slot: (!is_job(service)).into(),
        job_iteration: is_job(service).then(Version::default),
        status: Some(TaskStatus { state: TaskState::Pending.into(), ..Default::default() }),
        ..Default::default()
    }
}

/// Adds a record that is written as `KIND@NODE` for the volume `data`, or `KIND:VOLUME@NODE`.
/// `app:TRAIT,TRAIT` replaces the traits of `shop_app`.
pub fn add(
    tx: &mut Tx,
    spec: &ServiceSpec,
    task: &mut Task,
    text: &str,
) -> Result<(), RecordError> {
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
        "freed" => sticky_slots::set(tx, "shop_db", 1, None)?,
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
        "assigned" => task.node_id = node_id.into(),
        "second" => task.slot = 2,
        "unchecked" => Question::Paths.answer(task, node(node_id), false, at(0)),
        "slot2" => sticky_slots::set(tx, "shop_db", 2, Some(node(node_id)))?,
        "slots" => {
            for slot in 1..=name.parse().unwrap() {
                sticky_slots::set(tx, "shop_db", slot, Some(node(node_id)))?;
            }
        }
        "gone-slot2" => sticky_slots::set(tx, "shop_gone", 2, Some(node(node_id)))?,
        "app-slot" => sticky_slots::set(tx, "shop_app", 1, Some(node(node_id)))?,
        "gone-slot" => sticky_slots::set(tx, "shop_gone", 1, Some(node(node_id)))?,
        "db-pin" | "app-pin" | "gone-pin" => {
            let service_name = format!("shop_{}", kind.trim_end_matches("-pin"));
            pins::add(tx, &VolumePin { service_name, slot: 1, ..pin })?;
        }
        "raised-pin" => pins::add(tx, &VolumePin { data: data(State::Raised), ..pin })?,
        "own-lock" => {
            let lock = Some(VolumeLock { job_id: "db".into(), ..Default::default() });
            let pin = pins::get(tx, name, node_id)?.unwrap_or(pin);
            pins::update(tx, &VolumePin { lock, ..pin })?;
        }
        "restored-swarm" => {
            let mut cluster = Cluster { id: "cluster".into(), ..Default::default() };
            let annotations =
                cluster.spec.get_or_insert_default().annotations.get_or_insert_default();
            annotations.labels.insert(pinned_data::RESTORED_LABEL.into(), "true".into());
            tx.create(cluster)?;
        }
        "new-pin" => pins::add(tx, &VolumePin { data: data(State::AcceptedEmpty), ..pin })?,
        "app" => {
            let spec = service("app", &name.replace(',', " ")).spec;
            tx.modify::<Service>(&"app".parse().unwrap(), |app| app.spec = spec)?;
        }
        "blocked" => {
            let (service_name, digest) = ("shop_db".into(), blocked::digest(task).into());
            let specs = vec![BlockedSpec { service_name, digest, exceptions: Vec::new() }];
            save(tx, &BlockedSpecs { stack: "shop".into(), specs })?;
        }
        "rebooting" => save(tx, &MachineStop { node_id: node_id.into(), ..Default::default() })?,
        "import" | "snapshot" => save(tx, &operation(kind, name, node_id))?,
        "task" => drop(tx.create(stored_task(tx, name, node_id))?),
        _ => drop(tx.modify::<Node>(&node(node_id), |node| change_node(node, kind))?),
    }
    Ok(())
}

fn change_node(node: &mut Node, word: &str) {
    match word {
        "down" => node.status.get_or_insert_default().set_state(node_status::State::Down),
        "drained" => {
            node.spec.get_or_insert_default().set_availability(node_spec::Availability::Drain)
        }
        "skepd" => drop(labels_mut(node).insert(DAEMON_LABEL.into(), "daemon".into())),
        "simulated" => {
            let engine = node.description.get_or_insert_default().engine.get_or_insert_default();
            engine.engine_version = "skep-0.6.0".into();
        }
        _ => panic!("unknown record {word}"),
    }
}

/// `KIND:PHASE@NODE` is an operation on `data` and the bind mount. In the phase `in-use`, it
/// prepares while a task runs.
fn operation(kind: &str, phase: &str, node_id: &str) -> VolumeOperation {
    let mut operation = VolumeOperation {
        volumes: vec!["data".into(), SAVED_PATH.into()],
        node_id: node_id.into(),
        ..Default::default()
    };
    operation.set_kind(if kind == "import" { Kind::Import } else { Kind::Snapshot });
    if phase == "in-use" {
        operation.service_names.push("shop_db".into());
    } else {
        operation
            .set_phase(Phase::from_str_name(&format!("PHASE_{}", phase.to_uppercase())).unwrap());
    }
    operation
}

/// `task@NODE` is a running task of `shop_db`, and `task:TRAIT,TRAIT@NODE` differs from that. The
/// tasks have the IDs `t0`, `t1` and so on, from the oldest.
fn stored_task(tx: &Tx, traits: &str, node_id: &str) -> Task {
    let mut task = pending_task(tx.get_text::<Service>("db").unwrap());
    let mut status = TaskStatus { state: TaskState::Running.into(), ..Default::default() };
    let number = tx.count::<Task>() as i64;
    (task.id, task.node_id) = (format!("t{number}"), node_id.into());
    task.meta.get_or_insert_default().created_at = Some(at(number));

    for word in traits.split(',') {
        match word {
            "data" => {}
            "second" => task.slot = 2,
            "job" => task.job_iteration = Some(Version::default()),
            "no-mounts" => task.spec = pending_task(&service("db", "")).spec,
            "no-group" => {
                task.service_annotations = pending_task(&service("db", "")).service_annotations
            }
            "foreign" => {
                let other = pending_task(&service("other", ""));
                task.service_id = other.service_id;
                task.service_annotations = other.service_annotations;
            }
            "replaced" => task.set_desired_state(TaskState::Shutdown),
            "must-stop" => {
                let labels = &mut task.annotations.get_or_insert_default().labels;
                labels.insert(STOP_LABEL.into(), "a move".into());
            }
            "unchecked" => Question::Paths.set(&mut task, Some("unchecked".into())),
            "lacks-path" => status.err = "bind source path does not exist: /srv/db".into(),
            "asked" => {
                Question::Paths.ask(&mut task, node(node_id), at(0));
                status.err = DataWait::CheckingPaths.to_string();
            }
            "answered" => Question::Paths.answer(&mut task, node(node_id), true, at(0)),
            "no-room" => status.err = "no suitable node".into(),
            "held" => status.err = DataWait::CheckingVolumes.to_string(),
            "split" => status.err = "waiting for its data group: an earlier cause".into(),
            "pending" => {
                status.set_state(TaskState::Pending);
                task.node_id.clear();
                skep_proto::sticky::pin(&mut task, node_id.parse().ok());
            }
            state => status.set_state(TaskState::from_str_name(&state.to_uppercase()).unwrap()),
        }
    }
    Task { status: Some(status), ..task }
}
