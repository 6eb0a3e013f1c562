//! Commands of `skep` that apply to one service or node.

use skep_diagnosis::{Action, ActionKind, Object, Risk};
use skep_objects::names;
use skep_proto::swarmkit::{Node, Service};

use crate::objects;

/// `skep service ARGS NAME`
pub fn on_service(risk: Risk, kind: ActionKind, args: &[&str], service: &Service) -> Action {
    let words = [&["service"], args, &[names::service(service)]].concat();
    Action::skep(risk, kind, words).on(objects::service(service))
}

/// `skep node ARGS ID`. Host names need not be unique.
pub fn on_node(risk: Risk, kind: ActionKind, args: &[&str], node: Object) -> Action {
    let words = [&["node"], args, &[node.id.as_str()]].concat();
    Action::skep(risk, kind, words).on(node)
}

/// `skep node rm ID`
pub fn remove_node(node: &Node) -> Action {
    on_node(Risk::StopsTasks, ActionKind::RemoveNode, &["rm"], objects::node(node))
}

/// `skep service COMMAND NAME`, for a command that only reads.
pub fn show_service(command: &str, service: &Service) -> Action {
    on_service(Risk::None, ActionKind::ShowService, &[command], service)
}

/// `skep service logs NAME`
pub fn show_logs(service: &Service) -> Action {
    on_service(Risk::None, ActionKind::ShowLogs, &["logs"], service)
}
