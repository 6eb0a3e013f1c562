//! Which services use which volumes, and on which node.

use std::{collections::BTreeSet, sync::Arc};

use rand::{SeedableRng as _, rngs::StdRng};
use skep_diagnosis::finding::shortened;
use skep_objects::{
    backups::{BackupPolicy, Selection},
    names,
    quote::bare,
    service::{cron::as_job, is_global},
    settings::ServiceSettings,
    task::{containers::tasks_of, is_alive, is_on_worker, task_source::TaskSource},
    volumes::{
        Mounted, data_group::DataGroup, is_valid_name, mounts_path, of_slot, of_task, slots,
    },
};
use skep_orchestrator::task::{Slot, new_task};
use skep_placement::{
    Subject,
    existing::{self, Host},
    locate,
};
use skep_proto::{
    ids::NodeId,
    sticky::required_node,
    swarmkit::{Service, Task},
};
use skep_store::Tables;

use crate::error::{Result, VolumeError, refuse};

/// The most slots that are examined for a service without tasks.
const IDLE_SLOTS_MAX: usize = 100;

/// A task with volumes or backups, or of a data group. For a service without tasks, it is the one
/// that the service gets next.
pub struct User {
    /// The service, as a job if it has a schedule.
    pub service: Arc<Service>,
    /// The task.
    pub task: Task,
    /// The volumes that the task mounts.
    pub volumes: Vec<Mounted>,
    /// `None` if the task may get any node.
    pub node: Option<NodeId>,
    /// The backup policy for this user's data, or `None` if it has no backups.
    pub policy: Option<Arc<BackupPolicy>>,
}

impl User {
    /// Returns the name of this user's service.
    pub fn name(&self) -> &str {
        names::service(&self.service)
    }

    pub(crate) fn group(&self) -> Option<DataGroup<'_>> {
        DataGroup::of_service(&self.service)
    }

    pub(crate) fn mounts(&self, name: &str) -> bool {
        self.volumes.iter().any(|volume| volume.name == name) || mounts_path(&self.task, name)
    }

    /// Returns whether a successful run of this task counts as a backup of the volume: its service
    /// is marked as a backup, and mounts the volume read-only.
    pub fn backs_up(&self, name: &str) -> bool {
        ServiceSettings::of_service(&self.service).backup.get() == Some(true)
            && self.volumes.iter().any(|volume| volume.name == name && volume.is_read_only)
    }

    /// Returns what the service's backup policy selects of this task's data, or `None` if the
    /// service has no backups.
    pub fn selection(&self) -> Option<Selection> {
        let policy = self.policy.as_ref()?;
        Some(policy.select(self.task.spec.as_deref(), self.name(), self.task.slot))
    }

    pub(crate) fn may_be_on(&self, node_id: &str) -> bool {
        self.node.is_none_or(|node| node.as_str() == node_id)
    }

    /// Returns whether the task exists in the store and is not part of a job, so that it should run
    /// until it is stopped.
    pub fn should_run(&self) -> bool {
        self.task.meta.is_some() && self.task.job_iteration.is_none()
    }

    /// Returns whether a worker has the task and has not reported its end.
    pub fn is_active(&self) -> bool {
        is_on_worker(&self.task)
    }
}

/// Returns the volume users of all services.
pub fn all(tables: &Tables) -> Vec<User> {
    with_paths(tables, &[])
}

/// Returns the users in all services, including tasks that mount a host path in `names`.
fn with_paths(tables: &Tables, names: &[String]) -> Vec<User> {
    tables.all::<Service>().flat_map(|service| in_service(tables, service, names)).collect()
}

/// Returns the users of the given volumes or host paths on a node.
pub fn of_volumes(tables: &Tables, names: &[String], node_id: &str) -> Vec<User> {
    let mut users = with_paths(tables, names);
    users.retain(|user| user.may_be_on(node_id) && names.iter().any(|name| user.mounts(name)));
    users
}

/// Returns the users of some volumes or host paths on a node, and the other members of their data
/// groups, which move with them.
pub fn with_groups(tables: &Tables, names: &[String], node_id: &str) -> Vec<User> {
    let direct = of_volumes(tables, names, node_id);
    let mut users = with_paths(tables, names);
    let groups = BTreeSet::from_iter(direct.iter().filter_map(User::group));
    users.retain(|user| {
        let is_member = user.group().is_some_and(|group| groups.contains(&group));
        user.may_be_on(node_id) && (is_member || names.iter().any(|name| user.mounts(name)))
    });
    users
}

/// Returns the volume users of one service.
pub fn of_service(tables: &Tables, service: &Arc<Service>) -> Vec<User> {
    in_service(tables, service, &[])
}

fn in_service(tables: &Tables, service: &Arc<Service>, paths: &[String]) -> Vec<User> {
    let service = as_job(service);
    let policy = skep_records::backups::policy(tables, &service).map(Arc::new);
    let has_data = DataGroup::of_service(&service).is_some() || policy.is_some();
    let user = |task: &Task, node| {
        let volumes = of_task(task);
        let has_path = paths.iter().any(|name| mounts_path(task, name));
        (!volumes.is_empty() || has_data || has_path).then(|| User {
            service: service.clone(),
            task: task.clone(),
            volumes,
            node,
            policy: policy.clone(),
        })
    };
    let alive = tasks_of(tables, &service).filter(|task| is_alive(task));
    let mut users: Vec<User> = alive.filter_map(|task| user(task, required_node(task))).collect();
    if let Some(spec) = &service.spec
        && users.is_empty()
        && !is_global(&service)
        && skep_objects::service::one_off::purpose(spec).is_none()
        && (!of_slot(spec, 1).is_empty() || has_data)
    {
        // The IDs of these tasks are not used.
        let (source, mut rng) = (TaskSource::current(&service), StdRng::seed_from_u64(0));
        for slot in slots(spec).take(IDLE_SLOTS_MAX) {
            let task = new_task(None, source, Slot::Number(slot), Default::default(), &mut rng);
            users
                .extend(user(&task, locate(tables, Subject::Task(&service, &task)).ok().flatten()));
        }
    }
    users
}

/// Returns the distinct names of the users' services, sorted.
pub fn service_names<'u>(users: impl IntoIterator<Item = &'u User>) -> Vec<String> {
    BTreeSet::from_iter(users.into_iter().map(|user| user.name().to_owned())).into_iter().collect()
}

/// Returns the node that a request refers to: the given one, or else the only one on which the
/// volume is pinned, used or present.
pub fn requested_node(tables: &Tables, name: &str, given_node_id: &str) -> Result<String> {
    if !is_valid_name(name) {
        return refuse(format!("{} is not a valid name of a volume", bare(name)));
    }
    if !given_node_id.is_empty() {
        return Ok(given_node_id.to_owned());
    }
    let host = only_host(name, existing::hosts(tables, name, |_| true)?)?;
    host.map(|host| host.id).ok_or_else(|| VolumeError::not_found(tables, name, name.to_owned()))
}

/// Refuses a request that could mean the volume on several nodes.
pub fn only_host(name: &str, mut hosts: Vec<Host>) -> Result<Option<Host>> {
    if hosts.len() > 1 {
        let hosts = shortened(&Vec::from_iter(hosts.iter().map(|host| &host.hostname)));
        return refuse(format!(
            "volume {name} is on several nodes ({hosts}); choose one with --node"
        ));
    }
    Ok(hosts.pop())
}
