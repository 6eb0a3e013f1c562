//! The changes that deployments make.

use std::{collections::BTreeMap, sync::Arc};

use skep_proto::swarmkit::{Network, NetworkSpec, Service, ServiceSpec};

use crate::{
    content::name,
    payload::{Payload, StoredPayload},
    swarm::name_of,
};

/// One change. Those of a list are made in order, until one fails that is not [`Write::Optional`].
#[derive(Clone)]
pub enum Write {
    CreateNetwork(NetworkSpec),
    RemoveNetwork(Arc<Network>),
    CreatePayload(Payload),
    /// Replaces the labels of a secret or config.
    Relabel(StoredPayload, BTreeMap<String, String>),
    RemovePayload(StoredPayload),
    CreateService(ServiceSpec),
    /// Replaces the spec of a service, unless it has changed since it was read.
    UpdateService(Arc<Service>, ServiceSpec),
    /// Updates a service in a rollback, which has no canaries.
    RevertService(Arc<Service>, ServiceSpec),
    RemoveService(Arc<Service>),
    /// Changes a deployment or its content.
    Resource(skep_records::Write),
    /// A change that managers may refuse, such as the removal of a secret that a stopping task
    /// still uses.
    Optional(Box<Write>),
}

impl Write {
    /// Marks this write as one that may be refused.
    pub(crate) fn optional(self) -> Write {
        Write::Optional(Box::new(self))
    }

    /// Describes the write for an error message, such as `create service web`.
    pub fn describe(&self) -> String {
        let payload =
            |verb, payload: &Payload| format!("{verb} {} {}", payload.kind.noun(), payload.name);
        match self {
            Write::CreateNetwork(spec) => {
                format!("create network {}", spec.annotations.as_ref().map_or("", |a| &a.name))
            }
            Write::RemoveNetwork(network) => format!("remove network {}", name_of(&**network)),
            Write::CreatePayload(new) => payload("create", new),
            Write::Relabel(stored, _) => payload("update", &stored.payload),
            Write::RemovePayload(stored) => payload("remove", &stored.payload),
            Write::CreateService(spec) => format!("create service {}", name(Some(spec))),
            Write::UpdateService(service, _) | Write::RevertService(service, _) => {
                format!("update service {}", name_of(&**service))
            }
            Write::RemoveService(service) => format!("remove service {}", name_of(&**service)),
            Write::Resource(_) => "store the deployment".to_owned(),
            Write::Optional(write) => write.describe(),
        }
    }
}
