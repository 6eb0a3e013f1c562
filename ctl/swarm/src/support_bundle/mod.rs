//! `skep support-bundle`: collects what is needed to debug a swarm without access to it.
//!
//! `objects`, `managers` and `events` collect; `redact` removes secrets from objects, and `scrub`
//! removes the same secrets from all other texts. Whatever cannot be collected is named in the
//! index.

mod archive;
mod contents;
mod events;
mod managers;
mod objects;
mod redact;
mod scrub;

use std::{
    io,
    path::PathBuf,
    time::{Duration, SystemTime},
};

use skep_ctl_base::{
    errors::Failure, findings, message_json::own_message_json, output::Output, target::Target,
};
use skep_ctl_operations::machine::Machine;
use skep_diagnosis::Severity;
use skep_diagnosis::machine;
use skep_proto::skep::DiagnoseRequest;

use self::{archive::TextFile, contents::Contents, redact::Redactor, scrub::Scrubber};
use crate::{doctor::Diagnosis, status};

/// The end of each manager's log. A manager keeps no more in memory.
const LOG_BYTES_MAX: u32 = 512 << 10;

/// Write a file with everything needed to analyse a problem elsewhere
///
/// The file has the findings of 'skep doctor', status, metrics and recent log lines of every
/// manager that answers, recent events, and all objects without secrets. Only its owner can read
/// it.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep support-bundle /tmp/swarm.tar.gz")]
pub struct SupportBundle {
    /// File to create (.tar.gz)
    file: PathBuf,
    /// Include the values of environment variables, which often are secrets
    #[arg(long)]
    with_environment: bool,
    #[command(flatten)]
    machine: Machine,
}

impl SupportBundle {
    /// Writes the file. It works without a daemon too.
    pub async fn run(self, target: &Target, timeout: Duration) -> Result<(), Failure> {
        let request = DiagnoseRequest { log_bytes_max: LOG_BYTES_MAX, metrics: true };
        let diagnosis = Diagnosis::make(target, timeout, &self.machine, request).await;
        let mut contents = Contents::default();
        let mut redactor = Redactor::new(self.with_environment);
        add_findings(&mut contents, &diagnosis);
        if let Some(daemon) = &diagnosis.status {
            let about = "the state of the daemon that was asked";
            contents.add_json("status.json", about, &status::whole(daemon));
        }
        let machine = machine::look(self.machine.state_dir());
        let machine = own_message_json("DiagnosisMachine", &machine);
        contents.add_json("machine.json", "the machine where this was written", &machine);
        managers::add(&mut contents, &diagnosis.managers);
        match target.open(timeout).await {
            Ok(connection) => {
                objects::add(&mut contents, &connection, &mut redactor).await;
                events::add(&mut contents, &connection).await;
            }
            Err(failure) => contents.missing("objects/", &failure.to_string()),
        }
        let written = self.write(contents, &redactor);
        written.map_err(|reason| {
            Failure::Invalid(format!("cannot write {}: {reason}", self.file.display()))
        })?;
        let text = "Check it for confidential data before you share it.";
        Output::stdout().line(format!("{} is written. {text}", self.file.display()))
    }

    fn write(&self, contents: Contents, redactor: &Redactor) -> io::Result<()> {
        let scrubber = Scrubber::new(redactor).map_err(io::Error::other)?;
        let files = contents.finish(&introduction(self.with_environment));
        let files =
            files.into_iter().map(|file| TextFile { text: scrubber.scrub(&file.text), ..file });
        archive::write(&self.file, &files.collect::<Vec<_>>())
    }
}

fn add_findings(contents: &mut Contents, diagnosis: &Diagnosis) {
    let found = &diagnosis.findings;
    let lines: Vec<String> =
        found.iter().flat_map(|finding| findings::lines(finding, Severity::as_str)).collect();
    let text = lines.join("\n") + "\n";
    contents.add_text("doctor.txt", "what 'skep doctor' found, the worst first: begin here", &text);
    let rows = found.iter().map(|finding| findings::row(finding, Severity::as_str));
    contents.add_lines("doctor.json", "the same for programs", rows);
}

fn introduction(with_environment: bool) -> String {
    let now = humantime::format_rfc3339_seconds(SystemTime::now());
    let environment = if with_environment { "are included" } else { "are removed" };
    format!(
        "Support bundle of a Skep swarm, written by skep {} at {now}.\n\
         Secrets are replaced by {}. Values of environment variables {environment}.\n",
        env!("CARGO_PKG_VERSION"),
        redact::REMOVED,
    )
}
