//! Services that share one pinned volume, and the operations on it.

use rand::{Rng as _, rngs::StdRng, seq::IteratorRandom as _};
use skep_objects::{labels, names::hostname, node::is_ours};
use skep_proto::{
    skep::MoveVolumesRequest,
    swarmkit::{Mount, Node, Service, ServiceSpec, mount::Type, restart_policy::RestartCondition},
};
use skep_resources::volumes::{active_operation, is_pinned, is_pinned_on, pins};
use skep_store::{By, Tables};

use super::{
    calls::{Call, Request},
    specs,
};
use crate::{plan::pick, world::volumes::VOLUME};

/// Creates the sticky database, which pins the volume.
pub fn setup(tables: &Tables, rng: &mut StdRng) -> Option<Call> {
    (!is_pinned(tables, VOLUME)).then(|| create(user("db", 1, true, rng)))
}

pub fn random_call(number: u32, tables: &Tables, rng: &mut StdRng) -> Option<Call> {
    let lacks = |name: &str| tables.find_one::<Service>(By::Name(name.into())).is_none();
    let targets = tables.all::<Node>().filter(|node| {
        !is_ours(node.description.as_ref()) && !is_pinned_on(tables, VOLUME, &node.id)
    });
    Some(match rng.random_range(0..12) {
        0 => Call::new("cancel the operation", Request::CancelVolumeOperations),
        1 => Call::new("export with a stop", Request::SnapshotVolume),
        2 if lacks("db") => create(user(&format!("db-{number}"), 1, true, rng)),
        3 | 4 if lacks("app") => create(user("app", 2, false, rng)),
        5 | 6 if lacks("backup") => create(backup(rng)),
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

/// Gives up the data of a removed node, and then the backup job, which would wait for it.
pub fn repair(tables: &Tables) -> Option<Call> {
    let pins = pins(tables, VOLUME).ok().filter(|_| active_operation(tables, VOLUME).is_none())?;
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

fn create(mut spec: ServiceSpec) -> Call {
    let mount = Mount {
        r#type: Type::Volume.into(),
        source: VOLUME.into(),
        target: "/data".into(),
        ..Default::default()
    };
    specs::container_of(&mut spec).mounts.push(mount);
    Call::new(
        format!("create: {}", skep_objects::volumes::spec_name(&spec)),
        Request::CreateService(spec.into()),
    )
}
