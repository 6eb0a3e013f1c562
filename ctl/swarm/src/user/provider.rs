//! `skep user provider`.

use std::path::PathBuf;

use serde_json::{Value, json};
use skep_ctl_base::{
    errors::Failure,
    input,
    output::{Column, ListOptions, column},
    session::Session,
};
use skep_proto::skep::{
    IdentityProvider, ListProvidersRequest, RemoveProviderRequest, SetProviderRequest,
};

const COLUMNS: &[Column] = &[
    column("Name", "NAME"),
    column("For", "FOR"),
    column("Issuer", "ISSUER"),
    column("ClientID", "CLIENT ID"),
    column("GroupsClaim", "GROUPS CLAIM"),
];

/// The commands of `skep user provider`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    Add(Add),
    /// List providers
    #[command(alias = "list")]
    Ls(ListOptions),
    /// Remove a provider with its groups, and sign its users out
    #[command(alias = "remove")]
    Rm {
        /// Name of the provider
        name: String,
    },
}

/// Add a provider, or replace its settings
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep user provider add --issuer https://id.example.org --client-id skep corp
  skep user provider add --ci --issuer https://ci.example.org --client-id production ci")]
pub struct Add {
    /// Issuer, exactly as the provider's ID tokens have it
    #[arg(long, value_name = "URL")]
    issuer: String,
    /// Client ID at the provider; with --ci, the audience of the ID tokens
    #[arg(long, value_name = "ID")]
    client_id: String,
    /// File with the client secret, unless the client is public
    #[arg(long, value_name = "FILE", conflicts_with = "ci")]
    client_secret_file: Option<PathBuf>,
    /// Accept the ID tokens of a CI system, in place of sign-ins with a browser
    #[arg(long)]
    ci: bool,
    /// Claim with the user's name [default: email; with --ci, sub]
    #[arg(long, value_name = "CLAIM")]
    user_claim: Option<String>,
    /// Claim with the user's groups [default: groups; with --ci, sub]
    #[arg(long, value_name = "CLAIM")]
    groups_claim: Option<String>,
    /// Scopes to ask for besides openid
    #[arg(
        long,
        value_name = "SCOPE",
        value_delimiter = ',',
        default_value = "email,profile",
        conflicts_with = "ci"
    )]
    scope: Vec<String>,
    /// CA of the provider, in PEM form [default: those of the managers' machines]
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Name of the provider, as in PROVIDER:GROUP
    name: String,
}

pub async fn run(command: Command, mut session: Session) -> Result<(), Failure> {
    let Session { connection, output } = &mut session;
    match command {
        Command::Add(add) => {
            let name = add.name.clone();
            let request =
                connection.request(SetProviderRequest { provider: Some(add.provider()?) });
            connection
                .users()
                .set_provider(request)
                .await
                .map_err(Failure::call("add the provider"))?;
            output.line(name)
        }
        Command::Ls(options) => {
            let reply = connection
                .users()
                .list_providers(connection.request(ListProvidersRequest {}))
                .await;
            let providers = reply.map_err(Failure::call("list providers"))?.into_inner().providers;
            output.list(COLUMNS, &providers.iter().map(row).collect::<Vec<_>>(), &options)
        }
        Command::Rm { name } => {
            let request = connection.request(RemoveProviderRequest { name: name.clone() });
            let reply = connection
                .users()
                .remove_provider(request)
                .await
                .map_err(Failure::call("remove the provider"))?;
            super::print_notes(&reply.get_ref().notes);
            output.line(name)
        }
    }
}

impl Add {
    fn provider(self) -> Result<IdentityProvider, Failure> {
        let secret = self.client_secret_file.as_deref().map(input::text).transpose()?;
        let claim = |given: Option<String>, default: &str| {
            given.unwrap_or_else(|| if self.ci { "sub" } else { default }.to_owned())
        };
        Ok(IdentityProvider {
            name: self.name,
            issuer: self.issuer,
            client_id: self.client_id,
            client_secret: secret.map(|text| text.trim().to_owned()).unwrap_or_default(),
            user_claim: claim(self.user_claim, "email"),
            groups_claim: claim(self.groups_claim, "groups"),
            scopes: if self.ci { Vec::new() } else { self.scope },
            ca: self
                .ca_file
                .as_deref()
                .map(input::pem)
                .transpose()?
                .map(|pem| pem.to_vec().into())
                .unwrap_or_default(),
            is_interactive: !self.ci,
            known_keys: None,
        })
    }
}

fn row(provider: &IdentityProvider) -> Value {
    json!({
        "ID": provider.name,
        "Name": provider.name,
        "For": if provider.is_interactive { "people" } else { "pipelines" },
        "Issuer": provider.issuer,
        "ClientID": provider.client_id,
        "UserClaim": provider.user_claim,
        "GroupsClaim": provider.groups_claim,
        "Scopes": provider.scopes.join(","),
    })
}
