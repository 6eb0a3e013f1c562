//! `skep network create`.

use skep_ctl_base::{errors::Failure, input, session::Session};
use skep_proto::swarmkit::{
    Annotations, CreateNetworkRequest, Driver, IpamOptions, NetworkSpec, network_spec::ConfigFrom,
};

use super::addresses::AddressOptions;

/// Create a network
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep network create back
  skep network create --attachable --subnet 10.5.0.0/24 --opt encrypted back")]
pub struct Create {
    /// Allow standalone containers to attach
    #[arg(long)]
    attachable: bool,
    /// Network of each engine to copy the configuration from, for drivers such as macvlan
    #[arg(long, help_heading = "Driver", value_name = "NETWORK")]
    config_from: Option<String>,
    /// Not supported: create configuration-only networks on each engine
    #[arg(long, help_heading = "Driver")]
    config_only: bool,
    /// Network driver
    #[arg(short, long, help_heading = "Driver", value_name = "NAME", default_value = "overlay")]
    driver: String,
    /// Create the ingress network, which routes published ports
    #[arg(long)]
    ingress: bool,
    /// Restrict external access to the network
    #[arg(long)]
    internal: bool,
    /// IP address management driver
    #[arg(long, help_heading = "Addresses", value_name = "NAME", default_value = "default")]
    ipam_driver: String,
    /// Set an option of the IP address management driver
    #[arg(long, help_heading = "Addresses", value_name = "KEY=VALUE", value_parser = input::label)]
    ipam_opt: Vec<String>,
    /// Enable IPv4 addresses [default: true]
    #[arg(long, help_heading = "Addresses", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    ipv4: Option<bool>,
    /// Enable IPv6 addresses
    #[arg(long, help_heading = "Addresses")]
    ipv6: bool,
    /// Add a label
    #[arg(long, value_name = "KEY=VALUE", value_parser = input::label)]
    label: Vec<String>,
    /// Set an option of the network driver
    #[arg(short, long, help_heading = "Driver", value_name = "KEY=VALUE", value_parser = input::label)]
    opt: Vec<String>,
    /// Scope of the network; must be swarm
    #[arg(long, value_name = "SCOPE")]
    scope: Option<String>,
    /// Name of the network
    name: String,
    #[command(flatten)]
    addresses: AddressOptions,
}

impl Create {
    /// Creates the network and prints its id.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let name = self.name.clone();
        if self.ipv6 && self.config_from.is_none() && !self.addresses.has_ipv6_subnet() {
            eprintln!("Warning: --ipv6 adds no subnet; give an IPv6 --subnet, such as fd00::/64");
        }
        let spec = self.spec()?;
        let request = session.connection.request(CreateNetworkRequest { spec: Some(spec) });
        let reply = session.connection.control().create_network(request).await;
        let doing = format!("create network {name}");
        let network = reply.map_err(Failure::call(doing.clone()))?.into_inner().network;
        let network = network.ok_or(Failure::Incomplete { doing, missing: "network" })?;
        session.output.line(network.id)
    }

    fn spec(self) -> Result<NetworkSpec, Failure> {
        self.belongs_to_a_swarm()?;
        let configs =
            self.addresses.configs().map_err(|error| Failure::Usage(error.to_string()))?;
        Ok(NetworkSpec {
            ipam: Some(IpamOptions {
                driver: Some(Driver {
                    name: self.ipam_driver,
                    options: input::pairs(&self.ipam_opt),
                }),
                configs,
            }),
            annotations: Some(Annotations {
                name: self.name,
                labels: input::pairs(&self.label),
                ..Annotations::default()
            }),
            driver_config: Some(Driver { name: self.driver, options: input::pairs(&self.opt) }),
            ipv6_enabled: self.ipv6,
            internal: self.internal,
            attachable: self.attachable,
            ingress: self.ingress,
            config_from: self.config_from.map(ConfigFrom::Network),
        })
    }

    /// Refuses what Docker knows of networks of a single engine.
    fn belongs_to_a_swarm(&self) -> Result<(), Failure> {
        let refused = |text: String| Err(Failure::Usage(text));
        if self.config_only {
            return refused(
                "--config-only: not supported for networks of a swarm; create the configuration on each engine with \
                 'docker network create --config-only', then use --config-from"
                    .into(),
            );
        }
        match self.scope.as_deref() {
            None | Some("swarm") => {}
            Some(scope) => {
                return refused(format!(
                    "--scope {scope}: the scope must be swarm; create networks of a single engine there, with \
                     'docker network create'"
                ));
            }
        }
        if self.ipv4 == Some(false) {
            return refused(
                "--ipv4=false: not supported; engines need IPv4 on an overlay network".into(),
            );
        }
        Ok(())
    }
}
