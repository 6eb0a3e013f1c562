//! Allocation inside a transaction: addresses for a network, an endpoint for a service, addresses
//! for a task, load balancers for a node. Missing allocations of other objects are made in the same
//! transaction: a task allocates its service and its networks first, instead of waiting for them.

use std::{net::IpAddr, sync::Arc};

use ipnet::IpNet;
use skep_objects::{network::fixed_addresses, task::task_source::TaskSource};
use skep_proto::{
    ids::{NetworkId, NodeId, TaskId},
    prost_types::Timestamp,
    swarmkit::{Network, NetworkAttachment, Node, Service, Task},
};
use skep_records::proxy_networks;
use skep_store::{Object, StoreError, Tx};

use super::{
    BlockReason,
    cache::Allocations,
    decide, endpoint, fixed,
    ipam::{Family, IpamError, Owner},
    network::{self, Kind},
    nodes,
    ports::PortTable,
};

/// Why an allocation failed. Nothing was allocated.
#[derive(Debug)]
pub(super) enum AllocError {
    /// The allocation is not possible now.
    Blocked(BlockReason),
    /// The store's own refusal.
    Store(StoreError),
}

impl From<BlockReason> for AllocError {
    fn from(reason: BlockReason) -> AllocError {
        AllocError::Blocked(reason)
    }
}

impl From<StoreError> for AllocError {
    fn from(error: StoreError) -> AllocError {
        AllocError::Store(error)
    }
}

/// Allocates within one transaction.
pub(super) struct TxAllocator<'a> {
    pub tx: &'a mut Tx,
    pub allocations: &'a mut Allocations,
    /// The ports of all services in this transaction; `None` until they are needed.
    pub ports: &'a mut Option<PortTable>,
}

impl TxAllocator<'_> {
    /// Returns the network with the ID `target`, allocating its subnets first if necessary.
    pub fn network(&mut self, target: &str) -> Result<(NetworkId, Arc<Network>), AllocError> {
        let missing = || BlockReason::NoSuchNetwork { target: target.to_owned() };
        let id: NetworkId = target.parse().map_err(|_| missing())?;
        let network = self.tx.get::<Network>(&id).ok_or_else(missing)?;
        if network::is_allocated(network) {
            return Ok((id, network.clone()));
        }
        let allocated = network::allocated(self.tx, self.allocations, id, network)
            .map_err(|reason| BlockReason::Network { id, reason: Box::new(reason) })?;
        Ok((id, self.write(allocated)?))
    }

    /// Returns the service with an up-to-date endpoint, allocating one if necessary.
    pub fn service(&mut self, service: Arc<Service>) -> Result<Arc<Service>, AllocError> {
        if let Ok(id) = service.id.parse() {
            self.allocations.ipam.reserve(id, fixed::reserved(&service));
        }
        if endpoint::is_current(self.tx, self.allocations, &service) {
            return Ok(service);
        }
        let mut networks = Vec::new();
        if skep_objects::service::needs_ingress(&service) {
            networks.push(self.ingress()?);
        }
        for config in skep_objects::service::networks(&service) {
            networks.push(self.network(&config.target)?);
        }
        let (service, freed) =
            endpoint::with_endpoint(self.tx, self.allocations, &service, &networks, self.ports)?;
        let service = self.write(service)?;
        if let Ok(id) = service.id.parse() {
            self.allocations.release(Owner::Service(id), freed);
        }
        Ok(service)
    }

    /// Allocates a task's addresses, and returns it as pending, with its networks and its service's
    /// endpoint. That endpoint must be up to date. The caller must write the task, or call
    /// [`invalidate`](Allocations::invalidate).
    pub fn task(
        &mut self,
        task: &Task,
        service: Option<&Service>,
        now: Timestamp,
    ) -> Result<Task, AllocError> {
        let mut allocated = Vec::new();
        match self.attachments(task, service, &mut allocated) {
            Ok(networks) => Ok(decide::pending(task, service, networks, now)),
            Err(error) => {
                if let Ok(id) = task.id.parse() {
                    self.allocations.release(Owner::Task(id), allocated);
                }
                Err(error)
            }
        }
    }

    /// Writes the node with a load balancer in each network that needs one. Returns what blocks the
    /// others. `used` are the networks of the node's tasks, and `expired` those in which its
    /// released address can be freed.
    pub fn node(
        &mut self,
        id: NodeId,
        used: &[NetworkId],
        expired: &[NetworkId],
    ) -> Result<Vec<BlockReason>, StoreError> {
        let Some(node) = self.tx.get::<Node>(&id).cloned() else { return Ok(Vec::new()) };

        // Every node needs the ingress network, and the networks of its tasks.
        let mut blocked = Vec::new();
        let mut wanted = Vec::new();
        let ingress = self.allocations.ingress(self.tx).map(|network| network.id.clone());
        let used = used.iter().filter(|id| self.tx.get::<Network>(id).is_some());
        let used: Vec<String> = used.map(NetworkId::to_string).collect();
        for target in ingress.into_iter().chain(used) {
            match self.network(&target) {
                Ok(network) => wanted.push(network),
                Err(AllocError::Blocked(reason)) => blocked.push(reason),
                Err(AllocError::Store(error)) => return Err(error),
            }
        }

        // Keep the existing attachments, and allocate addresses in the networks that have none.
        let kept = nodes::keep(self.tx, id, &node, &wanted, expired);
        let mut attachments = kept.attachments;
        for (network_id, network) in &wanted {
            if attachments.iter().any(|a| nodes::network_of(a) == Some(*network_id)) {
                continue;
            }
            match self.allocations.ipam.assign_each(network_id, Owner::Node(id)) {
                Ok(addresses) => attachments.push(NetworkAttachment {
                    network: Some(self.allocations.shared(*network_id, network)),
                    addresses: addresses.iter().map(ToString::to_string).collect(),
                    ..Default::default()
                }),
                Err(source) => {
                    let network = network::name(network).into_owned();
                    blocked.push(BlockReason::Addresses { network, source: Box::new(source) });
                }
            }
        }

        if attachments != node.attachments || node.attachment.is_some() {
            self.write(Node { attachments, attachment: None, ..Node::clone(&node) })?;
            self.allocations.release(Owner::Node(id), kept.freed);
        }
        Ok(blocked)
    }

    fn ingress(&mut self) -> Result<(NetworkId, Arc<Network>), AllocError> {
        let ingress = self.allocations.ingress(self.tx).ok_or(BlockReason::NoIngressNetwork)?;
        let id = ingress.id.clone();
        self.network(&id)
    }

    fn attachments(
        &mut self,
        task: &Task,
        service: Option<&Service>,
        allocated: &mut Vec<(NetworkId, IpAddr)>,
    ) -> Result<Vec<NetworkAttachment>, AllocError> {
        let Ok(id) = task.id.parse::<TaskId>() else { return Ok(task.networks.clone()) };
        let mut attachments = Vec::new();
        if !task.networks.is_empty() {
            // Kept by an earlier leader.
            for attachment in &task.networks {
                let target = attachment.network.as_ref().map_or("", |network| &network.id);
                attachments.push(self.attach(
                    (id, task),
                    Err(target),
                    attachment.clone(),
                    allocated,
                )?);
            }
            return Ok(attachments);
        }
        if service.is_some_and(skep_objects::service::needs_ingress) {
            let network = self.ingress()?;
            attachments.push(self.attach(
                (id, task),
                Ok(network),
                NetworkAttachment::default(),
                allocated,
            )?);
        }
        let of_task = task.spec.as_ref().map_or(&[][..], |spec| &spec.networks);
        // Old clients name the networks outside of the task's part of the spec.
        let spec = service.and_then(|service| TaskSource::of_task(service, task).spec());
        let of_service = spec.map_or(&[][..], |spec| &spec.networks);
        let configs = if of_task.is_empty() { of_service } else { of_task };
        for config in configs {
            let attachment = NetworkAttachment {
                network: None,
                addresses: config.addresses.clone(),
                aliases: config.aliases.clone(),
                driver_attachment_opts: config.driver_attachment_opts.clone(),
            };
            attachments.push(self.attach(
                (id, task),
                Err(&config.target),
                attachment,
                allocated,
            )?);
        }
        let unnamed = service.map(|service| proxy_networks::beyond_spec(self.tx, service, configs));
        for target in unnamed.unwrap_or_default() {
            let attachment = NetworkAttachment::default();
            attachments.push(self.attach((id, task), Err(&target), attachment, allocated)?);
        }
        Ok(attachments)
    }

    /// Returns the attachment with its network filled in. In an overlay network it also gets
    /// addresses: the requested ones, and one of each remaining family of the network.
    fn attach(
        &mut self,
        (task_id, task): (TaskId, &Task),
        network: Result<(NetworkId, Arc<Network>), &str>,
        attachment: NetworkAttachment,
        allocated: &mut Vec<(NetworkId, IpAddr)>,
    ) -> Result<NetworkAttachment, AllocError> {
        let (id, network) = match network {
            Ok(network) => network,
            Err(target) => self.network(target)?,
        };
        let shared = Some(self.allocations.shared(id, &network));
        if Kind::of(&network) != Kind::Overlay {
            return Ok(NetworkAttachment { network: shared, ..attachment });
        }

        let owner = Owner::Task(task_id);
        let name = || network::name(&network).into_owned();
        let none = |source| BlockReason::Addresses { network: name(), source: Box::new(source) };

        // Claim the requested addresses.
        let mut addresses = Vec::with_capacity(1);
        let mut named = Vec::new();
        for text in &attachment.addresses {
            let address = fixed_addresses::parse(text)
                .ok_or_else(|| BlockReason::NotAnAddress { network: name(), text: text.clone() })?;
            let held = self.allocations.ipam.owner(&id, address) == Some(owner);
            let claimed = self.claim(task, owner, id, address).map_err(none)?;
            if !held {
                allocated.push((id, address));
            }
            named.push(Family::of(&claimed));
            addresses.push(claimed.to_string());
        }

        // Allocate one address of each family that was not requested.
        let mut families: Vec<Family> = Vec::new();
        for family in network::families(&network) {
            if named.contains(&family) || families.contains(&family) {
                continue;
            }
            families.push(family);
            let address = self.allocations.ipam.assign(&id, owner, Some(family)).map_err(none)?;
            allocated.push((id, address.addr()));
            addresses.push(address.to_string());
        }

        Ok(NetworkAttachment { network: shared, addresses, ..attachment })
    }

    /// Gives a task, which is `owner`, the address that it asks for.
    fn claim(
        &mut self,
        task: &Task,
        owner: Owner,
        network: NetworkId,
        address: IpAddr,
    ) -> Result<IpNet, IpamError> {
        // A plain container must not take the address of a service that is stopped.
        if task.service_id.is_empty()
            && let Some(service) = fixed::service_with(self.tx, network, address)
        {
            let assignee = Owner::Service(service);
            return Err(IpamError::AddressInUse { network, address, assignee });
        }
        match self.allocations.share(self.tx, task, network, address) {
            Some(shared) => Ok(shared),
            None => self.allocations.ipam.claim(&network, owner, address),
        }
    }

    fn write<T: Object>(&mut self, object: T) -> Result<Arc<T>, StoreError> {
        self.tx.update(object).inspect_err(|_| self.allocations.invalidate())
    }
}
