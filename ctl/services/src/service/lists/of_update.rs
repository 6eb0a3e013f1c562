//! The lists as `service update` takes them: values to add or change, and keys of values to remove.

use skep_ctl_base::{input::label, name_arg::NameArg};
use skep_proto::swarmkit::{
    GenericResource, Mount, NetworkAttachmentConfig, PlacementPreference, container_spec::Ulimit,
};

use super::{
    changes::ListChanges,
    env,
    keyed::Change,
    mounts,
    references::{self, FileReference},
    values,
};
use crate::service::ports::{self, PortKey, Published};

/// Changes of lists; each option may be given several times. An option `…-add` also replaces.
#[derive(Debug, clap::Args)]
pub struct UpdateLists {
    /// Add a Linux capability
    #[arg(long, value_name = "CAPABILITY", value_parser = values::word, help_heading = "Container")]
    cap_add: Vec<String>,
    /// Drop a Linux capability
    #[arg(long, value_name = "CAPABILITY", value_parser = values::word, help_heading = "Container")]
    cap_drop: Vec<String>,
    /// Provide a config: NAME or source=NAME,target=PATH,mode=0444
    #[arg(long, value_name = "CONFIG", value_parser = references::file_reference, add = NameArg::CONFIG, display_order = 10)]
    config_add: Vec<FileReference>,
    /// Remove a config
    #[arg(long, value_name = "NAME", add = NameArg::CONFIG, display_order = 10)]
    config_rm: Vec<String>,
    /// Placement constraint, such as node.role==worker
    #[arg(long, value_name = "EXPRESSION", help_heading = "Placement")]
    constraint_add: Vec<String>,
    /// Remove a placement constraint
    #[arg(long, value_name = "EXPRESSION", help_heading = "Placement")]
    constraint_rm: Vec<String>,
    /// Add or update a container label
    #[arg(long, value_name = "KEY=VALUE", value_parser = label, help_heading = "Container")]
    container_label_add: Vec<String>,
    /// Remove a container label
    #[arg(long, value_name = "KEY", value_parser = values::key, help_heading = "Container")]
    container_label_rm: Vec<String>,
    /// Add a custom DNS server
    #[arg(long, value_name = "ADDR", value_parser = values::dns, help_heading = "Name resolution")]
    dns_add: Vec<String>,
    /// Add a DNS option
    #[arg(long, value_name = "OPTION", value_parser = values::given, help_heading = "Name resolution")]
    dns_option_add: Vec<String>,
    /// Remove a DNS option
    #[arg(long, value_name = "OPTION", help_heading = "Name resolution")]
    dns_option_rm: Vec<String>,
    /// Remove a custom DNS server
    #[arg(long, value_name = "ADDR", help_heading = "Name resolution")]
    dns_rm: Vec<String>,
    /// Add a DNS search domain
    #[arg(long, value_name = "DOMAIN", value_parser = values::domain, help_heading = "Name resolution")]
    dns_search_add: Vec<String>,
    /// Remove a DNS search domain
    #[arg(long, value_name = "DOMAIN", help_heading = "Name resolution")]
    dns_search_rm: Vec<String>,
    /// Add or update an environment variable; without =VALUE, copy it from this shell
    #[arg(long, value_name = "NAME=VALUE", value_parser = env::variable, display_order = 5)]
    env_add: Vec<String>,
    /// Remove an environment variable
    #[arg(long, value_name = "NAME", value_parser = values::key, display_order = 5)]
    env_rm: Vec<String>,
    /// Add or update a generic resource reservation, such as gpu=2
    #[arg(long, value_name = "KIND=NUMBER", value_parser = values::generic_resource, help_heading = "Placement")]
    generic_resource_add: Vec<GenericResource>,
    /// Remove a generic resource reservation
    #[arg(long, value_name = "KIND", value_parser = values::key, help_heading = "Placement")]
    generic_resource_rm: Vec<String>,
    /// Add a supplementary group of the user
    #[arg(long, value_name = "GROUP", value_parser = values::word, help_heading = "Container")]
    group_add: Vec<String>,
    /// Remove a supplementary group of the user
    #[arg(long, value_name = "GROUP", help_heading = "Container")]
    group_rm: Vec<String>,
    /// Add a custom host-to-IP mapping
    #[arg(long, value_name = "NAME:ADDR", value_parser = values::host, help_heading = "Container")]
    host_add: Vec<String>,
    /// Remove a custom host-to-IP mapping
    #[arg(long, value_name = "NAME[:ADDR]", value_parser = values::host_to_remove, help_heading = "Container")]
    host_rm: Vec<String>,
    /// Add or update a service label
    #[arg(long, value_name = "KEY=VALUE", value_parser = label, display_order = 11)]
    label_add: Vec<String>,
    /// Remove a service label
    #[arg(long, value_name = "KEY", value_parser = values::key, display_order = 11)]
    label_rm: Vec<String>,
    /// Add or update a mount: type=bind|volume|tmpfs,source=…,target=…,readonly
    #[arg(long, value_name = "MOUNT", value_parser = mounts::mount, display_order = 7)]
    mount_add: Vec<Mount>,
    /// Remove a mount by its target path
    #[arg(long, value_name = "TARGET", value_parser = values::target, display_order = 7)]
    mount_rm: Vec<String>,
    /// Attach to a network: NAME or name=NAME,alias=…,driver-opt=KEY=VALUE
    #[arg(long, value_name = "NETWORK", value_parser = references::network, add = NameArg::NETWORK, display_order = 8)]
    network_add: Vec<NetworkAttachmentConfig>,
    /// Detach from a network
    #[arg(long, value_name = "NETWORK", add = NameArg::NETWORK, display_order = 8)]
    network_rm: Vec<String>,
    /// Placement preference: spread=node.labels.KEY
    #[arg(long, value_name = "SPREAD", value_parser = values::placement_preference, help_heading = "Placement")]
    placement_pref_add: Vec<PlacementPreference>,
    /// Remove a placement preference
    #[arg(long, value_name = "SPREAD", value_parser = values::old_preference, help_heading = "Placement")]
    placement_pref_rm: Vec<PlacementPreference>,
    /// Publish a port or range: TARGET, PUBLISHED:TARGET[/udp] or
    /// published=…,target=…,protocol=…,mode=ingress|host
    #[arg(long, value_name = "PORT", value_parser = ports::parse, display_order = 6)]
    publish_add: Vec<Published>,
    /// Remove a published port by its target: TARGET or TARGET/udp
    #[arg(long, value_name = "TARGET", value_parser = ports::key, display_order = 6)]
    publish_rm: Vec<PortKey>,
    /// Provide a secret: NAME or source=NAME,target=PATH,mode=0400
    #[arg(long, value_name = "SECRET", value_parser = references::file_reference, add = NameArg::SECRET, display_order = 9)]
    secret_add: Vec<FileReference>,
    /// Remove a secret
    #[arg(long, value_name = "NAME", add = NameArg::SECRET, display_order = 9)]
    secret_rm: Vec<String>,
    /// Add or update a kernel parameter (sysctl)
    #[arg(long, value_name = "KEY=VALUE", value_parser = values::sysctl, help_heading = "Container")]
    sysctl_add: Vec<String>,
    /// Remove a kernel parameter (sysctl)
    #[arg(long, value_name = "KEY", value_parser = values::key, help_heading = "Container")]
    sysctl_rm: Vec<String>,
    /// Add or update a ulimit: NAME=SOFT or NAME=SOFT:HARD
    #[arg(long, value_name = "LIMIT", value_parser = values::ulimit, help_heading = "Container")]
    ulimit_add: Vec<Ulimit>,
    /// Remove a ulimit
    #[arg(long, value_name = "NAME", value_parser = values::key, help_heading = "Container")]
    ulimit_rm: Vec<String>,
}

impl UpdateLists {
    /// Converts the options to list changes.
    pub(crate) fn lists(&self) -> ListChanges {
        macro_rules! change {
            ($add:ident, $remove:ident) => {
                Change { add: self.$add.clone(), remove: self.$remove.clone() }
            };
        }
        // Constraints are the same however much white space is in them.
        let squeezed = |text: &String| text.split_whitespace().collect::<String>();
        ListChanges {
            cap_add: self.cap_add.clone(),
            cap_drop: self.cap_drop.clone(),
            config: change!(config_add, config_rm),
            constraint: Change {
                add: self.constraint_add.clone(),
                remove: self.constraint_rm.iter().map(squeezed).collect(),
            },
            container_label: change!(container_label_add, container_label_rm),
            dns: change!(dns_add, dns_rm),
            dns_option: change!(dns_option_add, dns_option_rm),
            dns_search: change!(dns_search_add, dns_search_rm),
            env: change!(env_add, env_rm),
            generic_resource: change!(generic_resource_add, generic_resource_rm),
            group: change!(group_add, group_rm),
            host: change!(host_add, host_rm),
            label: change!(label_add, label_rm),
            mount: change!(mount_add, mount_rm),
            network: change!(network_add, network_rm),
            placement_pref: change!(placement_pref_add, placement_pref_rm),
            publish: Change {
                add: self.publish_add.iter().flat_map(|ports| ports.0.clone()).collect(),
                remove: self.publish_rm.clone(),
            },
            secret: change!(secret_add, secret_rm),
            sysctl: change!(sysctl_add, sysctl_rm),
            ulimit: change!(ulimit_add, ulimit_rm),
            credential_config: None,
        }
    }
}
