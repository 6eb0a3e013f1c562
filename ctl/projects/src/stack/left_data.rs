//! Tells the user what happens to the local data of a stack that is removed.

use std::collections::BTreeSet;

use skep_ctl_base::{connect::Connection, errors::one_line, objects::Stored as _};
use skep_ctl_services::service::remove::is_anonymous;
use skep_diagnosis::finding::shortened;
use skep_objects::{
    labels,
    volumes::{is_per_task, mounts, writers::mounted_volumes},
};
use skep_proto::{
    local_data::is_local_data,
    skep::{ListLocalVolumesRequest, LocalVolume},
    swarmkit::{Mount, Service, mount::Type},
};

/// The most volumes that get a sentence each.
const VOLUMES_MAX: usize = 20;

/// Prints which data of the services stays, and which is deleted.
pub async fn warn(connection: &Connection, stack: &str, services: &[Service]) {
    if services.iter().all(|service| local_mounts(service).next().is_none()) {
        return;
    }
    // A stock leader has no such list. The nodes are unknown then.
    let request = connection.request(ListLocalVolumesRequest::default());
    let listed = connection.volumes().list_local_volumes(request).await;
    let listed = listed.map(|reply| reply.into_inner().volumes).unwrap_or_default();
    for sentence in sentences(stack, services, &listed) {
        eprintln!("Warning: {}", one_line(&sentence));
    }
}

fn sentences(stack: &str, services: &[Service], listed: &[LocalVolume]) -> Vec<String> {
    let mut anonymous = Vec::new();
    let mut others = BTreeSet::new();
    let named = named_volumes(services, listed);
    for service in services {
        for mount in local_mounts(service) {
            if is_anonymous(mount) {
                anonymous.push(format!("{} of {}", mount.target, service.name()));
            } else if mount.r#type() == Type::Bind {
                others.insert(format!("bind mount {}", mount.source));
            } else if is_per_task(mount) || mount.source.contains(".Node.") {
                others.insert(format!("volume {}", mount.source));
            }
        }
    }

    let mut sentences = Vec::new();
    if !anonymous.is_empty() {
        sentences.push(format!(
            "these anonymous volumes are deleted with their containers: {}",
            shortened(&anonymous)
        ));
    }
    sentences.extend(named.iter().take(VOLUMES_MAX).map(|name| where_it_stays(name, listed)));
    others.extend(named.iter().skip(VOLUMES_MAX).map(|name| format!("volume {name}")));
    if !others.is_empty() {
        sentences
            .push(format!("this data stays on its nodes: {}", shortened(&Vec::from_iter(others))));
    }

    if !named.is_empty() && services.iter().any(|service| labels::has(service, labels::COMPOSE)) {
        sentences.push(format!(
            "the volumes keep their data; 'skep down -p {stack} --volumes' deletes the project's own"
        ));
    } else if !named.is_empty() {
        sentences.push(format!(
            "the volumes keep their data; an administrator can delete them with 'skep volume prune --stack {stack}'"
        ));
    }
    sentences
}

/// Collects the volumes that the specs mount, and those that the services have pinned for slots
/// that no longer exist.
fn named_volumes(services: &[Service], listed: &[LocalVolume]) -> BTreeSet<String> {
    let specs = services.iter().filter_map(|service| service.spec.as_ref());
    let mut names: BTreeSet<String> =
        specs.flat_map(mounted_volumes).map(|volume| volume.name).collect();
    let owners: BTreeSet<&str> = services.iter().map(|service| service.name()).collect();
    let pins = listed.iter().filter_map(|volume| volume.pin.as_ref());
    let of_stack = pins.filter(|pin| owners.contains(pin.service_name.as_str()));
    names.extend(of_stack.map(|pin| pin.name.clone()));
    names
}

fn where_it_stays(name: &str, listed: &[LocalVolume]) -> String {
    let copies = listed.iter().filter(|volume| volume.name == name);
    let hosts: Vec<&str> = copies.map(|volume| volume.hostname.as_str()).collect();
    if hosts.is_empty() {
        format!("volume {name} stays on the nodes that have it")
    } else {
        format!("volume {name} stays on {}", shortened(&hosts))
    }
}

fn local_mounts(service: &Service) -> impl Iterator<Item = &Mount> {
    mounts(service.task_spec()).iter().filter(|mount| is_local_data(mount))
}

#[cfg(test)]
mod tests {
    use skep_proto::{
        skep::VolumePin,
        swarmkit::{
            Annotations, ContainerSpec, ReplicatedService, ServiceSpec, TaskSpec,
            service_spec::Mode, task_spec::Runtime,
        },
    };

    use super::*;

    #[test]
    fn all_data_of_a_stopped_service_is_named_with_its_nodes() {
        let mount = |(kind, source): (Type, &str)| Mount {
            r#type: kind.into(),
            source: source.into(),
            target: "/data".into(),
            ..Default::default()
        };
        let mounts = [
            (Type::Volume, "data-{{.Task.Slot}}"),
            (Type::Volume, "logs"),
            (Type::Volume, ""),
            (Type::Bind, "/srv"),
            (Type::Tmpfs, ""),
        ];
        let container = ContainerSpec { mounts: mounts.map(mount).into(), ..Default::default() };
        let task = TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() };
        let spec = ServiceSpec {
            annotations: Some(Annotations { name: "shop_db".into(), ..Default::default() }),
            task: Some(task.into()),
            mode: Some(Mode::Replicated(ReplicatedService { replicas: 0 })),
            ..Default::default()
        };

        let pinned = |name: &str, hostname: &str, owner: &str| LocalVolume {
            name: name.into(),
            hostname: hostname.into(),
            pin: Some(VolumePin {
                name: name.into(),
                service_name: owner.into(),
                ..Default::default()
            }),
            ..Default::default()
        };
        let listed = [
            pinned("data-1", "node-1", "shop_db"),
            pinned("data-2", "node-2", "shop_db"),
            pinned("foreign", "node-2", "blog_db"),
        ];

        assert_eq!(
            sentences("shop", &[Service { spec: Some(spec), ..Default::default() }], &listed),
            [
                "these anonymous volumes are deleted with their containers: /data of shop_db",
                "volume data-1 stays on node-1",
                "volume data-2 stays on node-2",
                "volume logs stays on the nodes that have it",
                "this data stays on its nodes: bind mount /srv",
                "the volumes keep their data; an administrator can delete them with 'skep volume prune --stack shop'",
            ]
        );
    }
}
