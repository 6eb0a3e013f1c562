//! The transaction in which a daemon claims an engine.

use std::net::IpAddr;

use skep_ca::pairing_proof;
use skep_control::control::{errors::ControlError, wanted};
use skep_objects::node::{desired_role, is_paired_daemon};
use skep_proto::{
    pairing::{
        DAEMON_LABEL, DATA_PATH_LABEL, ENGINE_LABEL, HOLDER_LABEL, NO_IPVS_LABEL,
        PLACEMENT_ROLE_LABEL, SOCKET_LABEL, UNLIMITED_LOGS_LABEL, WORKER, is_managers_engine,
        is_pair, label, labels_mut, partner_id,
    },
    skep::{MachineRoutes, PairRequest},
    swarmkit::{Node, NodeRole, Service, node_status::State},
};
use skep_records::machine_routes::{self, ROUTES_MAX};
use skep_scheduler::placement::Constraints;
use skep_store::{Tables, Tx};

use super::labels::{self, partner};

/// The longest path of a unix socket.
const SOCKET_PATH_BYTES_MAX: usize = 108;
/// The longest path that Linux resolves.
const FOLDER_PATH_BYTES_MAX: usize = 4096;
/// More than the longest subnet and the longest name of an interface.
const ROUTE_TEXT_BYTES_MAX: usize = 64;

/// Pairs the daemon with the engine that it names, and ends earlier pairs of both.
pub fn claim(tx: &mut Tx, daemon_id: &str, request: &PairRequest) -> Result<(), ControlError> {
    let mut daemon = Node::clone(wanted(tx, daemon_id)?);
    if label(&daemon, DAEMON_LABEL).is_some() {
        return Err(ControlError::argument("a paired engine cannot change its pair"));
    }
    if request.engine_node_id.is_empty() {
        return release(tx, daemon);
    }

    let socket = Some(request.api_socket.as_str()).filter(|path| !path.is_empty());
    if socket.is_some_and(|path| !path.starts_with('/') || path.len() > SOCKET_PATH_BYTES_MAX) {
        return Err(ControlError::argument(format!(
            "the socket needs an absolute path of at most {SOCKET_PATH_BYTES_MAX} bytes"
        )));
    }

    let holder = Some(request.holder_folder.as_str()).filter(|path| !path.is_empty());
    if holder.is_some_and(|path| !path.starts_with('/') || path.len() > FOLDER_PATH_BYTES_MAX) {
        return Err(ControlError::argument(format!(
            "the holder's folder needs an absolute path of at most {FOLDER_PATH_BYTES_MAX} bytes"
        )));
    }

    if !request.routes.as_ref().is_none_or(are_within_limits) {
        return Err(ControlError::argument(format!(
            "a machine can have {ROUTES_MAX} routes, with texts of {ROUTE_TEXT_BYTES_MAX} bytes"
        )));
    }

    let mut engine = Node::clone(wanted(tx, &request.engine_node_id)?);
    if !is_pair(&daemon, &engine) {
        authorize(tx, &daemon, &engine, &request.proof)?;
        if request.is_new {
            labels::set(&mut engine, skep_proto::pairing::OWN_PORT_LABEL, Some("true"));
        } else if would_exclude_services(tx, &daemon, &engine) {
            labels::set(&mut engine, PLACEMENT_ROLE_LABEL, Some(WORKER));
        }
    }

    // Collect the earlier partners before the labels that name them are overwritten.
    let affected = [partner_id(&daemon), partner_id(&engine), Some(&engine.id)];
    let affected: Vec<String> = affected.into_iter().flatten().map(str::to_owned).collect();
    labels::set(&mut daemon, ENGINE_LABEL, Some(&engine.id));
    labels::set(&mut engine, DAEMON_LABEL, Some(&daemon.id));
    labels::set(&mut engine, SOCKET_LABEL, socket);
    labels::set(&mut engine, HOLDER_LABEL, holder);
    labels::set(&mut engine, UNLIMITED_LOGS_LABEL, request.has_unlimited_logs.then_some("true"));
    labels::set(&mut engine, NO_IPVS_LABEL, request.lacks_ipvs.then_some("true"));
    let data_path = request.data_path_ip.parse().ok().map(|ip: IpAddr| ip.to_string());
    labels::set(&mut engine, DATA_PATH_LABEL, data_path.as_deref());

    if let Some(routes) = &request.routes {
        machine_routes::set(tx, &MachineRoutes { node_id: engine.id.clone(), ..routes.clone() })?;
    }
    labels::write(tx, daemon)?;
    labels::write(tx, engine)?;
    Ok(affected.iter().try_for_each(|id| labels::update_pair(tx, id))?)
}

fn are_within_limits(machine: &MachineRoutes) -> bool {
    let mut texts = machine.routes.iter().flat_map(|route| [&route.subnet, &route.interface]);
    machine.routes.len() <= ROUTES_MAX && texts.all(|text| text.len() <= ROUTE_TEXT_BYTES_MAX)
}

/// Ends the daemon's pair once the engine is down. Before that, tasks on the engine may depend on
/// its role.
fn release(tx: &mut Tx, mut daemon: Node) -> Result<(), ControlError> {
    let is_down = |node: &&Node| node.status.as_ref().is_some_and(|s| s.state() == State::Down);
    let Some(engine) = partner(tx, &daemon).filter(is_down) else { return Ok(()) };
    let engine_id = engine.id.clone();
    labels_mut(&mut daemon).remove(ENGINE_LABEL);
    labels::write(tx, daemon)?;
    Ok(labels::update_pair(tx, &engine_id)?)
}

/// Checks that the daemon may claim the engine. A worker must present a proof made with the
/// engine's key. Otherwise it could claim another machine's engine, and be promoted in its place.
fn authorize(
    tables: &Tables,
    daemon: &Node,
    engine: &Node,
    proof: &[u8],
) -> Result<(), ControlError> {
    let is_manager = daemon.role() == NodeRole::Manager && desired_role(daemon) == daemon.role();
    let certificate = engine.certificate.as_ref().map_or(&[][..], |issued| &issued.certificate);
    if !is_manager && !pairing_proof::is_valid(proof, certificate, &daemon.id, &engine.id) {
        return Err(ControlError::Denied(format!(
            "the proof was not made with the key of node {}",
            engine.id
        )));
    }
    if engine.id == daemon.id || is_paired_daemon(engine) {
        return Err(ControlError::argument(format!("node {} is not an engine", engine.id)));
    }
    match partner(tables, engine).filter(|other| other.is_ready()) {
        Some(other) => Err(ControlError::Precondition(format!(
            "the engine is paired with another running skepd, node {}; stop that one",
            other.id
        ))),
        None => Ok(()),
    }
}

/// Returns whether pairing would make the engine a manager although some service needs it as a
/// worker.
fn would_exclude_services(tables: &Tables, daemon: &Node, engine: &Node) -> bool {
    daemon.role() == NodeRole::Manager
        && !is_managers_engine(engine)
        && worker_only_services(tables, engine).next().is_some()
}

/// Returns the services whose constraints the node meets, but would not meet as a manager.
pub fn worker_only_services<'a>(
    tables: &'a Tables,
    node: &'a Node,
) -> impl Iterator<Item = &'a Service> {
    let manager = Node { role: NodeRole::Manager.into(), ..node.clone() };
    tables.all::<Service>().map(|service| &**service).filter(move |service| {
        let task = service.spec.as_ref().and_then(|spec| spec.task.as_ref());
        let placement = task.and_then(|task| task.placement.as_ref());
        let constraints = placement.and_then(|p| Constraints::parse(&p.constraints).ok());
        constraints.is_some_and(|all| all.matches(node) && !all.matches(&manager))
    })
}
