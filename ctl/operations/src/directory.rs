//! The IDs of the objects that services can refer to.

use std::collections::HashMap;

use skep_ctl_base::{
    connect::Connection,
    errors::Failure,
    objects::{Selection, Stored},
};
use skep_deployer::references::Directory;
use skep_proto::swarmkit::{Config, Network, Secret};

/// Fetches the names and IDs of the swarm's networks, secrets and configs.
pub async fn directory(connection: &Connection) -> Result<Directory, Failure> {
    let (networks, secrets, configs) = tokio::try_join!(
        listed::<Network>(connection),
        listed::<Secret>(connection),
        listed::<Config>(connection),
    )?;
    Ok(Directory { networks, secrets, configs })
}

/// Maps the names of objects to their IDs.
pub fn ids<S: Stored>(objects: &[S]) -> HashMap<String, String> {
    objects.iter().map(|object| (object.name().to_owned(), object.id().to_owned())).collect()
}

async fn listed<S: Stored>(connection: &Connection) -> Result<HashMap<String, String>, Failure> {
    let objects = S::list_brief(connection, Selection::default()).await;
    Ok(ids(&objects.map_err(Failure::call(format!("list {}s", S::NOUN)))?))
}
