//! All changes of the lists of a spec, and how they are applied.

use std::collections::{HashMap, hash_map::Entry};

use skep_ctl_base::{connect::Connection, errors::Failure};
use skep_proto::swarmkit::{
    Config, EndpointSpec, GenericResource, Mount, Network, NetworkAttachmentConfig,
    PlacementPreference, PortConfig, Secret, ServiceSpec, container_spec::Ulimit,
};

use super::{
    capabilities,
    keyed::{Change, key_of_pair},
    references::{self, look_up},
    values,
};
use crate::service::{options::container_of, ports::PortKey};

/// The changes to each list of a spec.
#[derive(Debug, Default)]
pub struct ListChanges {
    pub cap_add: Vec<String>,
    pub cap_drop: Vec<String>,
    pub config: Change<references::FileReference>,
    pub constraint: Change<String>,
    pub container_label: Change<String>,
    pub dns: Change<String>,
    pub dns_option: Change<String>,
    pub dns_search: Change<String>,
    pub env: Change<String>,
    pub generic_resource: Change<GenericResource>,
    pub group: Change<String>,
    pub host: Change<String>,
    pub label: Change<String>,
    pub mount: Change<Mount>,
    pub network: Change<NetworkAttachmentConfig>,
    pub placement_pref: Change<PlacementPreference, PlacementPreference>,
    pub publish: Change<PortConfig, PortKey>,
    pub secret: Change<references::FileReference>,
    pub sysctl: Change<String>,
    pub ulimit: Change<Ulimit>,
    /// The config that holds the credentials of the container's user (Windows).
    pub credential_config: Option<String>,
}

/// The secrets, configs and networks that the options name.
#[derive(Debug, Default)]
pub struct Resolved {
    pub secrets: references::Objects,
    pub configs: references::Objects,
    pub networks: references::Objects,
}

impl ListChanges {
    /// Looks up the secrets, configs and networks that are named.
    pub async fn look_up(&self, connection: &Connection) -> Result<Resolved, Failure> {
        let secrets = self.secret.add.iter().map(|given| &given.source);
        let configs = self.config.add.iter().map(|given| &given.source);
        let configs = configs.chain(&self.credential_config);
        let networks = self.network.add.iter().map(|given| &given.target);
        references::warn_about_modes(self.secret.add.iter().chain(&self.config.add));
        Ok(Resolved {
            secrets: look_up::<Secret>(connection, secrets, &self.secret.remove).await?,
            configs: look_up::<Config>(connection, configs, &self.config.remove).await?,
            networks: look_up::<Network>(connection, networks, &self.network.remove).await?,
        })
    }

    /// Makes the changes.
    pub fn apply(&self, found: &Resolved, spec: &mut ServiceSpec) -> Result<(), Failure> {
        let annotations = spec.annotations.get_or_insert_default();
        self.label.apply_to_map(&mut annotations.labels);
        self.apply_to_ports(&mut spec.endpoint);

        // Where old clients put a service's networks; the managers look there only while the task
        // names none.
        let networks_of_service = spec.networks.clone();
        let task = spec.task.get_or_insert_default();
        if !self.constraint.is_empty() || !self.placement_pref.is_empty() {
            let placement = task.placement.get_or_insert_default();
            self.constraint.apply(&mut placement.constraints, |c| c.split_whitespace().collect());
            placement
                .preferences
                .retain(|preference| !self.placement_pref.remove.contains(preference));
            placement.preferences.extend(self.placement_pref.add.iter().cloned());
        }
        if !self.generic_resource.is_empty() {
            let resources = task.resources.get_or_insert_default();
            let reserved = resources.reservations.get_or_insert_default();
            self.generic_resource.apply(&mut reserved.generic, values::generic_kind);
        }
        if !self.network.is_empty() {
            if task.networks.is_empty() {
                task.networks = networks_of_service;
            }
            references::networks(&found.networks, &self.network, &mut task.networks)?;
        }

        let container = container_of(task)?;
        self.env.apply(&mut container.env, |variable| key_of_pair(variable));
        self.container_label.apply_to_map(&mut container.labels);
        self.sysctl.apply_to_map(&mut container.sysctls);
        self.group.apply(&mut container.groups, String::clone);
        let removed = |host: &String| self.host.remove.iter().any(|r| values::names_host(r, host));
        container.hosts.retain(|host| !removed(host));
        Change::adding(self.host.add.clone()).apply(&mut container.hosts, String::clone);
        self.mount
            .apply(&mut container.mounts, |mount| mount.target.trim_end_matches('/').to_owned());
        self.ulimit.apply(&mut container.ulimits, |ulimit| ulimit.name.clone());
        if !(self.dns.is_empty() && self.dns_option.is_empty() && self.dns_search.is_empty()) {
            let dns = container.dns_config.get_or_insert_default();
            self.dns.apply(&mut dns.nameservers, String::clone);
            self.dns_option.apply(&mut dns.options, String::clone);
            self.dns_search.apply(&mut dns.search, String::clone);
        }
        capabilities::apply(
            &self.cap_add,
            &self.cap_drop,
            &mut container.capability_add,
            &mut container.capability_drop,
        );
        references::secrets(&found.secrets, &self.secret, &mut container.secrets)?;
        references::configs(&found.configs, &self.config, &mut container.configs)?;
        match &self.credential_config {
            Some(given) => references::credentials(&found.configs, given, container),
            None => Ok(()),
        }
    }

    /// Names the config that holds the credentials of the container's user.
    pub fn with_credentials(self, config: Option<&str>) -> ListChanges {
        ListChanges { credential_config: config.map(str::to_owned), ..self }
    }

    /// Returns the `--…-rm` options whose value matches nothing in the spec.
    pub fn unmatched_removals(&self, found: &Resolved, spec: &ServiceSpec) -> Vec<String> {
        // `apply` creates the parts that it looks into, which must not count as a change.
        let mut before = spec.clone();
        before.annotations.get_or_insert_default();
        before.endpoint.get_or_insert_default();
        let task = before.task.get_or_insert_default();
        task.placement.get_or_insert_default();
        task.resources.get_or_insert_default().reservations.get_or_insert_default();
        if task.networks.is_empty() {
            task.networks.clone_from(&spec.networks);
        }
        if let Ok(container) = container_of(task) {
            container.dns_config.get_or_insert_default();
        }
        let changes_nothing = |changes: ListChanges| {
            let mut after = before.clone();
            changes.apply(found, &mut after).is_ok() && after == before
        };
        let mut unmatched = Vec::new();
        macro_rules! check {
            ($($list:ident),*) => {$(
                let only = |key| ListChanges { $list: Change { add: Vec::new(), remove: vec![key] }, ..ListChanges::default() };
                if self.$list.remove.iter().cloned().map(only).any(changes_nothing) {
                    unmatched.push(format!("--{}-rm", stringify!($list).replace('_', "-")));
                }
            )*};
        }
        check!(
            config,
            constraint,
            container_label,
            dns,
            dns_option,
            dns_search,
            env,
            generic_resource,
            group,
            host
        );
        check!(label, mount, network, placement_pref, publish, secret, sysctl, ulimit);
        unmatched
    }

    fn apply_to_ports(&self, endpoint: &mut Option<EndpointSpec>) {
        if self.publish.is_empty() {
            return;
        }
        let ports = &mut endpoint.get_or_insert_with(EndpointSpec::default).ports;
        ports.retain(|port| !self.publish.remove.iter().any(|key| key.names(port)));
        // An added port replaces one with the same target, protocol, mode and published port.
        let way = |p: &PortConfig| (p.target_port, p.protocol, p.publish_mode, p.published_port);
        let mut places: HashMap<_, usize> =
            ports.iter().enumerate().rev().map(|(at, port)| (way(port), at)).collect();
        for port in &self.publish.add {
            match places.entry(way(port)) {
                Entry::Occupied(place) => ports[*place.get()].clone_from(port),
                Entry::Vacant(place) => {
                    place.insert(ports.len());
                    ports.push(port.clone());
                }
            }
        }
    }
}
