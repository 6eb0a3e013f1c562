//! `skep certificate ls` and `inspect`.

use serde_json::{Value, json};
use skep_ctl_base::{
    errors::Failure,
    output::{Column, InspectOptions, ListOptions, column, without_empty_last},
    session::Session,
    stored::all_done,
};
use skep_docker_json::time::timestamp;
use skep_proto::skep::{CertificateSummary, ListCertificatesRequest};

use super::{list, named, warn};

const COLUMNS: &[Column] = &[
    column("Name", "NAME"),
    column("Service", "SERVICE"),
    column("Source", "SOURCE"),
    column("Status", "STATUS"),
    column("Expires", "EXPIRES"),
    column("Problem", "PROBLEM"),
];

/// List host names with their certificates
#[derive(Debug, clap::Args)]
pub struct List {
    #[command(flatten)]
    options: ListOptions,
}

/// Show the details of certificates, without their keys
#[derive(Debug, clap::Args)]
pub struct Inspect {
    #[command(flatten)]
    options: InspectOptions,
    /// Host names
    #[arg(required = true, value_parser = super::name_argument)]
    names: Vec<String>,
}

impl List {
    pub(super) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let reply = list(&session.connection, Default::default()).await?;
        let rows = Vec::from_iter(reply.certificates.iter().map(row));
        session.output.list(without_empty_last(COLUMNS, &rows), &rows, &self.options)?;
        warn(&reply.warnings);
        Ok(())
    }
}

impl Inspect {
    pub(super) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let request = ListCertificatesRequest { checks_ports: true, ..named(&self.names) };
        let found = list(&session.connection, request).await?.certificates;
        session.output.inspect(&Vec::from_iter(found.iter().map(details)), &self.options)?;
        all_done(missing(&self.names, &found))
    }
}

pub(super) fn missing(names: &[String], found: &[CertificateSummary]) -> Vec<Failure> {
    let missing = names.iter().filter(|name| !found.iter().any(|summary| summary.name == **name));
    missing.map(|name| Failure::NotFound { noun: "certificate", name: name.clone() }).collect()
}

fn row(summary: &CertificateSummary) -> Value {
    json!({
        "ID": summary.name,
        "Name": summary.name,
        "Service": summary.service_name,
        "Source": summary.source().word(),
        "Status": summary.status().word(),
        "Expires": summary.issued.as_ref().map(|issued| timestamp(issued.not_after)).unwrap_or_default(),
        "Problem": summary.problem_text(),
    })
}

fn details(summary: &CertificateSummary) -> Value {
    let issued = summary.issued.clone().unwrap_or_default();
    let time = |seconds| (seconds != 0).then(|| timestamp(seconds));
    json!({
        "Name": summary.name,
        "Service": summary.service_name,
        "Source": summary.source().word(),
        "Status": summary.status().word(),
        "Names": issued.names,
        "Issuer": issued.issuer,
        "Serial": issued.serial,
        "NotBefore": time(issued.not_before),
        "NotAfter": time(issued.not_after),
        "NextOrderAt": time(summary.next_order_at),
        "Failures": summary.failures,
        "Problems": Vec::from_iter(summary.problems.iter().chain(&summary.route_problems)),
    })
}
