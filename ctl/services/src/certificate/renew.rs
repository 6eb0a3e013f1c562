//! `skep certificate renew`.

use std::{collections::BTreeMap, time::Duration};

use skep_ctl_base::{
    errors::{Failure, one_line},
    session::Session,
    stored::all_done,
};
use skep_proto::skep::{
    CertificateSource as Source, CertificateSummary, RenewCertificateRequest,
    certificate_summary::Status,
};
use tokio::time::{Instant, sleep};

use super::{POLL_INTERVAL, list, named};

/// Without any result for this long, the command stops waiting.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(120);

/// Order certificates now, and wait for them
///
/// Skep renews certificates by itself. Use this after you have corrected the cause of a failure.
/// If you name an uploaded certificate, an ordered one replaces it.
#[derive(Debug, clap::Args)]
pub struct Renew {
    /// All names that are in use, except those with uploaded certificates
    #[arg(long, conflicts_with = "names")]
    all: bool,
    /// Do not wait for the orders
    #[arg(short, long)]
    detach: bool,
    /// Host names
    #[arg(required_unless_present = "all", value_parser = super::name_argument)]
    names: Vec<String>,
}

impl Renew {
    pub(super) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let mut before = list(&session.connection, named(&self.names)).await?.certificates;
        before.retain(|own| {
            !self.all || own.source() != Source::Uploaded && own.status() != Status::Unused
        });
        let (mut failures, mut open) =
            (super::show::missing(&self.names, &before), BTreeMap::new());
        for summary in before {
            let name = summary.name.clone();
            let request =
                session.connection.request(RenewCertificateRequest { name: name.clone() });
            let reply = session.connection.certificates().renew_certificate(request).await;
            if let (Ok(reply), [_]) = (&reply, &self.names[..]) {
                super::warn(&reply.get_ref().warnings);
            }
            match reply {
                Ok(_) if self.detach => session.output.line(name)?,
                Ok(_) => {
                    open.insert(name, summary);
                }
                Err(status) => failures.push(Failure::call(format!("renew {name}"))(status)),
            }
        }
        failures.extend(wait(&mut session, open).await?);
        all_done(failures)
    }
}

async fn wait(
    session: &mut Session,
    mut open: BTreeMap<String, CertificateSummary>,
) -> Result<Vec<Failure>, Failure> {
    let (mut failures, mut progress_at) = (Vec::new(), Instant::now());
    while !open.is_empty() && progress_at.elapsed() < PROGRESS_TIMEOUT {
        sleep(POLL_INTERVAL).await;
        // The orders continue through a change of leader.
        let current = list(&session.connection, Default::default()).await.unwrap_or_default();
        for now in current.certificates {
            let Some(before) = open.get(&now.name) else { continue };
            if now.issued.is_some() && now.issued != before.issued {
                session.output.line(format!("Renewed {}", now.name))?;
            } else if now.failures > before.failures {
                failures.push(Failure::Invalid(one_line(&format!(
                    "cannot renew {}: {}",
                    now.name,
                    now.problems.join("; ")
                ))));
            } else {
                continue;
            }
            open.remove(&now.name);
            progress_at = Instant::now();
        }
    }
    failures.extend(open.into_keys().map(|name| Failure::NotConverged {
        what: format!("{name} was not renewed"),
        limit: PROGRESS_TIMEOUT,
        hint: "see 'skep certificate ls'".into(),
    }));
    Ok(failures)
}
