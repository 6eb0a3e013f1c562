//! Which services write to the same named local volume.
//!
//! Two services may share a volume on purpose, and nothing in their specs says so. Callers
//! therefore ask only about pairs that a change creates.

use std::collections::{BTreeMap, BTreeSet};

use skep_proto::swarmkit::{Node, Service, ServiceSpec, Task, service_spec::Mode};
use skep_store::{By, Tables};

use crate::{
    cluster,
    node::{constraint::Constraints, machines, runs_tasks},
    service::{
        cron::{is_cronjob, is_scheduled},
        is_job,
    },
    settings::ServiceSettings,
    task::{containers::tasks_of, is_alive},
    volumes::{Mounted, mounts, of_slot, of_task, slots, spec_name, sticky::is_sticky_in},
};

/// The most slots whose volumes are listed, if each slot has its own.
const SLOTS_MAX: usize = 1000;
/// The most warnings about one service.
const WARNINGS_MAX: usize = 10;

/// Returns the local volumes of all slots of a service. A name may occur several times.
pub fn mounted_volumes(spec: &ServiceSpec) -> Vec<Mounted> {
    let differ_by_slot =
        mounts(spec.task.as_deref()).iter().any(|mount| mount.source.contains(".Task.Slot"));
    let count = if differ_by_slot { SLOTS_MAX } else { 1 };
    slots(spec).take(count).flat_map(|slot| of_slot(spec, slot)).collect()
}

/// Returns the volumes that the tasks of a service write to, now or at their next run. A service
/// with 0 replicas has none.
pub fn written_volumes(spec: &ServiceSpec) -> BTreeSet<String> {
    let gets_tasks = match spec.mode {
        // swarm-cronjob runs a service whatever its replicas.
        Some(Mode::Replicated(mode)) => mode.replicas > 0 || is_cronjob(spec),
        Some(Mode::ReplicatedJob(job)) => job.total_completions > 0,
        _ => true,
    };
    if gets_tasks { writable(mounted_volumes(spec)) } else { BTreeSet::new() }
}

/// Returns the volumes that a task writes to.
pub fn written_by_task(task: &Task) -> BTreeSet<String> {
    writable(of_task(task))
}

/// Whether a change from `current` to `new` can make a service write beside another one. Clients
/// ask the leader only then.
pub fn may_add_writer(current: Option<&ServiceSpec>, new: &ServiceSpec) -> bool {
    let volumes = written_beside_others(new);
    !volumes.is_empty()
        && current.is_none_or(|current| {
            !volumes.is_subset(&written_beside_others(current))
                || constraints(current) != constraints(new)
        })
}

/// A service that writes to the same volume as another one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherWriter<'a> {
    /// The name of the service.
    pub service: &'a str,
    /// The first volume that both write to.
    pub volume: String,
}

/// Some services, by the volumes that they write to.
pub struct Writers<'a> {
    tables: &'a Tables,
    by_volume: BTreeMap<String, Vec<&'a ServiceSpec>>,
}

impl<'a> Writers<'a> {
    /// Stored services. A job without a schedule writes only until its run has ended.
    pub fn of_services(
        tables: &'a Tables,
        services: impl IntoIterator<Item = &'a Service>,
    ) -> Writers<'a> {
        let has_ended = |service: &Service| {
            is_job(service)
                && !is_scheduled(service)
                && tasks_of(tables, service).next().is_some()
                && !tasks_of(tables, service).any(is_alive)
        };
        let active = services.into_iter().filter(|service| !has_ended(service));
        Writers::of_specs(tables, active.filter_map(|service| service.spec.as_ref()))
    }

    /// Services as they will be stored.
    pub fn of_specs(
        tables: &'a Tables,
        specs: impl IntoIterator<Item = &'a ServiceSpec>,
    ) -> Writers<'a> {
        let mut by_volume: BTreeMap<String, Vec<&ServiceSpec>> = BTreeMap::new();
        for spec in specs {
            for volume in written_beside_others(spec) {
                by_volume.entry(volume).or_default().push(spec);
            }
        }
        Writers { tables, by_volume }
    }

    /// Finds the first other writer with which a service with this spec would newly share a volume.
    pub fn first_beside(&self, spec: &ServiceSpec) -> Option<OtherWriter<'a>> {
        self.candidates(spec).into_iter().find_map(|other| self.new_pair(spec, other))
    }

    /// A warning for each such service, if one of the two is sticky.
    pub fn warnings(&self, spec: &ServiceSpec) -> Vec<String> {
        let is_sticky = |spec: &ServiceSpec| {
            is_sticky_in(|| cluster::get(self.tables).map(|cluster| &**cluster), spec)
        };
        let name = Some(spec_name(spec)).filter(|name| !name.is_empty()).unwrap_or("(unnamed)");
        let warning = |OtherWriter { service, volume }| {
            format!(
                "services {name} and {service} will both write to volume {volume}, and one of them is sticky; \
                 unless they are meant to share it, stop one of them or mount it read-only"
            )
        };
        (self.candidates(spec).into_iter())
            .filter(|other| is_sticky(spec) || is_sticky(other))
            .filter_map(|other| self.new_pair(spec, other))
            .take(WARNINGS_MAX)
            .map(warning)
            .collect()
    }

    /// Returns the other services that write to a volume of the same name as `spec` does, ordered
    /// by name.
    fn candidates(&self, spec: &ServiceSpec) -> Vec<&'a ServiceSpec> {
        let mut by_name = BTreeMap::new();
        for volume in written_beside_others(spec) {
            for &other in self.by_volume.get(&volume).into_iter().flatten() {
                by_name.insert(spec_name(other), other);
            }
        }
        by_name.retain(|name, _| !name.eq_ignore_ascii_case(spec_name(spec)));
        by_name.into_values().collect()
    }

    fn new_pair(&self, spec: &ServiceSpec, other: &'a ServiceSpec) -> Option<OtherWriter<'a>> {
        let tables = self.tables;
        let before = match (current_spec(tables, spec), current_spec(tables, other)) {
            (Some(spec), Some(other)) => shared_volumes(tables, spec, other),
            _ => BTreeSet::new(),
        };
        let after = shared_volumes(tables, spec, other);
        let volume = after.into_iter().find(|volume| !before.contains(volume))?;
        Some(OtherWriter { service: spec_name(other), volume })
    }
}

fn writable(volumes: Vec<Mounted>) -> BTreeSet<String> {
    volumes.into_iter().filter(|volume| !volume.is_read_only).map(|volume| volume.name).collect()
}

/// A job that stops the other users of its volumes writes alone, and a one-off job writes for its
/// service.
fn written_beside_others(spec: &ServiceSpec) -> BTreeSet<String> {
    let stops_others = ServiceSettings::of(spec).stop_limit().is_ok_and(|limit| limit.is_some());
    let is_one_off = crate::service::one_off::purpose(spec).is_some();
    if stops_others || is_one_off { BTreeSet::new() } else { written_volumes(spec) }
}

/// Returns the stored spec of the service that has the same name as `spec`.
fn current_spec<'t>(tables: &'t Tables, spec: &ServiceSpec) -> Option<&'t ServiceSpec> {
    tables.find_one::<Service>(By::Name(spec_name(spec).to_owned()))?.spec.as_ref()
}

fn shared_volumes(tables: &Tables, one: &ServiceSpec, other: &ServiceSpec) -> BTreeSet<String> {
    if are_kept_apart(tables, &constraints(one), &constraints(other)) {
        return BTreeSet::new();
    }
    &written_beside_others(one) & &written_beside_others(other)
}

/// Whether each service has nodes, and no node suits both. One name then means different volumes.
fn are_kept_apart(tables: &Tables, one: &Constraints, other: &Constraints) -> bool {
    let nodes = || machines(tables).filter(|node| runs_tasks(node, node.description.as_ref()));
    let suits_both = |node: &Node| one.matches(node) && other.matches(node);
    !nodes().any(suits_both)
        && nodes().any(|node| one.matches(node))
        && nodes().any(|node| other.matches(node))
}

fn constraints(spec: &ServiceSpec) -> Constraints {
    spec.task.as_deref().map(Constraints::of).unwrap_or_default()
}
