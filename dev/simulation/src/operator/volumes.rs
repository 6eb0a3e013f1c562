//! Services that share one pinned volume, and the operations on it.

use std::time::Duration;

use rand::{RngExt as _, rngs::StdRng, seq::IteratorRandom as _};
use skep_objects::{labels, names::hostname, node::has_no_engine};
use skep_placement::{pinned_data::is_wrong, pins};
use skep_proto::{
    skep::{
        AcceptVolumeRequest, DataMark, DeploymentRequest, MoveVolumesRequest, PinVolumeRequest,
        StackFile, StackService, VolumePin, deployment_request::Source, pinned_data::State,
    },
    swarmkit::{
        Mount, Node, Service, ServiceSpec, Task, mount::Type, restart_policy::RestartCondition,
    },
};
use skep_records::volumes::active_operation;
use skep_store::{By, Tables};

use super::{
    calls::{Call, Request},
    specs,
};
use crate::{
    plan::pick,
    timeline,
    world::{
        Program, World,
        volumes::{Disk, VOLUME},
    },
};

/// Creates the sticky database, which pins the volume.
pub fn setup(tables: &Tables, rng: &mut StdRng) -> Option<Call> {
    (!pins::is_pinned(tables, VOLUME)).then(|| create_database(rng))
}

pub fn random_call(number: u32, tables: &Tables, rng: &mut StdRng) -> Option<Call> {
    let lacks = |name: &str| tables.find_one::<Service>(By::Name(name.into())).is_none();
    let targets = tables.all::<Node>().filter(|node| {
        !has_no_engine(node.description.as_ref()) && !pins::is_pinned_on(tables, VOLUME, &node.id)
    });

    Some(match rng.random_range(0..16) {
        0 => Call::new("cancel the operation", Request::CancelVolumeOperations),
        1 => Call::new("export with a stop", Request::SnapshotVolume),
        2 if lacks("db") => create(user(&format!("db-{number}"), 1, true, rng)),
        3 | 4 if lacks("app") => create(user("app", 2, false, rng)),
        5 | 6 if lacks("backup") => create(backup(rng)),
        7 | 8 => deploy_database(number, rng),
        9 => {
            let target = targets.choose(rng)?;
            let request = PinVolumeRequest {
                name: VOLUME.into(),
                node_id: target.id.clone(),
                force: true,
                ..Default::default()
            };
            Call::new(format!("pin by force: {}", hostname(target)), Request::PinVolume(request))
        }
        _ => {
            let target = targets.choose(rng)?;
            let request = MoveVolumesRequest {
                names: vec![VOLUME.into()],
                to_node_id: target.id.clone(),
                replace: true,
                ..Default::default()
            };
            Call::new(
                format!("move the volume: {}", hostname(target)),
                Request::MoveVolumes(request),
            )
        }
    })
}

/// A stack whose database often has another name than before.
fn deploy_database(number: u32, rng: &mut StdRng) -> Call {
    let name = format!("{}_{}", specs::STACK, pick(rng, &["db", "postgres"]));
    let mut spec = with_volume(user(&name, 1, true, rng));
    specs::set_label(&mut spec, labels::STACK, specs::STACK);
    specs::set_image(&mut spec, number, pick(rng, &specs::WORKING_SCRIPTS));
    let services = vec![StackService { spec: Some(spec), ..Default::default() }];
    let request = DeploymentRequest {
        stack: specs::STACK.to_owned(),
        source: Some(Source::File(StackFile { services, ..Default::default() })),
        prune: rng.random(),
        progress_deadline: Duration::from_secs(60).try_into().ok(),
        converts: false,
        files: None,
        reused: None,
        project: None,
        ..Default::default()
    };
    Call::new(
        format!("deploy {name}, prune: {}", request.prune),
        Request::Deploy(Box::new(request)),
    )
}

/// Stops all tasks. The stack keeps its services, because its history names them.
pub fn stop_services(tables: &Tables) -> Vec<Call> {
    let stop = |service: &Service| {
        if !specs::is_of_stack(service) {
            return Some(Call::remove_service(service));
        }
        let stopped = Some(specs::replicated(0));
        (service.spec.as_ref()?.mode != stopped)
            .then(|| Call::update_service("scale to 0", service, |spec| spec.mode = stopped))
    };
    tables.all::<Service>().filter_map(|service| stop(service)).collect()
}

/// Whether the volume is pinned, and Skep has not yet given its data an ID. The simulated workers
/// do not look like nodes with `skepd`, so they would not be asked after a restore of that state.
pub fn lacks_identity(tables: &Tables) -> bool {
    let lacks = |pin: &VolumePin| pin.data.as_ref().is_none_or(|data| data.id.is_empty());
    pins::of_volume(tables, VOLUME).is_ok_and(|pins| pins.iter().any(lacks))
}

/// Removes the volume from all workers, once no task is left. Returns whether it has done so.
///
/// Data without a mark is spared: it gets one within seconds of its first write.
pub fn prune(world: &World) -> bool {
    let has_tasks = world.committed().is_none_or(|tables| tables.count::<Task>() > 0)
        || world.workers().any(|(_, worker)| !worker.node().tasks().is_empty());
    if has_tasks {
        return false;
    }
    timeline::record("operator", "prune the volumes of all workers");
    disks(world).filter(|(_, disk)| disk.found().mark.is_some()).for_each(|(_, disk)| disk.prune());
    true
}

/// Creates the database again, as the next deployment does.
pub fn create_database(rng: &mut StdRng) -> Call {
    create(user("db", 1, true, rng))
}

/// Accepts what the pinned node has, unless another one has newer data, which Skep must find.
pub fn accept(world: &World, tables: &Tables) -> Option<Call> {
    let pins = pins::of_volume(tables, VOLUME)
        .ok()
        .filter(|_| active_operation(tables, VOLUME).is_none())?;
    let pin = pins.into_iter().find(is_wrong)?;
    let data = pin.data.as_ref()?;
    let is_newer =
        |mark: DataMark| !mark.is_old && mark.id == data.id && mark.generation > data.generation;
    if data.state() != State::Awaited
        && disks(world).any(|(_, disk)| disk.found().mark.is_some_and(is_newer))
    {
        return None;
    }
    let (_, disk) = disks(world).find(|(node_id, _)| *node_id == pin.node_id)?;
    let request = AcceptVolumeRequest {
        name: VOLUME.into(),
        node_id: pin.node_id,
        empty: !disk.found().exists,
        dry_run: false,
    };
    Some(Call::new(
        format!("accept the volume on {}", pin.hostname),
        Request::AcceptVolume(request),
    ))
}

/// The disks of the workers that are not lost, with the IDs of their nodes.
fn disks(world: &World) -> impl Iterator<Item = (&str, &Disk)> {
    world.workers().filter_map(|(machine, worker)| match &machine.program {
        Program::Worker(process) => Some((worker.id(), process.disk.as_ref()?)),
        _ => None,
    })
}

/// Gives up the data of a removed node, and then the backup job, which would wait for it.
pub fn repair(tables: &Tables) -> Option<Call> {
    let pins = pins::of_volume(tables, VOLUME)
        .ok()
        .filter(|_| active_operation(tables, VOLUME).is_none())?;
    if pins.is_empty() {
        return tables
            .find_one::<Service>(By::Name("backup".into()))
            .map(|job| Call::remove_service(job));
    }
    let lost = pins.into_iter().find(|pin| tables.get_text::<Node>(&pin.node_id).is_none())?;
    Some(Call::new("unpin the volume", Request::UnpinVolume(lost.node_id)))
}

fn user(name: &str, replicas: u64, is_sticky: bool, rng: &mut StdRng) -> ServiceSpec {
    let mut spec =
        specs::service(name, specs::replicated(replicas), pick(rng, &specs::WORKING_SCRIPTS));
    if is_sticky {
        specs::set_label(&mut spec, labels::STICKY, "true");
    }
    if rng.random_bool(0.2) {
        specs::set_label(
            &mut spec,
            labels::DRAIN_DELAY,
            &format!("{}s", specs::DRAIN_DELAY.as_secs()),
        );
    }
    spec
}

fn backup(rng: &mut StdRng) -> ServiceSpec {
    let mut spec = specs::service("backup", specs::job(1, 1), specs::JOB_SCRIPT);
    if rng.random() {
        spec.task
            .get_or_insert_default()
            .restart
            .get_or_insert_default()
            .set_condition(RestartCondition::None);
        specs::set_label(&mut spec, labels::STOP_VOLUME_USERS, pick(rng, &["2s", "30s"]));
    } else {
        specs::set_label(&mut spec, labels::CRON, &format!("*/{} * * * * *", specs::CRON_SECONDS));
    }
    spec
}

fn with_volume(mut spec: ServiceSpec) -> ServiceSpec {
    let mount = Mount {
        r#type: Type::Volume.into(),
        source: VOLUME.into(),
        target: "/data".into(),
        ..Default::default()
    };
    specs::container_of(&mut spec).mounts.push(mount);
    spec
}

fn create(spec: ServiceSpec) -> Call {
    let spec = with_volume(spec);
    Call::new(
        format!("create: {}", skep_objects::volumes::spec_name(&spec)),
        Request::CreateService(spec.into()),
    )
}
