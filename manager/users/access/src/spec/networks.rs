//! Networks, the names of a service on a shared one, and published ports.

use std::collections::BTreeSet;

use skep_objects::{
    https::{project_networks, proxy},
    labels::{self, RESERVED_ADDRESSES},
    network::dns_names::{attachments, on_network},
    quote::bare,
};
use skep_proto::swarmkit::{Network, NetworkSpec, Service, ServiceSpec};
use skep_records::{ReadResult as _, projects};
use skep_store::By;

use super::{Checked, Checker, Forbidden, never};
use crate::{
    policy::{Exception, Feature},
    scope::stack_of,
};

const NETWORK_OPTIONS: [&str; 2] = ["encrypted", "com.docker.network.driver.mtu"];

impl Checker<'_> {
    pub(super) fn network_fields(&self, spec: &NetworkSpec) -> Checked {
        never(spec.ingress, "an ingress network")?;
        never(spec.config_from.is_some(), "a network with the configuration of another")?;
        if let Some(driver) = &spec.driver_config {
            never(
                !["", "overlay"].contains(&driver.name.as_str()),
                &format!("the network driver {}", bare(&driver.name)),
            )?;
            let mut options = driver.options.keys();
            options.try_for_each(|option| {
                never(
                    !NETWORK_OPTIONS.contains(&option.as_str()),
                    &format!("the network option {}", bare(option)),
                )
            })?;
        }
        let Some(ipam) = &spec.ipam else { return Ok(()) };
        let is_default = ipam.driver.iter().all(|driver| {
            ["", "default"].contains(&driver.name.as_str()) && driver.options.is_empty()
        });
        never(!is_default, "an IPAM driver or its options")?;
        self.subnets(ipam.configs.iter().map(|config| config.subnet.as_str()))
    }

    /// A stack may have the subnets that its adoption has kept. Only a user who may choose subnets
    /// can add one to that record.
    pub(super) fn subnets<'s>(&self, mut subnets: impl Iterator<Item = &'s str>) -> Checked {
        let record = projects::record(self.tables, self.stack).unreadable_as_absent();
        let kept = record.and_then(|it| it.adoption).map(|it| it.subnets).unwrap_or_default();
        let has_other = subnets.any(|subnet| kept.iter().all(|it| it.subnet != subnet));
        self.needs_feature(has_other, Feature::Subnets, "a subnet of its own choice")
    }

    pub(super) fn ports(&self, spec: &ServiceSpec) -> Checked {
        let mut ports = spec
            .endpoint
            .iter()
            .flat_map(|endpoint| &endpoint.ports)
            .map(|port| port.published_port)
            .chain(
                skep_objects::network::local_ports::of(spec)
                    .into_iter()
                    .map(|it| it.address.port().into()),
            );
        ports.try_for_each(|port| match port {
            0 => self.needs(Exception::Ports(0..=0), "publishing a random port"),
            port => self.needs(Exception::Ports(port..=port), &format!("publishing port {port}")),
        })
    }

    pub(super) fn attachments(&self, old: Option<&ServiceSpec>, spec: &ServiceSpec) -> Checked {
        for attachment in attachments(spec) {
            self.reference::<Network>(self.counts_as(&attachment.target))?;
            never(
                !attachment.driver_attachment_opts.is_empty(),
                "a driver option of a network attachment",
            )?;
            self.needs_feature(
                !attachment.addresses.is_empty()
                    || labels::text(spec, RESERVED_ADDRESSES).is_some(),
                Feature::Subnets,
                "an address of its own choice",
            )?;
            let Some(network) = self.tables.get_text::<Network>(&attachment.target) else {
                continue;
            };
            let known = old.map(|old| on_network(old, &network.id)).unwrap_or_default();
            self.new_names(network, &on_network(spec, &network.id) - &known)?;
        }
        Ok(())
    }

    /// Returns the ID of the network whose exception applies. That for the proxy's shared network
    /// also covers its networks for projects; the leader gives each to only one stack.
    fn counts_as<'n>(&'n self, network_id: &'n str) -> &'n str {
        let network = self.tables.get_text::<Network>(network_id);
        let is_for_project =
            network.is_some_and(|it| project_networks::is_name(skep_objects::names::network(it)));
        let shared = || self.tables.find_one::<Network>(By::Name(proxy::STACK.to_owned()));
        is_for_project.then(shared).flatten().map_or(network_id, |shared| &shared.id)
    }

    /// New names must not take the lookups of others. Those that it had stay, so that a later
    /// service cannot lock it out.
    fn new_names(&self, network: &Network, names: BTreeSet<String>) -> Checked {
        if names.is_empty() {
            return Ok(());
        }

        let taken = self.names_of_others(&network.id);
        for name in names {
            let may_be_public = name.contains(['.', '{']);
            if may_be_public && stack_of(network) != Some(self.stack) {
                return Err(Forbidden(format!(
                    "on a shared network, the alias or host name {} must have no dot and no template",
                    bare(&name)
                )));
            }

            let service = name.trim_start_matches("tasks.");
            let is_reserved =
                service.split_once('_').is_some_and(|(stack, _)| self.is_stack(stack));
            let is_own = service.starts_with(&format!("{}_", self.stack.to_ascii_lowercase()));
            let why = if taken.contains(&name) || is_reserved && !is_own {
                format!(
                    "another stack has the name {}, so a lookup could reach either",
                    bare(&name)
                )
            } else if may_be_public && !taken.is_empty() {
                format!("the name {} would take lookups of another stack", bare(&name))
            } else {
                continue;
            };

            if !self.has(Feature::Aliases) {
                self.lacks(
                    format!("{why} (rename the service, its alias or its host name)"),
                    Exception::Feature(Feature::Aliases),
                )?;
            }
        }
        Ok(())
    }

    /// Returns the names that services of other stacks on this network can look up. A container
    /// queries all of its networks, so the names on their other networks count too.
    fn names_of_others(&self, network_id: &str) -> BTreeSet<String> {
        let others_on = |id: &str| {
            let on = |id| self.tables.find::<Service>(By::ReferencedNetwork(id));
            let others = id
                .parse()
                .into_iter()
                .flat_map(on)
                .filter(|other| stack_of(&***other) != Some(self.stack));
            others.filter_map(|other| other.spec.as_ref())
        };
        let networks: BTreeSet<&String> = others_on(network_id)
            .flat_map(attachments)
            .map(|attachment| &attachment.target)
            .collect();
        networks
            .into_iter()
            .flat_map(|id| others_on(id).flat_map(|other| on_network(other, id)))
            .collect()
    }
}
