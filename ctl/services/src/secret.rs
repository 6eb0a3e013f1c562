//! `skep secret`: sensitive data for containers.

use bytes::Bytes;
use clap::Subcommand;
use skep_ctl_base::{errors::Failure, input, session::Session, stored};
use skep_proto::swarmkit::{Annotations, CreateSecretRequest, Driver, Secret, SecretSpec};

use crate::{payload, replace::Replace};

/// The commands of `skep secret`.
#[derive(Debug, Subcommand)]
pub enum Command {
    Create(Create),
    /// List secrets
    #[command(alias = "list", after_help = "Example:\n  skep secret ls --filter name=db")]
    Ls(stored::List),
    /// Show details of secrets, without their data
    Inspect(stored::Inspection),
    #[command(after_help = "Example:\n  skep secret replace db-password password.txt")]
    Replace(Replace),
    /// Remove secrets
    #[command(alias = "remove")]
    Rm(stored::Remove),
}

/// Create a secret from a file or standard input
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep secret create db-password password.txt
  printf hunter2 | skep secret create --label tier=db db-password -")]
pub struct Create {
    /// Plugin that provides the value for each task, in place of a file
    #[arg(short, long, value_name = "NAME")]
    driver: Option<String>,
    /// Add a label
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = input::label)]
    label: Vec<String>,
    /// Template driver, such as golang
    #[arg(long, value_name = "NAME")]
    template_driver: Option<String>,
    /// Name of the secret
    name: String,
    /// File to read the data from; '-' reads standard input
    #[arg(required_unless_present = "driver", value_name = "FILE|-")]
    file: Option<String>,
}

/// Runs a command of `skep secret`.
pub async fn run(command: Command, session: Session) -> Result<(), Failure> {
    match command {
        Command::Create(create) => create.run(session).await,
        Command::Ls(list) => stored::list::<Secret>(list, session).await,
        Command::Inspect(inspect) => {
            stored::inspect_with_pretty(inspect, payload::secret, session).await
        }
        Command::Replace(replace) => replace.run::<Secret>(session).await,
        Command::Rm(remove) => remove.run::<Secret>(session).await,
    }
}

impl Create {
    async fn run(self, mut session: Session) -> Result<(), Failure> {
        let data = self.file.as_deref().map(input::payload).transpose()?;
        let driver = |name: String| Driver { name, ..Driver::default() };
        let spec = SecretSpec {
            annotations: Some(Annotations {
                name: self.name.clone(),
                labels: input::pairs(&self.label),
                ..Annotations::default()
            }),
            data: data.map(|d| Bytes::copy_from_slice(&d)).unwrap_or_default(),
            templating: self.template_driver.map(driver),
            driver: self.driver.map(driver),
        };
        let request = session.connection.request(CreateSecretRequest { spec: Some(spec) });
        let reply = session.connection.control().create_secret(request).await;
        let doing = format!("create secret {}", self.name);
        let secret = reply.map_err(Failure::call(doing.clone()))?.into_inner().secret;
        let secret = secret.ok_or(Failure::Incomplete { doing, missing: "secret" })?;
        session.output.line(secret.id)
    }
}
