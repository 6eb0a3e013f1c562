//! The lists as `service create` takes them: values only.

use std::path::PathBuf;

use skep_ctl_base::{errors::Failure, input::label, name_arg::NameArg};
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
use crate::service::ports::{self, Published};

/// Values of lists; each option may be given several times.
#[derive(Debug, clap::Args)]
pub struct CreateLists {
    /// Add a Linux capability
    #[arg(long, value_name = "CAPABILITY", value_parser = values::word, help_heading = "Container")]
    cap_add: Vec<String>,
    /// Drop a Linux capability
    #[arg(long, value_name = "CAPABILITY", value_parser = values::word, help_heading = "Container")]
    cap_drop: Vec<String>,
    /// Provide a config: NAME or source=NAME,target=PATH,mode=0444
    #[arg(long, value_name = "CONFIG", value_parser = references::file_reference, add = NameArg::CONFIG, display_order = 10)]
    config: Vec<FileReference>,
    /// Placement constraint, such as node.role==worker
    #[arg(long, value_name = "EXPRESSION", display_order = 12)]
    constraint: Vec<String>,
    /// Add a container label
    #[arg(long, value_name = "KEY=VALUE", value_parser = label, help_heading = "Container")]
    container_label: Vec<String>,
    /// Custom DNS server
    #[arg(long, value_name = "ADDR", value_parser = values::dns, help_heading = "Name resolution")]
    dns: Vec<String>,
    /// DNS option
    #[arg(long, value_name = "OPTION", value_parser = values::given, help_heading = "Name resolution")]
    dns_option: Vec<String>,
    /// DNS search domain
    #[arg(long, value_name = "DOMAIN", value_parser = values::domain, help_heading = "Name resolution")]
    dns_search: Vec<String>,
    /// Set an environment variable; without =VALUE, copy it from this shell
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = env::variable, display_order = 5)]
    env: Vec<String>,
    /// Read environment variables from a file
    #[arg(long, value_name = "FILE", display_order = 5)]
    env_file: Vec<PathBuf>,
    /// Generic resource reservation, such as gpu=2
    #[arg(long, value_name = "KIND=NUMBER", value_parser = values::generic_resource, help_heading = "Placement")]
    generic_resource: Vec<GenericResource>,
    /// Supplementary group of the user
    #[arg(long, value_parser = values::word, help_heading = "Container")]
    group: Vec<String>,
    /// Custom host-to-IP mapping, NAME:ADDR
    #[arg(long, value_name = "NAME:ADDR", value_parser = values::host, help_heading = "Container")]
    host: Vec<String>,
    /// Add a service label
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = label, display_order = 11)]
    label: Vec<String>,
    /// Attach a filesystem mount: type=bind|volume|tmpfs,source=…,target=…,readonly
    #[arg(long, value_name = "MOUNT", value_parser = mounts::mount, display_order = 7)]
    mount: Vec<Mount>,
    /// Attach to a network: NAME or name=NAME,alias=…,driver-opt=KEY=VALUE
    #[arg(long, value_name = "NETWORK", value_parser = references::network, add = NameArg::NETWORK, display_order = 8)]
    network: Vec<NetworkAttachmentConfig>,
    /// Placement preference: spread=node.labels.KEY
    #[arg(long, value_name = "SPREAD", value_parser = values::placement_preference, help_heading = "Placement")]
    placement_pref: Vec<PlacementPreference>,
    /// Publish a port or range: TARGET, PUBLISHED:TARGET[/udp] or
    /// published=…,target=…,protocol=…,mode=ingress|host
    #[arg(short, long, value_name = "PORT", value_parser = ports::parse, display_order = 6)]
    publish: Vec<Published>,
    /// Provide a secret: NAME or source=NAME,target=PATH,mode=0400
    #[arg(long, value_name = "SECRET", value_parser = references::file_reference, add = NameArg::SECRET, display_order = 9)]
    secret: Vec<FileReference>,
    /// Kernel parameter (sysctl)
    #[arg(long, value_name = "KEY=VALUE", value_parser = values::sysctl, help_heading = "Container")]
    sysctl: Vec<String>,
    /// Ulimit: NAME=SOFT or NAME=SOFT:HARD
    #[arg(long, value_name = "LIMIT", value_parser = values::ulimit, help_heading = "Container")]
    ulimit: Vec<Ulimit>,
}

impl CreateLists {
    /// Converts the options to list changes, and reads the files that they name.
    pub(crate) fn lists(&self) -> Result<ListChanges, Failure> {
        // Variables on the command line override those from files.
        let mut env = env::in_files(&self.env_file)?;
        env.extend(self.env.iter().cloned());
        Ok(ListChanges {
            cap_add: self.cap_add.clone(),
            cap_drop: self.cap_drop.clone(),
            config: Change::adding(self.config.clone()),
            constraint: Change::adding(self.constraint.clone()),
            container_label: Change::adding(self.container_label.clone()),
            dns: Change::adding(self.dns.clone()),
            dns_option: Change::adding(self.dns_option.clone()),
            dns_search: Change::adding(self.dns_search.clone()),
            env: Change::adding(env),
            generic_resource: Change::adding(self.generic_resource.clone()),
            group: Change::adding(self.group.clone()),
            host: Change::adding(self.host.clone()),
            label: Change::adding(self.label.clone()),
            mount: Change::adding(self.mount.clone()),
            network: Change::adding(self.network.clone()),
            placement_pref: Change::adding(self.placement_pref.clone()),
            publish: Change::adding(
                self.publish.iter().flat_map(|ports| ports.0.clone()).collect(),
            ),
            secret: Change::adding(self.secret.clone()),
            sysctl: Change::adding(self.sysctl.clone()),
            ulimit: Change::adding(self.ulimit.clone()),
            credential_config: None,
        })
    }
}
