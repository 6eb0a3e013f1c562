//! `skep certificate import`.

use std::{collections::BTreeSet, time::Duration};

use futures::{StreamExt as _, stream};
use skep_ctl_base::{
    errors::{Failure, one_line},
    input,
    session::Session,
    stored::all_done,
};
use skep_ctl_operations::dry_run::DryRun;
use skep_proto::skep::ImportCertificateRequest;
use tokio::{net::lookup_host, time::timeout};

use super::{files, warn};

/// An `acme.json` with the most certificates that a swarm can have.
const FILE_BYTES_MAX: u64 = 64 << 20;
/// A slow DNS server delays the command by no more than this.
const LOOKUPS_TIMEOUT: Duration = Duration::from_secs(15);
const OPEN_LOOKUPS_MAX: usize = 16;

/// Import a certificate with its key, or all certificates of Traefik's acme.json
///
/// Skep renews those from acme.json, and warns of each name for which it could not. You replace the
/// others by importing again.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep certificate import fullchain.pem privkey.pem
  skep certificate import acme.json")]
pub struct Import {
    #[command(flatten)]
    dry_run: DryRun,
    /// Files in PEM form, in any order, or acme.json; '-' reads standard input
    #[arg(required = true, value_name = "FILE")]
    files: Vec<String>,
}

impl Import {
    pub(super) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let given = self.files.iter().map(|file| read(file)).collect::<Result<Vec<_>, _>>()?;
        let (is_adopted, dry_run) =
            (given.iter().any(files::is_acme_json), self.dry_run.is_asked());
        let content = files::read(&given)?;
        warn(&content.warnings);
        if content.certificates.is_empty() {
            return Err(Failure::Invalid("there is no certificate to import".into()));
        }
        let (mut failures, mut names, mut warned) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
        for (number, pem) in (1..).zip(content.certificates) {
            let request =
                session.connection.request(ImportCertificateRequest { pem, is_adopted, dry_run });
            match session.connection.certificates().import_certificate(request).await {
                Ok(reply) => {
                    let (mut change, done) =
                        (reply.into_inner(), if dry_run { "Would import" } else { "Imported" });
                    for name in &change.names {
                        session.output.line(format!("{done} {name}"))?;
                    }
                    // General warnings come with every certificate, so print each only once.
                    change.warnings.retain(|warning| warned.insert(warning.clone()));
                    warn(&change.warnings);
                    names.extend(change.names);
                }
                Err(status) if is_adopted && status.code() == tonic::Code::FailedPrecondition => {
                    failures.push(
                        Failure::call(format!("import certificate {number} of the file"))(status),
                    )
                }
                Err(status) => return Err(Failure::call("import the certificate")(status)),
            }
        }
        if is_adopted {
            let _ = timeout(LOOKUPS_TIMEOUT, warn_of_unknown_names(names)).await;
        }
        all_done(failures)
    }
}

/// Traefik keeps the certificates of names that were given up long ago.
async fn warn_of_unknown_names(names: BTreeSet<String>) {
    let hosts = stream::iter(names.into_iter().filter(|name| !name.starts_with('*')));
    let lookups = hosts.map(|name| async move {
        let is_unknown = lookup_host((name.as_str(), 80)).await.is_err();
        is_unknown.then_some(name)
    });
    let mut outcomes = lookups.buffered(OPEN_LOOKUPS_MAX);
    while let Some(outcome) = outcomes.next().await {
        if let Some(name) = outcome {
            warn(&[format!(
                "this machine finds no DNS record of {name}; if the name is not used any more, \
                 run 'skep certificate rm {name}'"
            )]);
        }
    }
}

fn read(file: &str) -> Result<files::File, Failure> {
    let text = skep_input::decode(&input::bytes(file, FILE_BYTES_MAX)?).ok();
    let name = if file == "-" { "the input" } else { file };
    if text.as_ref().is_some_and(|text| text.trim().is_empty()) {
        return Err(input::empty(file));
    }
    let text =
        text.filter(|text| text.contains("-----BEGIN") || text.trim_start().starts_with('{'));
    text.map(|text| (name.to_owned(), text.to_string())).ok_or_else(|| {
        Failure::Invalid(format!(
            "{} is neither PEM nor an acme.json; convert DER, PKCS #7 and PKCS #12 files with \
             openssl",
            one_line(name)
        ))
    })
}
