//! Checks that the containers on the managers' machines keep what they need before an engine is
//! demoted: the manager role, and a socket that answers swarm calls. Both come from a paired Skep
//! manager. Also checks whether the engine itself has completed its demotion.

use std::collections::BTreeSet;

use skep_ctl_base::{
    errors::{Failure, one_line},
    findings::lines,
    objects::Stored as _,
};
use skep_diagnosis::{finding::shortened, socket_mounts::old_connections};
use skep_objects::node::plugins::in_use;
use skep_proto::{
    pairing::{is_managers_engine, mounts_docker_socket, partner_id},
    skep::{DiagnoseRequest, DiagnosisManager},
    swarmkit::{Node, NodeRole, Service, TaskState},
};

use super::Runner;
use crate::{
    check::{constraints::constrained, severity_word},
    inventory::Inventory,
    observe::SwarmView,
};

impl Runner {
    async fn manager_reports(&self) -> Result<Vec<DiagnosisManager>, Failure> {
        let connection = &self.session.connection;
        let reply =
            connection.diagnosis().diagnose(connection.request(DiagnoseRequest::default())).await;
        Ok(reply.map_err(Failure::call("ask the Skep managers"))?.into_inner().managers)
    }

    /// Names the containers whose event streams have no swarm events any more.
    pub(super) async fn warn_of_old_connections(&mut self) -> Result<(), Failure> {
        // The takeover has succeeded, and `skep doctor` names them too.
        for manager in self.manager_reports().await.unwrap_or_default() {
            let mounts = manager.report.unwrap_or_default().socket_mounts;
            let found = old_connections(&manager.hostname, &mounts);
            for line in found.iter().flat_map(|finding| lines(finding, severity_word)) {
                self.session.output.line(line)?;
            }
        }
        Ok(())
    }

    /// Returns the obstacle to demoting the next stock manager, if there is one.
    pub(super) async fn demotion_obstacle(&self) -> Result<Option<String>, Failure> {
        let connection = &self.session.connection;
        let reports = self.manager_reports().await?;
        // Read after the reports: a daemon that pairs in between would look like one without an
        // engine.
        let inventory = Inventory::gather(connection).await?;
        let mut managers = reports.iter();
        let allows = self.wanted.allow_socket_loss;
        let of_daemon = managers.find_map(|manager| daemon_obstacle(&inventory, manager, allows));
        Ok(of_daemon.or_else(|| service_obstacle(&inventory, allows)).map(|text| one_line(&text)))
    }

    /// Returns the obstacle to ending the takeover, if there is one. The swarm lists a demoted
    /// engine as a ready worker while that is still stopping its manager, and has no session.
    pub(super) async fn finish_obstacle(
        &self,
        view: &SwarmView,
    ) -> Result<Option<String>, Failure> {
        let obstacle = |manager: &DiagnosisManager| {
            view.node(&manager.node_id)?.partner.as_ref()?;
            let name = &manager.hostname;
            let wait = match &manager.report {
                None if manager.unsupported => return None,
                None => return Some(format!("wait for a report of skepd on {name}")),
                Some(report) if report.is_engine_role_unknown => "answer",
                Some(report) if report.is_engine_manager => "stop its manager",
                Some(_) => return None,
            };
            Some(format!(
                "wait for the Docker Engine on {name} to {wait}; if that takes minutes, restart \
                 Docker there, which restarts its containers"
            ))
        };
        Ok(self.manager_reports().await?.iter().find_map(obstacle))
    }
}

/// Returns whether it matters to any service which machines are managers: a service has a
/// constraint on the node's role or mounts Docker's socket, or a volume or secret uses a plugin.
pub(super) fn depends_on_roles(inventory: &Inventory) -> bool {
    [NodeRole::Manager, NodeRole::Worker].iter().any(|r| !constrained(inventory, *r).is_empty())
        || inventory.services.iter().any(uses_socket)
        || first_plugin(inventory).is_some()
}

fn first_plugin(inventory: &Inventory) -> Option<&str> {
    in_use(inventory.volumes.iter(), inventory.secrets.iter()).first().map(|(_, name)| *name)
}

/// Returns the port conflict that keeps this engine from being promoted beside its daemon. Returns
/// `None` if there is none, or the engine is a manager already.
pub(super) fn port_conflict(inventory: &Inventory, engine_id: &str) -> Option<String> {
    let node = |id: &str| inventory.nodes.iter().find(|node| node.id == id);
    let engine = node(engine_id).filter(|engine| engine.manager_status.is_none())?;
    let daemon = node(partner_id(engine)?)?.manager_status.as_ref()?;
    skep_proto::pairing::port_conflict(engine, &daemon.addr)
}

fn uses_socket(service: &Service) -> bool {
    service.task_spec().is_some_and(mounts_docker_socket)
}

/// Returns the step that a Skep manager on the machine of a stock manager has not completed yet:
/// reporting, pairing, or replacing the socket in containers.
fn daemon_obstacle(
    inventory: &Inventory,
    manager: &DiagnosisManager,
    allow_socket_loss: bool,
) -> Option<String> {
    let name = &manager.hostname;
    let is_paired = |engine: &Node| partner_id(engine) == Some(&manager.node_id);
    let is_beside = |engine: &&Node| {
        engine.id != manager.node_id && (is_paired(engine) || engine.name() == name)
    };
    let engine = inventory.stock_managers().find(is_beside)?;

    let Some(report) = &manager.report else {
        return is_paired(engine).then(|| format!("wait for a report of skepd on {name}"));
    };
    if !is_paired(engine) {
        let wait = format!(
            "wait for skepd on {name} to pair with its Docker Engine; see 'skep status' there"
        );
        return (!report.engine_problem.is_empty()).then_some(wait);
    }

    let mount = report
        .socket_mounts
        .iter()
        .find(|mount| !mount.is_current && (mount.obstacle.is_empty() || !allow_socket_loss))?;
    let container = &mount.container_name;
    Some(match mount.obstacle.as_str() {
        "" => format!("wait for skepd on {name} to replace the socket in container {container}"),
        obstacle => format!(
            "container {container} on {name} would get no answers to swarm calls: {obstacle}. See 'skep takeover check', or \
             continue with --allow-socket-loss"
        ),
    })
}

/// Describes the services that would break if a stock manager without a Skep manager were demoted.
fn service_obstacle(inventory: &Inventory, allow_socket_loss: bool) -> Option<String> {
    let for_managers = constrained(inventory, NodeRole::Manager);
    let has_paired_manager = inventory.nodes.iter().any(is_managers_engine);
    if let Some(plugin) = first_plugin(inventory).filter(|_| !has_paired_manager) {
        return Some(format!("no skepd could call plugin {plugin}; start them with --engine"));
    }

    inventory.unpaired_managers().find_map(|node| {
        let tasks = inventory
            .tasks_on_managers
            .iter()
            .filter(|task| task.node_id == node.id && task.desired_state() <= TaskState::Running);
        let here: BTreeSet<&str> = tasks.map(|task| task.service_id.as_str()).collect();
        let stopped = for_managers.iter().map(|found| found.service);
        let stopped = stopped.filter(|service| here.contains(service.id()) || !has_paired_manager);
        let stopped: Vec<&str> = stopped.map(|service| service.name()).collect();
        let cut_off = inventory.services.iter().filter(|s| here.contains(s.id()) && uses_socket(s));
        let cut_off: Vec<&str> = cut_off.map(|service| service.name()).collect();

        let why = if !stopped.is_empty() {
            format!(
                "{} would lose the manager role there; 'skep takeover check' has an alternative",
                shortened(&stopped)
            )
        } else if !cut_off.is_empty() && !allow_socket_loss {
            format!(
                "{} would get no answers to swarm calls there; --allow-socket-loss accepts that",
                shortened(&cut_off)
            )
        } else {
            return None;
        };
        Some(format!(
            "wait for a skepd with --engine to join as a manager on {}. Without it, {why}",
            node.name()
        ))
    })
}

#[cfg(test)]
mod tests {
    use skep_proto::{
        pairing::{DAEMON_LABEL, MANAGER, ROLE_LABEL, labels_mut},
        skep::{DiagnosisReport, SocketMount},
        swarmkit::{ContainerSpec, Mount, Task, task_spec::Runtime},
    };

    use super::*;
    use crate::check::samples::Sample;

    /// Builds a swarm in which manager m1 is paired and m2 is not. A proxy that mounts the Docker
    /// socket runs on `node`.
    fn swarm(constraints: &[&str], node: &str) -> Inventory {
        let pair = [(ROLE_LABEL, MANAGER), (DAEMON_LABEL, "d1")].map(|(k, v)| (k.into(), v.into()));
        let sample = Sample::default().manager("m1").last_node(|n| labels_mut(n).extend(pair));
        let mut inventory = sample.manager("m2").service("proxy", constraints).inventory();
        let mounts = vec![Mount { source: "/var/run/docker.sock".into(), ..Default::default() }];
        let spec = inventory.services[0].spec.as_mut().unwrap().task.as_mut().unwrap();
        spec.runtime = Some(Runtime::Container(ContainerSpec { mounts, ..Default::default() }));
        let (service_id, node_id) = ("id-proxy".into(), format!("id-{node}"));
        inventory.tasks_on_managers.push(Task { service_id, node_id, ..Default::default() });
        inventory
    }

    #[test]
    fn an_unpaired_manager_is_not_demoted_while_its_tasks_need_the_role_or_the_socket() {
        let role = ["node.role==manager"];
        assert_eq!(service_obstacle(&swarm(&role, "m1"), false), None);
        let text = service_obstacle(&swarm(&role, "m2"), true).unwrap();
        assert!(text.contains("on m2. Without it, proxy would lose the manager role"), "{text}");
        let text = service_obstacle(&swarm(&[], "m2"), false).unwrap();
        assert!(text.contains("proxy would get no answers"), "{text}");
        assert_eq!(service_obstacle(&swarm(&[], "m2"), true), None);
    }

    #[test]
    fn a_paired_manager_is_demoted_once_its_containers_have_the_new_socket() {
        for (is_current, obstacle, allowed, waits) in [
            (true, "", false, false),
            (false, "", true, true),
            (false, "old kernel", false, true),
            (false, "old kernel", true, false),
        ] {
            let mount = SocketMount { is_current, obstacle: obstacle.into(), ..Default::default() };
            let report = Some(DiagnosisReport { socket_mounts: vec![mount], ..Default::default() });
            let manager = DiagnosisManager { node_id: "d1".into(), report, ..Default::default() };
            let found = daemon_obstacle(&swarm(&[], "m1"), &manager, allowed);
            assert_eq!(found.is_some(), waits, "{is_current} {obstacle} {allowed}");
        }
    }
}
