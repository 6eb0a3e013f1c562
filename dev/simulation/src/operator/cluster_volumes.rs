//! Cluster volumes of each kind, and services that compete for them.

use rand::{RngExt as _, rngs::StdRng};
use skep_objects::volumes::cluster_volumes::{availability, name, status_on};
use skep_proto::{
    skep::DetachVolumeRequest,
    swarmkit::{
        Driver, FileTarget, Mount, Secret, SecretReference, SecretSpec, Service,
        UpdateVolumeRequest, Volume, VolumeAccessMode, VolumeSpec,
        mount::Type,
        secret_reference::Target,
        volume_access_mode::{AccessType, Scope, Sharing},
        volume_publish_status::State,
        volume_spec::VolumeAvailability::{self, Active, Drain, Pause},
    },
};
use skep_store::{By, Tables};

use super::{
    calls::{Call, Request},
    specs,
};
use crate::{
    plan::pick,
    world::{World, plugins::PLUGIN},
};

const SECRET: &str = "token";

const VOLUMES: [(&str, Scope, Sharing); 3] = [
    ("exclusive", Scope::SingleNode, Sharing::None),
    ("local", Scope::SingleNode, Sharing::All),
    ("shared", Scope::MultiNode, Sharing::OneWriter),
];

/// A service that mounts a volume.
#[derive(Clone, Copy)]
pub struct User {
    pub name: &'static str,
    pub volume: &'static str,
    replicas: u64,
    pub writes: bool,
}

/// The rivals run only while the other writer of their volume does not.
pub const USERS: [User; 6] = [
    User { name: "db", volume: "exclusive", replicas: 1, writes: true },
    User { name: "rival-db", volume: "exclusive", replicas: 1, writes: true },
    User { name: "app", volume: "local", replicas: 2, writes: true },
    User { name: "writer", volume: "shared", replicas: 1, writes: true },
    User { name: "rival-writer", volume: "shared", replicas: 1, writes: true },
    User { name: "reader", volume: "shared", replicas: 2, writes: false },
];

fn driver() -> Option<Driver> {
    Some(Driver { name: PLUGIN.into(), ..Default::default() })
}

pub fn setup(tables: &Tables) -> Vec<Call> {
    let missing = VOLUMES.into_iter().filter(|(name, ..)| !has::<Volume>(tables, name));
    let volumes = missing.map(|(name, scope, sharing)| {
        let access_type = Some(AccessType::Mount(Default::default()));
        let access_mode =
            Some(VolumeAccessMode { scope: scope.into(), sharing: sharing.into(), access_type });
        let spec = VolumeSpec {
            annotations: specs::named(name),
            driver: driver(),
            access_mode,
            ..Default::default()
        };
        Call::new(format!("create volume {name}"), Request::CreateVolume(spec.into()))
    });
    let secret = (!has::<Secret>(tables, SECRET)).then(|| {
        let spec = SecretSpec {
            annotations: specs::named(SECRET),
            driver: driver(),
            ..Default::default()
        };
        Call::new("create a secret with a driver", Request::CreateDriverSecret(spec.into()))
    });
    volumes.chain(secret).collect()
}

fn has<T: skep_store::Object>(tables: &Tables, name: &str) -> bool {
    tables.find_one::<T>(By::Name(name.into())).is_some()
}

pub fn random_call(tables: &Tables, rng: &mut StdRng) -> Option<Call> {
    let user = pick(rng, &USERS);
    if has::<Service>(tables, user.name) {
        let volume = tables.find_one::<Volume>(By::Name(user.volume.into()))?;
        return Some(set_availability(volume, pick(rng, &[Active, Active, Active, Pause, Drain])));
    }
    let script = pick(rng, &specs::WORKING_SCRIPTS);
    let mut spec = specs::service(user.name, specs::replicated(user.replicas), script);
    let container = specs::container_of(&mut spec);
    container.mounts.push(Mount {
        r#type: Type::Cluster.into(),
        source: user.volume.into(),
        target: "/data".into(),
        readonly: !user.writes,
        ..Default::default()
    });
    if rng.random() {
        container.secrets.push(SecretReference {
            secret_id: tables.find_one::<Secret>(By::Name(SECRET.into()))?.id.clone(),
            secret_name: SECRET.into(),
            target: Some(Target::File(FileTarget { name: SECRET.into(), ..Default::default() })),
        });
    }
    Some(Call::new(format!("create: {}", user.name), Request::CreateService(spec.into())))
}

/// Detaches the volumes of machines that are off for good.
pub fn detach_from_lost(world: &World, tables: &Tables) -> Vec<Call> {
    let lost = world.machines.iter().filter(|machine| machine.is_lost);
    let mut calls = Vec::new();
    for node_id in lost.filter_map(|machine| machine.node_id()) {
        for volume in tables.all::<Volume>() {
            if status_on(volume, &node_id)
                .is_some_and(|status| status.state() != State::PendingUnpublish)
            {
                let request = DetachVolumeRequest {
                    name: name(volume).into(),
                    node_id: node_id.clone(),
                    forget: false,
                };
                calls.push(Call::new(
                    format!("detach {}", name(volume)),
                    Request::DetachVolume(request),
                ));
            }
        }
    }
    calls
}

/// Activates all volumes, and removes the rivals.
pub fn repairs(tables: &Tables) -> impl Iterator<Item = Call> {
    let inactive = tables.all::<Volume>().filter(|volume| availability(volume) != Active);
    let rivals = tables.find::<Service>(By::NamePrefix("rival".into()));
    inactive
        .map(|volume| set_availability(volume, Active))
        .chain(rivals.map(|rival| Call::remove_service(rival)))
}

pub fn remove_unused(tables: &Tables) -> impl Iterator<Item = Call> {
    let unused = tables
        .all::<Volume>()
        .filter(|volume| volume.publish_status.is_empty() && !volume.pending_delete);
    unused.map(|removable| {
        Call::new(
            format!("remove volume {}", name(removable)),
            Request::RemoveVolume(removable.id.clone()),
        )
    })
}

fn set_availability(volume: &Volume, availability: VolumeAvailability) -> Call {
    let request = UpdateVolumeRequest {
        volume_id: volume.id.clone(),
        volume_version: volume.meta.and_then(|meta| meta.version),
        spec: volume
            .spec
            .clone()
            .map(|spec| VolumeSpec { availability: availability.into(), ..spec }),
    };
    Call::new(
        format!("set {availability:?}: volume {}", name(volume)),
        Request::UpdateVolume(request.into()),
    )
}
