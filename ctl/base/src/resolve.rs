//! Finds the object that an operator names by its id, its name, or a unique prefix of its id, in
//! this order.

use skep_client::machines;
use skep_proto::swarmkit::Node;
use tonic::Code;

use crate::{
    concurrent::try_concurrently,
    connect::Connection,
    errors::Failure,
    objects::{Selection, Stored},
};

/// Finds the one object that `given` identifies by ID, name or unique ID prefix.
pub async fn resolve<S: Stored>(connection: &Connection, given: &str) -> Result<S, Failure> {
    // A stock leader would match every object with an empty prefix.
    if given.is_empty() {
        return Err(Failure::NotFound { noun: S::NOUN, name: "\"\"".to_owned() });
    }
    let doing = || format!("look up {} {given}", S::NOUN);
    match S::get(connection, given).await {
        Ok(Some(object)) => return Ok(object),
        Ok(None) => {}
        // For a malformed ID, some calls answer "invalid argument" and others "not found".
        Err(status) if matches!(status.code(), Code::NotFound | Code::InvalidArgument) => {}
        Err(status) => return Err(Failure::call(doing())(status)),
    }
    let by_name = Selection { names: vec![given.to_owned()], ..Selection::default() };
    let by_id_prefix = Selection { id_prefixes: vec![given.to_owned()], ..Selection::default() };
    for selection in [by_name, by_id_prefix] {
        let mut found =
            S::list(connection, selection).await.map_err(|s| Failure::call(doing())(s))?;
        match found.len() {
            0 => {}
            1 => return Ok(found.remove(0)),
            count => {
                return Err(Failure::Ambiguous { noun: S::NOUN, name: given.to_owned(), count });
            }
        }
    }
    Err(Failure::NotFound { noun: S::NOUN, name: given.to_owned() })
}

/// Finds a node like [`resolve`], but `self` names the node that the daemon runs on.
pub async fn resolve_node(connection: &Connection, given: &str) -> Result<Node, Failure> {
    if given != "self" {
        return resolve(connection, given).await;
    }
    let own = own_node_id(connection).await?;
    resolve(connection, &own).await
}

/// Finds the node for each name, like [`resolve_node`].
pub async fn resolve_nodes(
    connection: &Connection,
    given: &[String],
) -> Result<Vec<Node>, Failure> {
    try_concurrently(given.iter().map(|given| resolve_node(connection, given))).await
}

/// Returns the ID of the node that the daemon runs on.
pub async fn own_node_id(connection: &Connection) -> Result<String, Failure> {
    Ok(machines::own_id(&connection.status().await?).to_owned())
}

/// Finds the object with this name, or returns `None` if there is none.
pub async fn named<S: Stored>(connection: &Connection, name: &str) -> Result<Option<S>, Failure> {
    match resolve::<S>(connection, name).await {
        Ok(found) => Ok(Some(found)),
        Err(Failure::NotFound { .. }) => Ok(None),
        Err(failure) => Err(failure),
    }
}
