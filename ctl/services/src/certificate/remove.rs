//! `skep certificate rm`.

use skep_ctl_base::{
    errors::{Failure, one_line},
    session::Session,
    stored::all_done,
};
use skep_ctl_operations::dry_run::DryRun;
use skep_proto::skep::RemoveCertificateRequest;

/// Remove certificates and their keys, without revoking them
#[derive(Debug, clap::Args)]
pub struct Remove {
    /// Also remove a certificate that a service uses
    #[arg(short, long)]
    force: bool,
    #[command(flatten)]
    dry_run: DryRun,
    /// Host names
    #[arg(required = true, value_parser = super::name_argument)]
    names: Vec<String>,
}

impl Remove {
    pub(super) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let (force, dry_run, mut failures) = (self.force, self.dry_run.is_asked(), Vec::new());
        for name in self.names {
            let request = session.connection.request(RemoveCertificateRequest {
                name: name.clone(),
                force,
                dry_run,
            });
            match session.connection.certificates().remove_certificate(request).await {
                Ok(reply) => {
                    session.output.line(if dry_run {
                        format!("Would remove {name}")
                    } else {
                        name
                    })?;
                    super::warn(&reply.get_ref().warnings);
                }
                Err(status) => failures
                    .push(Failure::call(format!("remove certificate {}", one_line(&name)))(status)),
            }
        }
        all_done(failures)
    }
}
