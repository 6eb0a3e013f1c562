//! `skep context`, `skep logout` and `skep whoami`.

use std::time::Duration;

use serde_json::{Value, json};
use skep_docker_json::time::timestamp;
use skep_proto::skep::{GetSignInOptionsRequest, Grant, SignOutRequest};

use super::{
    contexts::{Context, Contexts, LOCAL},
    identity,
};
use crate::{
    errors::Failure,
    output::{Column, Format, InspectOptions, ListOptions, Output, column},
    session::Session,
    target::Target,
};

const COLUMNS: &[Column] = &[
    column("Name", "NAME"),
    column("Current", "CURRENT"),
    column("User", "USER"),
    column("Addresses", "ADDRESSES"),
];

/// The commands of `skep context`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List contexts
    #[command(alias = "list")]
    Ls(ListOptions),
    /// Make a context the current one
    Use {
        /// Name of the context; local is the daemon of this machine
        name: String,
    },
    /// Remove a context with its token
    #[command(alias = "remove")]
    Rm {
        /// Name of the context
        name: String,
    },
}

pub fn run(command: Command) -> Result<(), Failure> {
    let (mut all, mut output) = (Contexts::read()?, Output::stdout());
    let name = match command {
        Command::Ls(options) => {
            let row = |(name, context): (&str, &Context)| {
                let user = if context.token.is_empty() { "" } else { &context.user };
                json!({ "ID": name, "Name": name, "Current": if name == all.current() { "*" } else { "" }, "User": user, "Addresses": context.addresses.join(",") })
            };
            let remote = all.contexts.iter().map(|(name, context)| (name.as_str(), context));
            let rows: Vec<Value> =
                [(LOCAL, &Context::default())].into_iter().chain(remote).map(row).collect();
            return output.list(COLUMNS, &rows, &options);
        }
        Command::Use { name } => {
            if name != LOCAL {
                all.get(&name)?;
            }
            all.current.clone_from(&name);
            name
        }
        Command::Rm { name } => {
            all.get(&name)?;
            all.contexts.remove(&name);
            if all.current == name {
                all.current.clear();
                eprintln!("The current context is {LOCAL} now.");
            }
            name
        }
    };

    all.write()?;
    output.line(name)
}

/// Forget the token of the current context; one from a provider is revoked too
#[derive(Debug, clap::Args)]
pub struct Logout {}

impl Logout {
    pub async fn run(self, target: &Target, timeout: Duration) -> Result<(), Failure> {
        let Target::Remote(remote @ super::Remote { context: Some(name), .. }) = target else {
            return Err(Failure::Usage(
                "no context with a login is in use; name one of 'skep context ls' with --context"
                    .to_owned(),
            ));
        };
        let signed_out = async {
            let connection = remote.open(timeout).await?;
            connection
                .authentication()
                .sign_out(connection.request(SignOutRequest {}))
                .await
                .map_err(Failure::call("sign out"))
        };
        if let Some(failure) = signed_out
            .await
            .err()
            .filter(|failure| failure.code() != Some(tonic::Code::Unauthenticated))
        {
            eprintln!("Warning: the token stays valid until it expires: {failure}");
        }
        let mut all = Contexts::read()?;
        all.contexts.entry(name.clone()).or_default().token.clear();
        all.write()?;
        Output::stdout().line(format!("Signed out of {name}."))
    }
}

/// Show who you are to the swarm, and what you may do
#[derive(Debug, clap::Args)]
#[command(mut_arg("format", |format| format.help("Output format: json, a template such as '{{.Name}}', or fields such as name,ca [default: a summary]")))]
pub struct Whoami {
    #[command(flatten)]
    options: InspectOptions,
}

/// Grants on one line.
pub fn grants_text(grants: &[Grant]) -> String {
    match grants {
        [] => "no role".to_owned(),
        grants => grants.iter().map(Grant::to_string).collect::<Vec<_>>().join(", "),
    }
}

/// Grants as JSON.
pub fn grants_json(grants: &[Grant]) -> Value {
    grants
        .iter()
        .map(|grant| json!({ "Role": grant.role().to_string(), "Stack": grant.stack }))
        .collect()
}

impl Whoami {
    pub async fn run(self, mut session: Session) -> Result<(), Failure> {
        let connection = &session.connection;
        let identity = identity(connection).await?;
        let options = connection
            .authentication()
            .get_sign_in_options(connection.request(GetSignInOptionsRequest {}))
            .await;
        let ca = options.map_err(Failure::call("read the CA of users"))?.into_inner().ca_digest;
        let expires_at = identity.expires_at.map(|at| timestamp(at.seconds)).unwrap_or_default();
        if self.options.format != Format::Table {
            let value = json!({ "Name": identity.name, "Grants": grants_json(&identity.grants), "ExpiresAt": expires_at, "CA": ca });
            return session.output.inspect(&[value], &self.options);
        }
        let lines = [
            ("User:", identity.name),
            ("Grants:", grants_text(&identity.grants)),
            ("Expires:", expires_at),
            ("CA:", ca),
        ];
        let mut lines = lines.into_iter().filter(|(_, value)| !value.is_empty());
        lines.try_for_each(|(name, value)| session.output.line(format!("{name:<10}{value}")))
    }
}
