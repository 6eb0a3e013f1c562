//! `skep proxy`: stock Traefik as an ordinary stack.

use serde_json::json;
use skep_ctl_base::{
    connect::Connection,
    errors::Failure,
    objects::{Selection, Stored as _},
    output::Output,
    session::Session,
};
use skep_objects::{https::PROXY_FOLDER, labels, ports};
use skep_proto::swarmkit::{Service, port_config::Protocol};

use crate::{
    certificate::AccountOptions,
    stack::{Deploy, RolloutOptions},
};

/// The name of the stack and of its network.
const NAME: &str = "skep-proxy";
const DEFAULT_IMAGE: &str = "traefik:v3.7";
const ON_MANAGERS: &str = "node.role==manager";

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    Enable(Box<Enable>),
    Config(Config),
}

/// Register at a CA, and deploy Traefik as the stack skep-proxy
///
/// You accept the CA's terms of service. When you run it again, options that you leave out keep
/// their values. 'skep stack rm skep-proxy' removes the proxy.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep proxy enable --email you@example.org")]
pub struct Enable {
    #[command(flatten)]
    stack: StackOptions,
    #[command(flatten)]
    rollout: RolloutOptions,
    #[command(flatten)]
    account: AccountOptions,
}

/// Print the proxy's Compose file, to change and deploy it yourself
#[derive(Debug, clap::Args)]
pub struct Config {
    #[command(flatten)]
    stack: StackOptions,
}

#[derive(Debug, clap::Args)]
struct StackOptions {
    /// Run a proxy on each node that meets this [default: node.role==manager]
    #[arg(long, value_name = "CONSTRAINT")]
    constraint: Vec<String>,
    /// Image of Traefik 3 [default: traefik:v3.7]
    #[arg(long, value_name = "IMAGE")]
    image: Option<String>,
}

/// Runs a command of this group.
pub async fn run(command: Command, session: Session) -> Result<(), Failure> {
    match command {
        Command::Enable(enable) => enable.run(session).await,
        Command::Config(config) => config.run(),
    }
}

impl Config {
    /// Needs no daemon.
    pub fn run(self) -> Result<(), Failure> {
        Output::stdout().raw(self.stack.file().as_bytes())
    }
}

impl Enable {
    async fn run(mut self, session: Session) -> Result<(), Failure> {
        if let Some(current) = current_proxy(&session.connection).await? {
            self.stack.keep(&current);
        }
        if self.account.is_given() && !self.rollout.is_dry_run() {
            self.account.register(&session.connection).await?;
        } else if crate::certificate::list(&session.connection, Default::default())
            .await?
            .account
            .is_none()
            && !self.account.is_given()
        {
            eprintln!(
                "Warning: without --email, the proxy serves only certificates that you import"
            );
        }
        let folder = tempfile::tempdir()?;
        let file = folder.path().join("proxy.yaml");
        std::fs::write(&file, self.stack.file())?;
        Deploy::of_file(file, NAME, self.rollout).run(session).await
    }
}

/// The service of the stack. Fails if there is none, and another one has its ports.
async fn current_proxy(connection: &Connection) -> Result<Option<Service>, Failure> {
    let services = Service::list(connection, Selection::default())
        .await
        .map_err(Failure::call("list services"))?;
    if let Some(own) = services.iter().find(|service| service.name() == format!("{NAME}_traefik")) {
        return Ok(Some(own.clone()));
    }
    let has_ports = |service: &&Service| {
        ports::held(service).any(|port| {
            port.protocol() == Protocol::Tcp && [80, 443].contains(&port.published_port)
        })
    };
    services.iter().find(has_ports).map_or(Ok(None), |other| Err(Failure::Invalid(format!("service {} publishes port 80 or 443; remove that port, or if it is a Traefik, give it the \
 certificates as in docs/guides/https.md", other.name()))))
}

impl StackOptions {
    fn keep(&mut self, current: &Service) {
        let Some(spec) = &current.spec else { return };
        self.image =
            self.image.take().or(labels::text(spec, "com.docker.stack.image").map(str::to_owned));
        if let Some(placement) = spec.task.as_ref().and_then(|task| task.placement.as_ref())
            && self.constraint.is_empty()
        {
            self.constraint.clone_from(&placement.constraints);
        }
    }

    fn file(&self) -> String {
        let constraints = if self.constraint.is_empty() {
            &vec![ON_MANAGERS.to_owned()]
        } else {
            &self.constraint
        };
        // Only managers can list services.
        let reads_labels = constraints.iter().any(|text| text.replace(' ', "") == ON_MANAGERS);
        let quoted = |value: serde_json::Value| value.to_string().replace('$', "$$");
        let file = format!(
            include_str!("proxy.yaml.in"),
            name = NAME,
            folder = PROXY_FOLDER,
            image = quoted(json!(self.image.as_deref().unwrap_or(DEFAULT_IMAGE))),
            constraints = quoted(json!(constraints))
        );
        file.split_inclusive('\n')
            .filter(|line| reads_labels || !line.ends_with("# for traefik.* labels\n"))
            .collect()
    }
}
