//! `skep user token` and `skep user certificate`.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::OpenOptionsExt as _,
    path::PathBuf,
    time::{Duration, SystemTime},
};

use serde_json::{Value, json};
use skep_ctl_base::{errors::Failure, input::wire_duration, remote, session::Session};
use skep_docker_json::time::timestamp;
use skep_proto::skep::{
    CreateCertificateRequest, CreateCertificateResponse, CreateTokenRequest, CredentialKind,
    UserCredential,
};

/// The options that the commands for a new token and a new certificate share.
#[derive(Debug, clap::Args)]
struct NewCredential {
    /// Time until it expires
    #[arg(long, value_name = "DURATION", default_value = "2160h", value_parser = skep_input::duration::duration)]
    expires: Duration,
    /// Note that 'skep user inspect' shows
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    description: String,
    /// Name of the user
    name: String,
}

/// Create a token for a user, and print it once
#[derive(Debug, clap::Args)]
pub struct Token {
    #[command(flatten)]
    new: NewCredential,
}

/// Create a client certificate for a user, as a file for 'docker context import'
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Example:\n  skep user certificate --manager manager-1.example.org --output alice.tar alice"
)]
pub struct Certificate {
    /// Address by which the user reaches a manager [default: the one that this manager advertises]
    #[arg(long, value_name = "HOST[:PORT]", value_parser = remote::address)]
    manager: Option<String>,
    /// File to write, with the private key [default: NAME.dockercontext]
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    #[command(flatten)]
    new: NewCredential,
}

impl Token {
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let NewCredential { expires, description, name } = self.new;
        let request = session.connection.request(CreateTokenRequest {
            name,
            lifetime: Some(wire_duration(expires)),
            description,
        });
        let created = session
            .connection
            .users()
            .create_token(request)
            .await
            .map_err(Failure::call("create a token"))?
            .into_inner();
        announce("Token", created.credential);
        session.output.line(created.token)
    }
}

impl Certificate {
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let (connection, NewCredential { expires, description, name }) =
            (&session.connection, self.new);
        let manager = match self.manager {
            Some(manager) => manager,
            None => connection.status().await?.advertise_addr,
        };

        // Create the file first, so that no certificate is issued that cannot be saved.
        let path = self
            .output
            .unwrap_or_else(|| format!("{}.dockercontext", name.replace('/', "_")).into());
        let unwritable = |error: io::Error| {
            Failure::Invalid(format!(
                "cannot write {}: {error}; choose another --output",
                path.display()
            ))
        };
        let file = File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&path)
            .map_err(unwritable)?;

        let host = manager
            .rsplit_once(':')
            .map_or("", |(host, _)| host)
            .trim_matches(['[', ']'])
            .to_owned();
        let request = CreateCertificateRequest {
            name: name.clone(),
            lifetime: Some(wire_duration(expires)),
            description,
            host,
        };
        let created = connection
            .users()
            .create_certificate(connection.request(request))
            .await
            .map_err(Failure::call("create a certificate"));

        let written = created.and_then(|created| {
            write_context(file, &name, &manager, created.get_ref()).map_err(unwritable)?;
            Ok(created.into_inner().credential)
        });
        announce("Certificate", written.inspect_err(|_| drop(fs::remove_file(&path)))?);

        let quoted = shlex::try_quote(&path.to_string_lossy()).unwrap_or_default().into_owned();
        session.output.line(format!("To use it: docker context import swarm {quoted}"))
    }
}

/// Writes the archive that `docker context export` would.
fn write_context(
    file: File,
    user: &str,
    manager: &str,
    created: &CreateCertificateResponse,
) -> io::Result<()> {
    let meta = json!({
        "Name": "swarm",
        "Metadata": { "Description": format!("Skep, as {user}") },
        "Endpoints": { "docker": { "Host": format!("tcp://{manager}"), "SkipTLSVerify": false } },
    });

    let mut archive = tar::Builder::new(file);
    for (name, text) in [
        ("meta.json", &meta.to_string()),
        ("tls/docker/ca.pem", &created.ca),
        ("tls/docker/cert.pem", &created.certificate),
        ("tls/docker/key.pem", &created.key),
    ] {
        let mut header = tar::Header::new_ustar();
        header.set_entry_type(tar::EntryType::Regular);
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(
            created
                .credential
                .as_ref()
                .and_then(|credential| credential.created_at?.seconds.try_into().ok())
                .unwrap_or_default(),
        );
        header.set_size(text.len() as u64);
        archive.append_data(&mut header, name, text.as_bytes())?;
    }
    archive.into_inner()?.sync_all()
}

fn announce(noun: &str, credential: Option<UserCredential>) {
    let UserCredential { id, expires_at, .. } = credential.unwrap_or_default();
    eprintln!("{noun} {id} expires at {}.", timestamp(expires_at.unwrap_or_default().seconds));
}

pub fn is_expired(credential: &UserCredential) -> bool {
    credential
        .expires_at
        .and_then(|at| SystemTime::try_from(at).ok())
        .is_none_or(|at| at <= SystemTime::now())
}

pub fn inspected(credential: &UserCredential) -> Value {
    json!({
        "ID": credential.id,
        "Kind": match credential.kind() {
            CredentialKind::Token => "token",
            CredentialKind::Certificate => "certificate",
            CredentialKind::Session => "session",
        },
        "Description": credential.description,
        "CreatedAt": credential.created_at.map(|at| timestamp(at.seconds)),
        "ExpiresAt": credential.expires_at.map(|at| timestamp(at.seconds)),
        "Expired": is_expired(credential),
        "Groups": credential.groups,
    })
}
