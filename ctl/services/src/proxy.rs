//! `skep proxy`: stock Traefik as an ordinary stack.

use serde_json::json;
use skep_ctl_base::{
    connect::Connection,
    errors::Failure,
    objects::{Selection, Stored as _},
    resolve::named,
    session::Session,
    stored,
};
use skep_ctl_operations::dry_run::DryRun;
use skep_objects::{
    https::{PROXY_FOLDER, router_names},
    labels, ports,
    service::networks,
};
use skep_proto::swarmkit::{Service, port_config::Protocol, task_spec::Runtime};

use crate::{
    certificate::AccountOptions,
    stack::{Deploy, RolloutOptions},
};

/// The name of the stack and of its network.
const NAME: &str = "skep-proxy";
const SERVICE: &str = "skep-proxy_traefik";
const DEFAULT_IMAGE: &str = "traefik:v3.7";
const ON_MANAGERS: &str = "node.role==manager";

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
    stack: StackOptions,
    #[command(flatten)]
    rollout: RolloutOptions,
    #[command(flatten)]
    account: AccountOptions,
}

/// Remove the proxy, which takes its host names offline; its network and the certificates stay
#[derive(Debug, clap::Args)]
pub struct Disable {
    #[command(flatten)]
    dry_run: DryRun,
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
    #[arg(long, help_heading = "Proxy", value_name = "CONSTRAINT")]
    constraint: Vec<String>,
    /// Image of Traefik 3 [default: traefik:v3.7]
    #[arg(long, help_heading = "Proxy", value_name = "IMAGE")]
    image: Option<String>,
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
    async fn run(mut self, mut session: Session) -> Result<(), Failure> {
        if let Some(current) = named(&session.connection, SERVICE).await? {
            self.stack.keep(&current);
            if has_additions(&current, &self.stack.file()) {
                eprintln!("Warning: this lacks your changes to the proxy; edit your own file");
            }
        }
        session.output.raw(self.stack.file().as_bytes())
    }
}

impl Enable {
    async fn run(mut self, session: Session) -> Result<(), Failure> {
        let (connection, is_dry_run) = (session.connection.clone(), self.rollout.is_dry_run());
        match named(&connection, SERVICE).await? {
            Some(current) => {
                if !self.force && !is_dry_run && has_additions(&current, &self.stack.file()) {
                    let advice = "see them with --dry-run, and deploy your own file or use --force";
                    let why = "the proxy has settings that this command would discard";
                    return Err(Failure::Invalid(format!("{why}; {advice}")));
                }
                self.stack.keep(&current);
            }
            None => check_ports(&connection).await?,
        }
        if !self.account.is_given() {
            warn_without_account(&connection).await?;
        } else if !is_dry_run {
            self.account.register(&connection).await?;
        }
        let folder = tempfile::tempdir()?;
        let file = folder.path().join("proxy.yaml");
        std::fs::write(&file, self.stack.file())?;
        Deploy::of_file(file, NAME, self.rollout).run(session).await?;
        if !is_dry_run {
            crate::certificate::report::of_routes(&connection).await;
        }
        Ok(())
    }
}

async fn warn_without_account(connection: &Connection) -> Result<(), Failure> {
    if crate::certificate::list(connection, Default::default()).await?.account.is_none() {
        eprintln!("Warning: without --email, the proxy serves only certificates that you import");
    }
    Ok(())
}

/// Whether the service has more than `file` gives it: its options, one network, two mounts and two
/// ports.
fn has_additions(service: &Service, file: &str) -> bool {
    let Some(spec) = &service.spec else { return false };
    let runtime = spec.task.as_ref().and_then(|task| task.runtime.as_ref());
    let Some(Runtime::Container(container)) = runtime else { return true };
    container.args.iter().any(|option| !file.contains(option))
        || container.env.len() + container.configs.len() + container.secrets.len() > 0
        || networks(service).len() > 1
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

        let quoted = |value: serde_json::Value| value.to_string().replace('$', "$$");
        format!(
            include_str!("proxy.yaml.in"),
            name = NAME,
            folder = PROXY_FOLDER,
            image = quoted(json!(self.image.as_deref().unwrap_or(DEFAULT_IMAGE))),
            constraints = quoted(json!(constraints))
        )
    }
}
