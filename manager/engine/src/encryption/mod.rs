//! Keeps the engine's encrypted networks from sending in clear.
//!
//! An engine encrypts the VXLAN packets that one of its iptables rules has marked. A reload of the
//! firewall deletes that rule, and the packets then leave unencrypted. So Skep marks and
//! filters them in nftables too, and puts the engine's rules back. Without an
//! encrypted network, nothing is polled.

mod networks;

use std::{future::pending, sync::Weak, time::Duration};

use skep_docker_client::Engine;
use skep_firewall::{
    changes::Changes,
    encryption::{EngineRules, Tables, Traffic},
};
use skep_host::spawn_blocking;
use skep_node::node::Node;
use skep_proto::skep::NodeReport;
use tokio::{
    sync::{Notify, watch},
    time::sleep,
};
use tracing::warn;

use crate::published_ports::Dockerd;

/// The interval between checks while no rule changes. The legacy backend of iptables does not
/// announce its changes, and the engine has no event for the removal of the ingress network.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);
/// The interval between checks while the engine does not answer, or the tables are missing.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// The shortest interval between checks for changed rules. A firewall changes many in a row.
const CHANGE_INTERVAL: Duration = Duration::from_secs(1);

/// Protects the encrypted networks, and reports why it cannot. Safe to drop.
pub async fn run(engine: Engine, node: Weak<Node>, report: watch::Sender<NodeReport>) {
    // Until the first session, the table of the previous run stays as it is.
    let port = loop {
        if let Some(port) = node.upgrade().and_then(|node| node.data_path_port()) {
            break port;
        }
        sleep(CHANGE_INTERVAL).await;
    };
    let changed = Notify::new();
    tokio::join!(networks::follow(&engine, &changed), protect(&engine, port, &changed, &report));
}

async fn protect(engine: &Engine, port: u32, changed: &Notify, report: &watch::Sender<NodeReport>) {
    let mut guard = Guard::default();
    let mut traffic = None;
    changed.notified().await;
    loop {
        // The engine keeps its networks while it does not answer.
        let listed = networks::encrypted_ids(engine).await;
        let is_current = listed.is_some();
        traffic = listed.map(|ids| Traffic { port, ids }).or(traffic);

        let checked = match &traffic {
            Some(traffic) => guard.check(traffic, is_current).await,
            None => Ok(()),
        };
        let problem = checked.err().map(|error| error.to_string()).unwrap_or_default();
        let has_failed = !is_current || !problem.is_empty();
        publish(report, problem);

        let interval = if guard.engine_rules.has_missing() {
            Some(CHANGE_INTERVAL)
        } else if has_failed {
            Some(RETRY_INTERVAL)
        } else {
            traffic.as_ref().filter(|traffic| !traffic.ids.is_empty()).map(|_| IDLE_INTERVAL)
        };
        tokio::select! {
            () = changed.notified() => {}
            () = guard.rules_changed() => {}
            () = sleep(interval.unwrap_or_default()), if interval.is_some() => {}
        }
    }
}

fn publish(report: &watch::Sender<NodeReport>, problem: String) {
    report.send_if_modified(|report| {
        let is_new = report.encryption_problem != problem;
        if is_new && !problem.is_empty() {
            warn!(error = problem, "cannot protect encrypted networks against firewall reloads");
        }
        report.encryption_problem = problem;
        is_new
    });
}

/// What this daemon has installed and seen.
#[derive(Default)]
struct Guard {
    tables: Tables,
    engine_rules: EngineRules,
    /// Set while there are encrypted networks.
    changes: Option<Changes>,
    dockerd: Option<Dockerd>,
}

impl Guard {
    /// Brings the rules in line with the traffic. The error is for the operator.
    async fn check(&mut self, traffic: &Traffic, is_current: bool) -> anyhow::Result<()> {
        if traffic.ids.is_empty() {
            (self.changes, self.engine_rules) = (None, EngineRules::default());
            self.tables.remove().await;
            return Ok(());
        }

        if is_current {
            let known = self.dockerd;
            let find = move || known.filter(Dockerd::is_here).or_else(Dockerd::find);
            self.dockerd = spawn_blocking(find).await.unwrap_or_default();
        }
        if self.dockerd.is_none() {
            anyhow::bail!("skepd runs in another namespace than the Docker Engine");
        }

        self.changes = self.changes.take().or_else(|| Changes::of_rules().ok());
        let installed = self.tables.install(traffic).await;
        if is_current {
            self.engine_rules.restore(traffic).await;
        }
        installed
    }

    async fn rules_changed(&self) {
        let Some(changes) = &self.changes else { return pending().await };
        sleep(CHANGE_INTERVAL).await;
        changes.next().await;
    }
}
