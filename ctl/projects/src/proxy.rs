//! `skep proxy`: stock Traefik as an ordinary stack.

use std::time::Duration;

use ipnet::IpNet;
use skep_client::machines::StoredNodes as _;
use skep_compose::ProxyFile;
use skep_ctl_base::{
    connect::Connection,
    errors::Failure,
    objects::{Selection, Stored as _},
    resolve::named,
    session::Session,
    stored,
};
use skep_ctl_operations::dry_run::DryRun;
use skep_ctl_services::certificate::{self, AccountOptions};
use skep_input::{InvalidValue, duration::duration};
use skep_objects::{
    https::{
        project_networks,
        proxy::{self, ProxySettings, SERVICE, STACK},
        router_names,
    },
    images::auto_update::schedule_in,
    labels::{self, AUTO_UPDATE},
    network::{overlay::MTU_OPTION, ports},
    node::is_up_to_date,
    service::networks,
};
use skep_proto::swarmkit::{
    Network, NodeRole, Service, ServiceSpec, list_nodes_request::Filters, port_config::Protocol,
};

use crate::{
    sequence::Sequence,
    stack::{RolloutOptions, StackOptions, files::Files},
};

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    Enable(Box<Enable>),
    Disable(Disable),
    Config(Config),
}

/// Register at a CA, and deploy Traefik as the stack skep-proxy
///
/// You accept the CA's terms of service. When you run it again, options that you leave out keep
/// their values.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep proxy enable --email you@example.org")]
pub struct Enable {
    /// Discard the changes that you have made to the proxy
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    stack: ProxyOptions,
    #[command(flatten)]
    rollout: RolloutOptions,
    #[command(flatten)]
    account: AccountOptions,
}

/// Remove the proxy, which takes its host names offline; its networks and the certificates stay
#[derive(Debug, clap::Args)]
pub struct Disable {
    #[command(flatten)]
    dry_run: DryRun,
}

/// Print the proxy's Compose file, to change and deploy it yourself
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep proxy config --access-log > proxy.yaml")]
pub struct Config {
    #[command(flatten)]
    stack: ProxyOptions,
}

#[derive(Debug, clap::Args)]
struct ProxyOptions {
    /// Run a proxy on each node that meets this [default: node.role==manager]
    #[arg(long, help_heading = "Proxy", value_name = "CONSTRAINT")]
    constraint: Vec<String>,
    /// Image of Traefik 3 [default: traefik:v3.7]
    #[arg(long, help_heading = "Proxy", value_name = "IMAGE")]
    image: Option<String>,
    /// Believe X-Forwarded-For from these addresses or networks, such as a CDN's; replaces the
    /// list, and 'none' empties it
    #[arg(long, help_heading = "Proxy", value_name = "CIDR,…", value_parser = trusted_proxies)]
    trusted_proxy: Vec<Networks>,
    /// Log each request; see 'skep service logs skep-proxy_traefik' [default: false]
    #[arg(long, help_heading = "Proxy", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    access_log: Option<bool>,
    /// Time in which a request must arrive, with its body; 0 for no limit [default: 1h]
    #[arg(long, help_heading = "Proxy", value_name = "DURATION", value_parser = duration)]
    upload_timeout: Option<Duration>,
    /// On machines with IPv6, add a bridge that keeps the address of such visitors [default: true]
    #[arg(long, help_heading = "Proxy", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    ipv6_bridge: Option<bool>,
    /// Number of networks for projects to create at once; more are added when needed [default: 3]
    #[arg(long, help_heading = "Proxy", value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..=i64::from(proxy::PROJECTS_MAX)))]
    projects: Option<u32>,
    /// Deploy new images of Traefik's tag within 2 hours after these times; true is '0 4 * * *'
    /// [default: false]
    #[arg(long, help_heading = "Proxy", num_args = 0..=1, default_missing_value = "true", value_name = "SCHEDULE")]
    auto_update: Option<String>,
}

#[derive(Clone, Debug)]
struct Networks(Vec<IpNet>);

fn trusted_proxies(text: &str) -> Result<Networks, InvalidValue> {
    if text == "none" {
        return Ok(Networks(Vec::new()));
    }
    let words = text.split([',', ' ', '\r', '\n']).filter(|word| !word.is_empty());
    let networks = words.map(proxy::network).collect::<Option<Vec<_>>>();
    networks.filter(|all| !all.is_empty()).map(Networks).ok_or_else(|| {
        InvalidValue::new(
            "write addresses or networks, such as 192.0.2.0/24,2001:db8::/32, or none",
        )
    })
}

/// Runs a command of this group.
pub async fn run(command: Command, session: Session) -> Result<(), Failure> {
    match command {
        Command::Enable(enable) => enable.run(session).await,
        Command::Disable(disable) => {
            stored::Remove { names: vec![SERVICE.to_owned()], dry_run: disable.dry_run.is_asked() }
                .run::<Service>(session)
                .await
        }
        Command::Config(config) => config.run(session).await,
    }
}

impl Config {
    async fn run(self, mut session: Session) -> Result<(), Failure> {
        let current = named::<Service>(&session.connection, SERVICE).await?;
        let spec = current.as_ref().and_then(|current| current.spec.as_ref());
        if current.as_ref().is_some_and(has_additions) {
            eprintln!("Warning: this lacks your changes to the proxy; edit your own file");
        }
        let mtu = mtu(&session.connection).await?;
        session.output.raw(self.stack.file(spec, mtu).as_bytes())
    }
}

impl Enable {
    async fn run(mut self, mut session: Session) -> Result<(), Failure> {
        let connection = session.connection.clone();
        let (is_dry_run, waits) = (self.rollout.is_dry_run(), !self.rollout.is_detached());
        let current = named::<Service>(&connection, SERVICE).await?;
        match &current {
            Some(current) if !self.force && !is_dry_run && has_additions(current) => {
                let advice = "see them with --dry-run, and deploy your own file or use --force";
                let why = "the proxy has settings that this command would discard";
                return Err(Failure::Invalid(format!("{why}; {advice}")));
            }
            Some(_) => {}
            None => check_ports(&connection).await?,
        }
        let deployed = current.as_ref().and_then(|current| proxy::projects(current.spec.as_ref()?));
        let least = networks_to_name(&connection).await?;
        if self.stack.projects.is_some_and(|count| count < least) {
            return Err(Failure::Invalid(format!(
                "a project may be on any of the proxy's {least} networks, so --projects can be lower only when all managers are upgraded"
            )));
        }
        if least > deployed.unwrap_or(ProxySettings::default().projects) {
            self.stack.projects.get_or_insert(least);
        }
        if !self.account.is_given() {
            warn_without_account(&connection).await?;
        } else if !is_dry_run {
            self.account.register(&connection).await?;
        }
        if current.is_some() && deployed.is_none() {
            eprintln!(
                "Note: the proxy restarts; then run 'skep up' in each project with a site, which \
                 gives it a network of its own"
            );
        }

        let folder = tempfile::tempdir()?;
        let file = folder.path().join("proxy.yaml");
        let spec = current.and_then(|current| current.spec);
        std::fs::write(&file, self.stack.file(spec.as_ref(), mtu(&connection).await?))?;
        let input =
            StackOptions::of_edit(STACK, Files::only(file)).load(&session.connection).await?;
        Sequence::new(self.rollout).run(&mut session, input).await?;
        if !is_dry_run {
            certificate::report::of_routes(&connection, waits).await;
        }
        Ok(())
    }
}

/// Returns how many networks for projects the proxy's spec must name. A leader of 0.8 puts the
/// proxy on no others.
async fn networks_to_name(mut connection: &Connection) -> Result<u32, Failure> {
    let filters = Filters { roles: vec![NodeRole::Manager.into()], ..Filters::default() };
    // A deployer may not list nodes.
    if connection.list_stored(filters).await.is_ok_and(|all| all.iter().all(is_up_to_date)) {
        return Ok(0);
    }
    let networks = Network::list(connection, Selection::default()).await;
    let networks = networks.map_err(Failure::call("list networks"))?;
    Ok(networks.iter().filter_map(|it| project_networks::number(it.name())).max().unwrap_or(0))
}

/// Returns the MTU with which the shared network was created. The others get it too.
async fn mtu(connection: &Connection) -> Result<Option<u32>, Failure> {
    let network = named::<Network>(connection, STACK).await?;
    let driver = network.and_then(|network| network.spec?.driver_config);
    Ok(driver.and_then(|driver| driver.options.get(MTU_OPTION)?.parse().ok()))
}

async fn warn_without_account(connection: &Connection) -> Result<(), Failure> {
    if certificate::list(connection, Default::default()).await?.account.is_none() {
        eprintln!("Warning: without --email, the proxy serves only certificates that you import");
    }
    Ok(())
}

/// Whether the service has more than this command gives it: its options, its networks, two
/// mounts and two ports.
fn has_additions(service: &Service) -> bool {
    let Some(spec) = &service.spec else { return false };
    let Some(task) = &spec.task else { return true };
    let Some(container) = task.container() else { return true };
    let arguments = ProxySettings::of(spec).arguments();
    container.args.iter().any(|option| !arguments.contains(option))
        || task
            .log_driver
            .as_ref()
            .is_some_and(|driver| driver.name != ProxyFile::ACCESS_LOG_DRIVER)
        || container.env.len() + container.configs.len() + container.secrets.len() > 0
        || networks(service).len() > 1 + proxy::projects(spec).unwrap_or(0) as usize
        || container.mounts.len() > 2
        || ports::asked(spec).count() > 2
        || router_names(spec).next().is_some()
}

async fn check_ports(connection: &Connection) -> Result<(), Failure> {
    let services = Service::list(connection, Selection::default())
        .await
        .map_err(Failure::call("list services"))?;

    let has_ports = |service: &&Service| {
        ports::held(service).any(|port| {
            port.protocol() == Protocol::Tcp && [80, 443].contains(&port.published_port)
        })
    };
    let Some(other) = services.iter().find(has_ports) else { return Ok(()) };
    Err(Failure::Invalid(format!(
        "service {} publishes port 80 or 443; remove that port, or if it is a Traefik, give it \
         the certificates as in docs/guides/https.md",
        other.name()
    )))
}

impl ProxyOptions {
    /// Renders the proxy's Compose file. Omitted options keep their values from the current proxy.
    fn file(&self, current: Option<&ServiceSpec>, mtu: Option<u32>) -> String {
        let image = current.and_then(|spec| labels::text(spec, "com.docker.stack.image"));
        let placement = current.and_then(|spec| spec.task.as_ref()?.placement.as_ref());
        let mut constraints = self.constraint.clone();
        if constraints.is_empty() {
            constraints.extend(placement.iter().flat_map(|at| at.constraints.iter().cloned()));
        }
        let kept = current.and_then(|spec| labels::text(spec, AUTO_UPDATE));
        let window = self.auto_update.as_deref().or(kept);
        let file = ProxyFile {
            image: self.image.as_deref().or(image),
            constraints: &constraints,
            settings: self.settings(current.map(ProxySettings::of).unwrap_or_default()),
            auto_update: window.filter(|text| schedule_in(text).is_some()),
            mtu,
        };
        file.text()
    }

    fn settings(&self, kept: ProxySettings) -> ProxySettings {
        let given = self.trusted_proxy.iter().flat_map(|networks| networks.0.iter().copied());
        ProxySettings {
            trusted_proxies: if self.trusted_proxy.is_empty() {
                kept.trusted_proxies
            } else {
                given.collect()
            },
            has_access_log: self.access_log.unwrap_or(kept.has_access_log),
            upload_timeout: self.upload_timeout.unwrap_or(kept.upload_timeout),
            has_ipv6_bridge: self.ipv6_bridge.unwrap_or(kept.has_ipv6_bridge),
            projects: self.projects.unwrap_or(kept.projects),
        }
    }
}
