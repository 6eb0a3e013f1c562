//! `skep certificate import`.

use skep_ctl_base::{
    errors::{Failure, one_line},
    input,
    session::Session,
    stored::all_done,
};
use skep_ctl_operations::dry_run::DryRun;
use skep_proto::skep::ImportCertificateRequest;

use super::{acme_json, warn};

/// An `acme.json` with the most certificates that a swarm can have.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// Import a certificate with its key, or all certificates of Traefik's acme.json
///
/// Skep renews those from acme.json, except wildcards. You replace the others by importing again.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep certificate import fullchain.pem privkey.pem
  skep certificate import acme.json")]
pub struct Import {
    #[command(flatten)]
    dry_run: DryRun,
    /// Files in PEM form, in any order, or one acme.json; '-' reads standard input
    #[arg(required = true, value_name = "FILE")]
    files: Vec<String>,
}

impl Import {
    pub(super) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let text =
            self.files.iter().map(|file| read(file)).collect::<Result<Vec<_>, _>>()?.join("\n");
        let (is_adopted, dry_run) = (text.trim_start().starts_with('{'), self.dry_run.is_asked());
        let certificates = if is_adopted {
            let content = acme_json::read(&text)?;
            warn(&content.warnings);
            content.certificates
        } else {
            vec![text]
        };
        if certificates.is_empty() {
            return Err(Failure::Invalid("the file has no certificate to import".into()));
        }
        let mut failures = Vec::new();
        for (number, pem) in (1..).zip(certificates) {
            let request =
                session.connection.request(ImportCertificateRequest { pem, is_adopted, dry_run });
            match session.connection.certificates().import_certificate(request).await {
                Ok(reply) => {
                    let done = if dry_run { "Would import" } else { "Imported" };
                    for name in &reply.get_ref().names {
                        session.output.line(format!("{done} {name}"))?;
                    }
                    warn(&reply.get_ref().warnings);
                }
                Err(status) if is_adopted && status.code() == tonic::Code::FailedPrecondition => {
                    failures.push(
                        Failure::call(format!("import certificate {number} of the file"))(status),
                    )
                }
                Err(status) => return Err(Failure::call("import the certificate")(status)),
            }
        }
        all_done(failures)
    }
}

fn read(file: &str) -> Result<String, Failure> {
    let text = skep_input::decode(&input::bytes(file, FILE_BYTES_MAX)?).ok();
    let text =
        text.filter(|text| text.contains("-----BEGIN") || text.trim_start().starts_with('{'));
    text.map(|text| text.to_string()).ok_or_else(|| {
        Failure::Invalid(format!(
            "{} is neither PEM nor an acme.json; convert DER and PKCS #12 files with openssl",
            one_line(file)
        ))
    })
}
