//! Tasks that a stock leader would start on the wrong data, or could not start at all.
//!
//! A stock leader knows no schedules, pins or locks. It starts each job whose current run lacks a
//! completed task, and gives each pending task any node that suits it. It cannot allocate every
//! network that Skep can.

use std::collections::{BTreeSet, HashMap};

use skep_ctl_base::objects::Stored as _;
use skep_diagnosis::finding::command;
use skep_objects::{
    node::{constraint::Constraints, engine_version, is_paired_daemon, runs_tasks},
    service::cron::{is_scheduled, is_suspended},
    settings::ServiceSettings,
    task::{holder, is_alive, state},
    volumes::{is_per_task, mounts, writers::mounted_volumes},
};
use skep_placement::waits_for_data;
use skep_proto::{
    local_data::is_local_data,
    skep::LocalVolume,
    sticky::pinned_node,
    swarmkit::{
        Mount, Network, Node, Service, ServiceSpec, Task, TaskState, mount, service_spec::Mode,
    },
};

use crate::inventory::Inventory;

/// A reason not to give the swarm to a stock leader.
#[derive(Debug)]
pub struct Obstacle {
    /// Describes the harm that the undo would do, and how to prevent it.
    pub text: String,
    /// The command for that.
    pub command: String,
}

/// Lists what prevents a return to stock managers, with at most one obstacle for each service and
/// network. `pinned` are the pinned volumes.
pub fn obstacles(inventory: &Inventory, tasks: &[Task], pinned: &[LocalVolume]) -> Vec<Obstacle> {
    let mut by_service: HashMap<&str, Vec<&Task>> = HashMap::new();
    for task in tasks {
        by_service.entry(task.service_id.as_str()).or_default().push(task);
    }
    let of_service = |service: &Service| {
        let tasks = by_service.get(service.id.as_str()).map_or(&[][..], Vec::as_slice);
        of_holder(service)
            .or_else(|| of_job(service, tasks, &inventory.nodes, pinned))
            .or_else(|| of_waiting(service, tasks))
    };
    let of_networks =
        inventory.networks.iter().filter_map(|network| of_network(network, inventory));
    inventory.services.iter().filter_map(of_service).chain(of_networks).collect()
}

/// A stock leader gives no task a holder.
fn of_holder(service: &Service) -> Option<Obstacle> {
    let name = service.name();
    holder::is_needed(service.spec.as_ref()?.task.as_deref()).then(|| Obstacle {
        text: format!(
            "a stock leader would start service {name} without its devices, privileges or shared \
             network; give its project to Compose with 'skep down --to-compose', or remove it:"
        ),
        command: command(["skep", "service", "rm", name]),
    })
}

/// A stock leader allocates all networks again when it starts. Engine 20.10 can do that for an IPv6
/// subnet, but later ones fail (moby#52469), and then start no task on the network.
fn of_network(network: &Network, inventory: &Inventory) -> Option<Obstacle> {
    // A network that each engine creates for itself has no subnets here.
    let subnets = &network.ipam.as_ref()?.configs;
    let subnet = &subnets.iter().find(|config| config.subnet.contains(':'))?.subnet;
    let newest = inventory.nodes.iter().filter_map(engine_version).max();
    if newest.is_some_and(|(major, _)| major < 23) {
        return None;
    }
    let name = network.name();
    Some(Obstacle {
        text: format!(
            "a stock leader would start no task on network {name}, because it has the IPv6 subnet \
             {subnet}; move its services to a network without one, and remove it:"
        ),
        command: command(["skep", "network", "rm", name]),
    })
}

/// Returns the first volume or bind mount that a suspended job writes to, or `None` for any other
/// service.
pub fn written_while_suspended(service: &Service) -> Option<&Mount> {
    let spec = service.spec.as_ref().filter(|spec| is_scheduled(service) && is_suspended(spec))?;
    mounts(spec.task.as_deref()).iter().find(|mount| {
        let is_volume = matches!(mount.r#type(), mount::Type::Volume | mount::Type::Cluster);
        !mount.readonly && !is_per_task(mount) && (is_volume || is_local_data(mount))
    })
}

fn of_job(
    job: &Service,
    tasks: &[&Task],
    nodes: &[Node],
    pinned: &[LocalVolume],
) -> Option<Obstacle> {
    let spec = job.spec.as_ref().filter(|_| is_scheduled(job))?;
    let nodes = allowed_nodes(spec, nodes);
    if !would_start(job, tasks, &nodes) {
        return None;
    }

    let name = job.name();
    let obstacle =
        |text: String| Obstacle { text, command: command(["skep", "service", "rm", name]) };
    if let Some(mount) = written_while_suspended(job) {
        return Some(obstacle(format!(
            "a stock leader would start the suspended job {name} at once, and it writes to {}; remove the job:",
            mount.source
        )));
    }

    let risk = if ServiceSettings::of(spec).stop_volume_users.is_set() {
        "while other tasks use its volumes".to_owned()
    } else {
        format!("perhaps on a node without volume {}", missed_volume(spec, &nodes, pinned)?)
    };
    Some(obstacle(format!(
        "a stock leader would start job {name} at once, {risk}; let a run succeed with 'skep service run {name}', \
         or remove the job:"
    )))
}

/// Returns whether a stock leader would create a task for a scheduled job. It would if the current
/// run lacks live or completed tasks, or if the service is no job and is not scaled to 0.
fn would_start(job: &Service, tasks: &[&Task], nodes: &[&Node]) -> bool {
    let run = job.job_status.and_then(|status| status.job_iteration).unwrap_or_default().index;
    let counts = |task: &Task| {
        task.job_iteration.is_some_and(|iteration| iteration.index == run)
            && (is_alive(task) || state(task) == TaskState::Complete as i32)
    };
    let counted: Vec<&Task> = tasks.iter().copied().filter(|task| counts(task)).collect();
    match job.spec.as_ref().and_then(|spec| spec.mode) {
        Some(Mode::ReplicatedJob(mode)) => (counted.len() as u64) < mode.total_completions,
        Some(Mode::GlobalJob(_)) => {
            nodes.iter().any(|node| counted.iter().all(|task| task.node_id != node.id))
        }
        // A service of swarm-cronjob is an ordinary service for a stock leader.
        Some(Mode::Replicated(mode)) => mode.replicas > 0,
        Some(Mode::Global(_)) | None => true,
    }
}

fn allowed_nodes<'n>(spec: &ServiceSpec, nodes: &'n [Node]) -> Vec<&'n Node> {
    let constraints = spec.task.as_deref().map(Constraints::of).unwrap_or_default();
    let is_allowed = |node: &&Node| {
        !is_paired_daemon(node)
            && runs_tasks(node, node.description.as_ref())
            && constraints.matches(node)
    };
    nodes.iter().filter(is_allowed).collect()
}

/// A pinned volume of the spec that one of the nodes does not have.
fn missed_volume(spec: &ServiceSpec, nodes: &[&Node], pinned: &[LocalVolume]) -> Option<String> {
    mounted_volumes(spec).into_iter().map(|volume| volume.name).find(|name| {
        let of_name = pinned.iter().filter(|volume| volume.name == *name);
        let holders: BTreeSet<&str> = of_name.map(|volume| volume.node_id.as_str()).collect();
        !holders.is_empty() && nodes.iter().any(|node| !holders.contains(node.id.as_str()))
    })
}

/// A task that waits for its volume, or for the node that has it.
fn of_waiting(service: &Service, tasks: &[&Task]) -> Option<Obstacle> {
    let error = tasks.iter().copied().filter(|task| is_alive(task)).find_map(|task| {
        let error = &task.status.as_ref()?.err;
        let waits_for_node =
            task.node_id.is_empty() && pinned_node(task).is_some() && !error.is_empty();
        (waits_for_node || waits_for_data(task)).then_some(error)
    })?;
    let name = service.name();
    Some(Obstacle {
        text: format!(
            "a stock leader would start a task of {name} on missing or wrong data ({error}); \
             resolve the cause, or scale the service to 0. This shows the cause:"
        ),
        command: command(["skep", "service", "explain", name]),
    })
}

#[cfg(test)]
mod tests {
    use skep_objects::labels::{CRON, CRON_SUSPEND, STOP_VOLUME_USERS};
    use skep_proto::swarmkit::{
        Annotations, ContainerSpec, IpamConfig, IpamOptions, JobStatus, ReplicatedJob, TaskSpec,
        TaskStatus, Version, task_spec::Runtime,
    };

    use super::*;
    use crate::check::samples::Sample;

    /// A scheduled job in its second run, with these labels and the volume `data`.
    fn job(labels: &[(&str, &str)], readonly: bool) -> Service {
        let labels = labels.iter().chain(&[(CRON, "@yearly")]);
        let labels = labels.map(|(key, value)| (key.to_string(), value.to_string())).collect();
        let volume = Mount {
            r#type: mount::Type::Volume.into(),
            source: "data".into(),
            readonly,
            ..Default::default()
        };
        let container = ContainerSpec { mounts: vec![volume], ..Default::default() };
        let task = TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() };
        let mode = ReplicatedJob { max_concurrent: 1, total_completions: 1 };
        let spec = ServiceSpec {
            annotations: Some(Annotations { name: "job".into(), labels, ..Default::default() }),
            task: Some(task.into()),
            mode: Some(Mode::ReplicatedJob(mode)),
            ..Default::default()
        };
        let status = JobStatus { job_iteration: Some(Version { index: 2 }), last_execution: None };
        Service {
            id: "id".into(),
            spec: Some(spec),
            job_status: Some(status),
            ..Default::default()
        }
    }

    fn task(run: u64, state: TaskState, error: &str) -> Task {
        Task {
            service_id: "id".into(),
            job_iteration: Some(Version { index: run }),
            desired_state: TaskState::Complete.into(),
            status: Some(TaskStatus {
                state: state.into(),
                err: error.into(),
                ..Default::default()
            }),
            ..Default::default()
        }
    }

    /// Describes the obstacles in a swarm of the nodes `a` and `b`, with `data` pinned on some of
    /// them.
    fn found(service: Service, tasks: &[Task], pinned_on: &[&str]) -> String {
        let mut inventory = Sample::default().worker("a").worker("b").inventory();
        inventory.services.push(service);
        let pin = |node: &&str| LocalVolume {
            name: "data".into(),
            node_id: format!("id-{node}"),
            ..Default::default()
        };
        let pinned: Vec<LocalVolume> = pinned_on.iter().map(pin).collect();
        let found = obstacles(&inventory, tasks, &pinned);
        found.iter().map(|obstacle| format!("{} {}", obstacle.text, obstacle.command)).collect()
    }

    #[test]
    fn a_suspended_job_that_writes_blocks_unless_its_last_run_has_completed() {
        let restore = || job(&[(CRON_SUSPEND, "true")], false);
        for tasks in
            [vec![], vec![task(1, TaskState::Complete, "")], vec![task(2, TaskState::Failed, "")]]
        {
            assert_eq!(
                found(restore(), &tasks, &[]),
                "a stock leader would start the suspended job job at once, and it writes to data; \
                 remove the job: skep service rm job"
            );
        }
        assert_eq!(found(restore(), &[task(2, TaskState::Complete, "")], &[]), "");
        assert_eq!(found(job(&[(CRON_SUSPEND, "true")], true), &[], &[]), "");
    }

    #[test]
    fn another_job_blocks_if_it_needs_its_volume_alone_or_may_miss_it() {
        let alone = || job(&[(STOP_VOLUME_USERS, "30m")], true);
        assert!(found(alone(), &[], &[]).contains("while other tasks use its volumes"));
        assert_eq!(found(alone(), &[task(2, TaskState::Complete, "")], &[]), "");
        assert!(found(job(&[], true), &[], &["a"]).contains("on a node without volume data"));
        assert_eq!(found(job(&[], false), &[], &["a", "b"]), "");
        assert_eq!(found(job(&[], false), &[], &[]), "");
    }

    #[test]
    fn a_service_with_a_holder_blocks() {
        let mut service = job(&[], true);
        assert_eq!(found(service.clone(), &[], &[]), "");

        let container = service.spec.as_mut().and_then(ServiceSpec::container_mut).unwrap();
        container.labels.insert(holder::LABEL.into(), "{}".into());
        assert!(found(service, &[], &[]).contains("without its devices"));
    }

    #[test]
    fn an_ipv6_subnet_blocks_unless_all_engines_can_allocate_it() {
        for (subnets, version, blocks) in [
            (&["10.1.0.0/24", "fd00::/64"][..], "28.5.2", true),
            (&["10.1.0.0/24", "fd00::/64"], "20.10.24", false),
            (&["10.1.0.0/24"], "28.5.2", false),
            (&[], "28.5.2", false),
        ] {
            let swarm = Sample::default().worker("a").engine_version("20.10.24");
            let mut inventory = swarm.worker("b").engine_version(version).inventory();
            let config =
                |subnet: &&str| IpamConfig { subnet: (*subnet).into(), ..Default::default() };
            let configs = subnets.iter().map(config).collect();
            let ipam = Some(IpamOptions { configs, ..Default::default() });
            inventory.networks.push(Network { ipam, ..Default::default() });
            assert_eq!(
                !obstacles(&inventory, &[], &[]).is_empty(),
                blocks,
                "{subnets:?} {version}"
            );
        }
    }

    #[test]
    fn a_task_that_waits_for_its_volume_or_its_node_blocks() {
        let service = || Service { job_status: None, ..job(&[], false) };
        let locked = task(2, TaskState::Pending, "waiting for its volume data, which is locked");
        assert!(found(service(), &[locked], &[]).ends_with("skep service explain job"));
        let mut pending = task(2, TaskState::Pending, "no suitable node");
        assert_eq!(found(service(), std::slice::from_ref(&pending), &[]), "");
        skep_proto::sticky::pin(&mut pending, "node1".parse().ok());
        assert!(found(service(), &[pending], &[]).contains("on missing or wrong data"));
    }
}
