//! `skep certificate account`.

use std::path::{Path, PathBuf};

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    input,
    session::Session,
};
use skep_proto::skep::SetAcmeAccountRequest;

/// Show the swarm's account at a CA; with options, create or change it
///
/// You accept the CA's terms of service. Options that you leave out keep their values.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep certificate account --email you@example.org")]
pub struct Account {
    #[command(flatten)]
    options: AccountOptions,
}

#[derive(Debug, Default, PartialEq, clap::Args)]
#[command(next_help_heading = "CA")]
pub struct AccountOptions {
    /// Address that the CA may write to
    #[arg(long, value_name = "ADDRESS")]
    email: Option<String>,
    /// ACME directory: letsencrypt, letsencrypt-staging, or a URL [default: letsencrypt]
    #[arg(long, value_name = "URL")]
    directory: Option<String>,
    /// Root certificate for the connection to a private CA
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// The CA's profile for new certificates, such as shortlived; '' for its default
    #[arg(long, value_name = "NAME")]
    profile: Option<String>,
    /// Key ID for external account binding
    #[arg(long, value_name = "ID", requires = "eab_key_file")]
    eab_id: Option<String>,
    /// File with the HMAC key for external account binding; '-' reads standard input
    #[arg(long, value_name = "FILE", requires = "eab_id")]
    eab_key_file: Option<PathBuf>,
}

impl Account {
    pub(super) async fn run(self, mut session: Session) -> Result<(), Failure> {
        if self.options.is_given() {
            self.options.register(&session.connection).await?;
        }
        let account = super::list(&session.connection, Default::default()).await?.account;
        let why = "the swarm has no account that you may see; an administrator creates one";
        let account = account.ok_or_else(|| Failure::Invalid(format!("{why} with --email")))?;
        let lines = [
            ("Directory:", account.directory),
            ("Account:", account.url),
            ("Email:", account.email),
            ("Profile:", account.profile),
        ];
        lines.iter().filter(|(_, value)| !value.is_empty()).try_for_each(|(name, value)| {
            session.output.line(format!("{name:<11}{}", one_line(value)))
        })
    }
}

impl AccountOptions {
    pub fn is_given(&self) -> bool {
        *self != AccountOptions::default()
    }

    pub async fn register(&self, connection: &Connection) -> Result<(), Failure> {
        let request = SetAcmeAccountRequest {
            email: self.email.clone(),
            directory: self.directory.clone(),
            roots: self
                .ca_file
                .as_deref()
                .map(input::text)
                .transpose()?
                .map(|text| text.to_string()),
            profile: self.profile.clone(),
            binding_id: self.eab_id.clone().unwrap_or_default(),
            binding_key: self
                .eab_key_file
                .as_deref()
                .map(binding_key)
                .transpose()?
                .unwrap_or_default()
                .into(),
        };
        let reply = connection.certificates().set_acme_account(connection.request(request)).await;
        super::warn(&reply.map_err(Failure::call("register at the CA"))?.get_ref().warnings);
        Ok(())
    }
}

/// CAs show the key in either alphabet of base64, with or without padding.
fn binding_key(file: &Path) -> Result<Vec<u8>, Failure> {
    let text = input::text(file)?.trim().trim_end_matches('=').replace('+', "-").replace('/', "_");
    BASE64_URL_SAFE_NO_PAD.decode(text).map_err(|_| {
        Failure::Invalid("--eab-key-file must contain only the HMAC key, in base64".into())
    })
}
