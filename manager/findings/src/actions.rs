//! Commands of `skep` that apply to one service or node.

use skep_diagnosis::{Action, ActionKind, Object};
use skep_objects::names;
use skep_proto::swarmkit::Service;

use crate::objects;

/// `skep service ARGS NAME`
pub fn on_service(kind: ActionKind, args: &[&str], service: &Service) -> Action {
    let words = [&["service"], args, &[names::service(service)]].concat();
    Action::skep(kind, words).on(objects::service(service))
}

/// `skep node ARGS ID`. Host names need not be unique.
pub fn on_node(kind: ActionKind, args: &[&str], node: Object) -> Action {
    let words = [&["node"], args, &[node.id.as_str()]].concat();
    Action::skep(kind, words).on(node)
}
