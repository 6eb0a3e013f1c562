//! The platforms for which an image is needed.

use std::collections::BTreeSet;

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
};
use skep_objects::images::swarm_images::platform_names;
use skep_oci::Config;
use skep_proto::swarmkit::{ListNodesRequest, Node};

/// Such as `linux/amd64`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Platforms(pub BTreeSet<String>);

pub async fn nodes(connection: &Connection) -> Result<Vec<Node>, Failure> {
    let listed =
        connection.control().list_nodes(connection.request(ListNodesRequest::default())).await;
    Ok(listed.map_err(Failure::call("list the nodes"))?.into_inner().nodes)
}

impl Platforms {
    pub fn of<'n>(nodes: impl IntoIterator<Item = &'n Node>) -> Platforms {
        Platforms(platform_names(nodes))
    }

    /// Keeps the variants of an image that a node can run.
    pub fn select<T>(&self, variants: Vec<(Config, T)>) -> Result<Vec<(Config, T)>, Failure> {
        let names = BTreeSet::from_iter(variants.iter().map(|(config, _)| config.platform_name()));
        if names.len() < variants.len() {
            return Err(Failure::Invalid("the archive has several images; save only one".into()));
        }
        let is_needed = |(config, _): &(Config, T)| {
            let platform = config.platform();
            self.0.contains(&format!("{}/{}", platform.os, platform.architecture))
        };
        let selected = Vec::from_iter(variants.into_iter().filter(is_needed));
        if selected.is_empty() {
            let [has, needed] =
                [&names, &self.0].map(|all| Vec::from_iter(all.iter().cloned()).join(","));
            return Err(Failure::Invalid(one_line(&format!(
                "the image is for {has}, and no node is; build it with --platform {needed}"
            ))));
        }
        Ok(selected)
    }
}
