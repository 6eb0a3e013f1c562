//! `skep config`: files for containers that are not secret.

use bytes::Bytes;
use clap::Subcommand;
use skep_ctl_base::{errors::Failure, input, session::Session, stored};
use skep_proto::swarmkit::{Annotations, Config, ConfigSpec, CreateConfigRequest, Driver};

use crate::{payload, replace::Replace};

/// The commands of `skep config`.
#[derive(Debug, Subcommand)]
pub enum Command {
    Create(Create),
    /// List configs
    #[command(alias = "list", after_help = "Example:\n  skep config ls --filter name=motd")]
    Ls(stored::List),
    /// Show details of configs
    Inspect(stored::Inspection),
    #[command(after_help = "Example:\n  skep config replace site nginx.conf")]
    Replace(Replace),
    /// Remove configs
    #[command(alias = "remove")]
    Rm(stored::Remove),
}

/// Create a config from a file or standard input
#[derive(Debug, clap::Args)]
pub struct Create {
    /// Add a label
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = input::label)]
    label: Vec<String>,
    /// Template driver, such as golang
    #[arg(long, value_name = "NAME")]
    template_driver: Option<String>,
    /// Name of the config
    name: String,
    /// File to read the data from; '-' reads standard input
    #[arg(value_name = "FILE|-")]
    file: String,
}

/// Runs a command of `skep config`.
pub async fn run(command: Command, session: Session) -> Result<(), Failure> {
    match command {
        Command::Create(create) => create.run(session).await,
        Command::Ls(list) => stored::list::<Config>(list, session).await,
        Command::Inspect(inspect) => {
            stored::inspect_with_pretty(inspect, payload::config, session).await
        }
        Command::Replace(replace) => replace.run::<Config>(session).await,
        Command::Rm(remove) => remove.run::<Config>(session).await,
    }
}

impl Create {
    async fn run(self, mut session: Session) -> Result<(), Failure> {
        let data = input::payload(&self.file)?;
        let spec = ConfigSpec {
            annotations: Some(Annotations {
                name: self.name.clone(),
                labels: input::pairs(&self.label),
                ..Annotations::default()
            }),
            data: Bytes::copy_from_slice(&data),
            templating: self.template_driver.map(|name| Driver { name, ..Driver::default() }),
        };
        let request = session.connection.request(CreateConfigRequest { spec: Some(spec) });
        let reply = session.connection.control().create_config(request).await;
        let doing = format!("create config {}", self.name);
        let config = reply.map_err(Failure::call(doing.clone()))?.into_inner().config;
        let config = config.ok_or(Failure::Incomplete { doing, missing: "config" })?;
        session.output.line(config.id)
    }
}
