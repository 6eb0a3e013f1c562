//! The filters: each says whether one node would take a task, and why not.
//!
//! [`Filter::ALL`] is the only list of them: the scheduler applies them in that order, and
//! `explain` reports them in it. Static filters depend on the node object and the spec alone, and
//! are evaluated once for each node and group of tasks. The others depend on the tasks on the node,
//! and are evaluated again after every placement.

use skep_objects::{
    images::swarm_images::can_pull,
    task::{engine_fields::has_engine, holder},
    volumes::cluster_volumes::IN_USE,
};
use skep_proto::swarmkit::Node;

use super::{
    nodes::NodeInfo,
    requirements::{PluginKind, RequiredPlugin, Requirements, includes_ingress},
};
use crate::{
    placement::{node_accepts_attachments, platform_matches},
    volumes::Volumes,
};

/// The filters, in the order in which they are applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Filter {
    /// The node is ready and active. An attachment needs only a ready one.
    Ready,
    /// The node has the reserved resources.
    Resources,
    /// The node's engine has the plugins.
    Plugins,
    /// The node meets the constraints.
    Constraints,
    /// The image runs on it.
    Platform,
    /// The node's engine is new enough to support all fields of the task.
    EngineVersion,
    /// The node can pull the image, if that is stored on the managers.
    SwarmImage,
    /// The node has the holder's program, if the task needs one.
    Holder,
    /// The task's ports are free on the node.
    HostPorts,
    /// The node runs fewer tasks of the service than the limit per node.
    MaxReplicas,
    /// The node can mount the cluster volumes.
    Volumes,
    /// The node has an address in the ingress network, if the task publishes ports there.
    Ingress,
    /// Other tasks and nodes leave it the cluster volumes. This is last, because the orchestrator
    /// stops the old task of a slot when the new one fails only here.
    VolumeUse,
}

impl Filter {
    /// Every filter, in order.
    pub const ALL: [Filter; 13] = [
        Filter::Ready,
        Filter::Resources,
        Filter::Plugins,
        Filter::Constraints,
        Filter::Platform,
        Filter::EngineVersion,
        Filter::SwarmImage,
        Filter::Holder,
        Filter::HostPorts,
        Filter::MaxReplicas,
        Filter::Volumes,
        Filter::Ingress,
        Filter::VolumeUse,
    ];

    /// Whether the result depends on the node object and the spec alone, not on what runs on the
    /// node.
    fn is_static(self) -> bool {
        match self {
            Filter::Plugins
            | Filter::Constraints
            | Filter::Platform
            | Filter::EngineVersion
            | Filter::SwarmImage
            | Filter::Holder
            | Filter::Ingress => true,
            Filter::Ready
            | Filter::Resources
            | Filter::HostPorts
            | Filter::MaxReplicas
            | Filter::Volumes
            | Filter::VolumeUse => false,
        }
    }

    /// A short name for people and programs.
    pub fn as_str(self) -> &'static str {
        match self {
            Filter::Ready => "available",
            Filter::Resources => "resources",
            Filter::Plugins => "plugins",
            Filter::Constraints => "constraints",
            Filter::Platform => "platform",
            Filter::EngineVersion => "engine-version",
            Filter::SwarmImage => "swarm-image",
            Filter::Holder => "holder",
            Filter::HostPorts => "host-ports",
            Filter::MaxReplicas => "max-replicas",
            Filter::Volumes => "volumes",
            Filter::Ingress => "ingress",
            Filter::VolumeUse => "volume-use",
        }
    }

    /// SwarmKit's words for `count` nodes that fail at this filter; tools show and match them.
    pub fn status_text(self, count: u32) -> String {
        let nodes = if count == 1 { "node" } else { "nodes" };
        match self {
            Filter::Ready => format!("{count} {nodes} not available for new tasks"),
            Filter::Resources => format!("insufficient resources on {count} {nodes}"),
            Filter::Plugins => format!("missing plugin on {count} {nodes}"),
            Filter::Constraints => {
                format!("scheduling constraints not satisfied on {count} {nodes}")
            }
            Filter::Platform => format!("unsupported platform on {count} {nodes}"),
            Filter::EngineVersion => format!("Docker Engine too old on {count} {nodes}"),
            Filter::SwarmImage => format!("no skepd that serves the image on {count} {nodes}"),
            Filter::Holder => format!("no current skepd on {count} {nodes}"),
            Filter::HostPorts => format!("host-mode port already in use on {count} {nodes}"),
            Filter::MaxReplicas => "max replicas per node limit exceed".to_owned(),
            Filter::VolumeUse => IN_USE.to_owned(),
            Filter::Ingress => format!("no address in the ingress network on {count} {nodes}"),
            Filter::Volumes => {
                format!("cannot fulfill requested CSI volume mounts on {count} {nodes}")
            }
        }
    }

    /// Returns whether the node passes this filter. `of_service` is the number of active tasks of
    /// the service on the node.
    pub fn passes(
        self,
        requirements: &Requirements,
        node: &NodeInfo,
        of_service: u32,
        volumes: &Volumes,
    ) -> bool {
        match self {
            Filter::Ready if requirements.is_attachment => node_accepts_attachments(node.object()),
            Filter::Ready => node.accepts(),
            Filter::Resources => node.has_room(&requirements.reservation),
            Filter::Plugins => {
                requirements.plugins.iter().all(|plugin| has_plugin(node.object(), plugin))
            }
            Filter::Constraints => {
                requirements.constraints.as_ref().is_some_and(|all| all.matches(node.object()))
            }
            Filter::Platform => platform_matches(&requirements.platforms, node.object()),
            Filter::EngineVersion => has_engine(node.object(), requirements.min_engine),
            Filter::SwarmImage => !requirements.has_swarm_image || can_pull(node.object()),
            Filter::Holder => !requirements.needs_holder || holder::runs_on(node.object()),
            Filter::HostPorts => node.has_free_ports(requirements),
            Filter::MaxReplicas => {
                requirements.max_replicas == 0 || u64::from(of_service) < requirements.max_replicas
            }
            Filter::Volumes | Filter::VolumeUse => {
                requirements.cluster_volumes.is_empty()
                    || volume_failure(requirements, node, volumes) != Some(self)
            }
            Filter::Ingress => {
                !requirements.ingress || includes_ingress(&node.object().attachments)
            }
        }
    }
}

/// The first filter that a node fails at; none if it can take the task.
pub type FilterVerdict = Option<Filter>;

fn volume_failure(
    requirements: &Requirements,
    node: &NodeInfo,
    volumes: &Volumes,
) -> FilterVerdict {
    let obstacle = volumes.choose(requirements, node).err()?.obstacle;
    Some(if obstacle.is_other_use() { Filter::VolumeUse } else { Filter::Volumes })
}

/// Returns the first static filter that rejects the node.
pub fn static_failure(
    requirements: &Requirements,
    node: &NodeInfo,
    volumes: &Volumes,
) -> FilterVerdict {
    let mut filters = Filter::ALL.into_iter().filter(|filter| filter.is_static());
    filters.find(|filter| !filter.passes(requirements, node, 0, volumes))
}

/// Returns the first filter that rejects the node, given the result of [`static_failure`].
pub fn first_failure(
    requirements: &Requirements,
    node: &NodeInfo,
    of_service: u32,
    volumes: &Volumes,
    static_failure: FilterVerdict,
) -> FilterVerdict {
    Filter::ALL.into_iter().find(|filter| {
        if filter.is_static() {
            static_failure == Some(*filter)
        } else {
            !filter.passes(requirements, node, of_service, volumes)
        }
    })
}

/// Whether the engine has the plugin. An engine that reports no engine at all is not asked, and one
/// that reports no log driver is too old to report them.
pub fn has_plugin(node: &Node, required: &RequiredPlugin) -> bool {
    let Some(engine) = node.description.as_ref().and_then(|d| d.engine.as_ref()) else {
        return true;
    };
    let mut of_kind =
        engine.plugins.iter().filter(|p| p.r#type == required.kind.as_str()).peekable();
    if of_kind.peek().is_none() && required.kind == PluginKind::Log {
        return true;
    }
    of_kind.any(|plugin| {
        plugin
            .name
            .strip_prefix(&required.name)
            .is_some_and(|rest| rest.is_empty() || rest == ":latest")
    })
}

/// For each filter, the number of nodes that it is the first to reject.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Failures([u32; Filter::ALL.len()]);

impl Failures {
    /// Counts a node.
    pub fn add(&mut self, verdict: FilterVerdict) {
        if let Some(filter) = verdict {
            self.0[filter as usize] += 1;
        }
    }

    /// Removes a node.
    pub fn remove(&mut self, verdict: FilterVerdict) {
        if let Some(filter) = verdict {
            self.0[filter as usize] -= 1;
        }
    }

    /// SwarmKit's explanation: the text of each filter, the one with the most nodes first. Empty
    /// without nodes.
    pub fn explanation(&self) -> String {
        let mut counts: Vec<(Filter, u32)> =
            Filter::ALL.into_iter().zip(self.0).filter(|(_, count)| *count > 0).collect();
        counts.sort_by_key(|(filter, count)| (std::cmp::Reverse(*count), *filter));
        let texts: Vec<String> = counts.iter().map(|(f, count)| f.status_text(*count)).collect();
        texts.join("; ")
    }

    /// Formats the status message of a task for which no node is suitable.
    pub fn no_suitable_node(&self) -> String {
        match self.explanation() {
            text if text.is_empty() => "no suitable node".to_owned(),
            text => format!("no suitable node ({text})"),
        }
    }
}
