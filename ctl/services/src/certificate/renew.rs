//! `skep certificate renew`.

use std::{collections::BTreeMap, time::Duration};

use skep_ctl_base::{
    errors::{Failure, one_line},
    session::Session,
    stored::all_done,
    wait::{Messages, Progress, Stop, Wait},
};
use skep_input::duration::duration;
use skep_proto::skep::{
    CertificateSource as Source, CertificateSummary, RenewCertificateRequest,
    certificate_summary::Status,
};

use super::{list, named};

/// Without any result for this long, the command stops waiting.
pub(super) const PROGRESS_TIMEOUT: Duration = Duration::from_secs(120);

const RENEW: Words = Words { verb: "renew", done: "Renewed", noun: "renewal" };

/// The words with which messages name the operation.
pub(super) struct Words {
    pub verb: &'static str,
    pub done: &'static str,
    pub noun: &'static str,
}

/// Order certificates now, and wait for them
///
/// Skep renews certificates by itself. Use this after you have corrected the cause of a failure.
/// If you name an uploaded certificate, an ordered one replaces it.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep certificate renew shop.example.org")]
pub struct Renew {
    /// All names that are in use, except those with uploaded certificates
    #[arg(long, conflicts_with = "names")]
    all: bool,
    /// Do not wait for the orders
    #[arg(short, long)]
    detach: bool,
    /// Timeout for the orders; exit code 3 on timeout [default: 2m without a result]
    #[arg(long, value_name = "DURATION", value_parser = duration, conflicts_with = "detach")]
    wait: Option<Duration>,
    /// Host names
    #[arg(required_unless_present = "all", value_parser = super::name_argument)]
    names: Vec<String>,
}

impl Renew {
    pub(super) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let mut before = list(&session.connection, named(&self.names)).await?.certificates;
        before.retain(|summary| {
            !self.all || summary.source() != Source::Uploaded && summary.status() != Status::Unused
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
        let wait = Wait::new(self.wait, false).with_default_timeout(PROGRESS_TIMEOUT);
        failures.extend(follow(&mut session, open, wait, RENEW).await?);
        all_done(failures)
    }
}

/// Prints each of the `open` names when it has a new certificate, and returns the failures of the
/// others.
pub(super) async fn follow(
    session: &mut Session,
    mut open: BTreeMap<String, CertificateSummary>,
    mut wait: Wait,
    words: Words,
) -> Result<Vec<Failure>, Failure> {
    let mut failures = Vec::new();
    while !open.is_empty() {
        // Wait until any of the open names has a new certificate or a new failure.
        let poll = async || {
            let mut ended = list(&session.connection, Default::default()).await?.certificates;
            ended.retain(|now| {
                open.get(&now.name)
                    .is_some_and(|before| is_renewed(before, now) || now.failures > before.failures)
            });
            Ok(if ended.is_empty() {
                Progress::Running(String::new())
            } else {
                Progress::Done(ended)
            })
        };
        let ended = match wait.poll(poll).await {
            Ok(ended) => ended,
            Err(Stop::TimedOut(limit)) => {
                let timed_out = |name| Stop::TimedOut(limit).into_failure(words.messages(name));
                failures.extend(open.keys().map(String::as_str).map(timed_out));
                break;
            }
            Err(stop) => {
                let names = Vec::from_iter(open.into_keys()).join(", ");
                failures.push(stop.into_failure(words.messages(&names)));
                break;
            }
        };

        for now in ended {
            if open.remove(&now.name).is_some_and(|before| is_renewed(&before, &now)) {
                session.output.line(format!("{} {}", words.done, now.name))?;
            } else {
                let text =
                    format!("cannot {} {}: {}", words.verb, now.name, now.problems.join("; "));
                failures.push(Failure::Invalid(one_line(&text)));
            }
        }
    }
    Ok(failures)
}

fn is_renewed(before: &CertificateSummary, now: &CertificateSummary) -> bool {
    now.issued.is_some() && now.issued != before.issued
}

impl Words {
    fn messages(&self, names: &str) -> Messages {
        let hint = "see 'skep certificate ls'".to_owned();
        Messages {
            timed_out: format!("{names} was not {}", self.done.to_lowercase()),
            interrupted: format!("interrupted; the {} of {names} continues, {hint}", self.noun),
            hint,
        }
    }
}
