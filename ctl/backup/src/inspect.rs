//! `skep backup inspect` and `verify`: read a backup without a daemon.

use serde_json::{Value, json};
use skep_ctl_base::{
    errors::Failure,
    output::{Format, InspectOptions, Output, bytes},
    page::Page,
};
use skep_ctl_operations::backup::{created_at, summary};
use skep_proto::{
    skep::{BackupFacts, BackupManager},
    swarmkit::Cluster,
};

use crate::BackupFile;

/// Show what a backup file has, without a daemon
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep backup inspect --format json swarm.backup")]
pub struct Inspect {
    #[command(flatten)]
    options: InspectOptions,
    #[command(flatten)]
    backup: BackupFile,
}

/// Check that a backup file is complete and can be restored, without a daemon
#[derive(Debug, clap::Args)]
pub struct Verify {
    #[command(flatten)]
    backup: BackupFile,
}

impl Inspect {
    /// Prints the facts. Reads the whole file, so that those of a damaged one are not trusted.
    pub fn run(self) -> Result<(), Failure> {
        let facts = self.backup.open()?.verify().map_err(|error| self.backup.unusable(error))?;
        let mut output = Output::stdout();
        if self.options.format != Format::Table {
            return output.inspect(&[whole(&facts)], &self.options);
        }
        page(&facts).into_lines().iter().try_for_each(|line| output.line(line))
    }
}

impl Verify {
    /// Reads and decodes everything.
    pub fn run(self) -> Result<(), Failure> {
        let unusable = |error| self.backup.unusable(error);
        let (facts, content) = self.backup.open()?.into_content().map_err(unusable)?;
        let objects = skep_backup_file::decode(&facts, &content).map_err(unusable)?;
        let is_external = |cluster: &Cluster| {
            let config = cluster.spec.as_ref().and_then(|spec| spec.ca_config.as_ref());
            config.is_some_and(|config| !config.external_cas.is_empty())
                && cluster.root_ca.as_ref().is_some_and(|root| root.ca_key.is_empty())
        };
        if objects.clusters.iter().any(is_external) {
            eprintln!(
                "Warning: an external CA signs this swarm's certificates, so only single objects can be restored from this backup"
            );
        }
        Output::stdout().line(format!("Complete: {}", summary(&facts)))
    }
}

fn page(facts: &BackupFacts) -> Page {
    let mut page = Page::default();
    page.value(0, "Created at", created_at(facts));
    page.value(0, "Cluster ID", &facts.cluster_id);
    page.value(0, "Log index", format!("{} (term {})", facts.raft_index, facts.raft_term));
    page.value(0, "Locked", if facts.locked { "yes, with an unlock key" } else { "no" });
    page.value(0, "Version", &facts.version);
    page.value(0, "Size", bytes(facts.content_bytes));
    page.heading(0, "Managers");
    for BackupManager { hostname, node_id, addr, version, .. } in &facts.managers {
        page.row(hostname, format!("{addr} {node_id} {version}"));
    }
    page.heading(0, "Objects");
    facts.objects.iter().for_each(|(kind, count)| page.row(kind, count.to_string()));
    page
}

fn whole(facts: &BackupFacts) -> Value {
    let manager = |manager: &BackupManager| {
        json!({
            "NodeID": manager.node_id,
            "Hostname": manager.hostname,
            "Addr": manager.addr,
            "RaftID": format!("{:x}", manager.raft_id),
            "Version": manager.version,
        })
    };
    json!({
        "CreatedAt": created_at(facts),
        "ClusterID": facts.cluster_id,
        "Index": facts.raft_index,
        "Term": facts.raft_term,
        "Locked": facts.locked,
        "Version": facts.version,
        "NodeID": facts.node_id,
        "ContentBytes": facts.content_bytes,
        "Managers": facts.managers.iter().map(manager).collect::<Vec<_>>(),
        "Objects": facts.objects,
    })
}
