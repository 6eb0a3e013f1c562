//! How far a takeover is, and the operator's word to a run that is under way.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use skep_ctl_base::{
    errors::{Failure, one_line},
    output::{Format, InspectOptions},
    session::Session,
};
use skep_diagnosis::finding::counted;
use skep_docker_json::words;

use crate::{
    observe::{Kind, Local, Node, SwarmView, observe},
    plan::Direction,
    record::{Record, RecordFile, Wish},
    run::{Options, plan_lines},
};

/// Show the progress and the next steps of a takeover
#[derive(Debug, clap::Args)]
pub struct Status {
    /// Record of the takeover [default: /var/lib/skep-takeover/CLUSTER-ID.json]
    #[arg(long, value_name = "FILE")]
    record: Option<PathBuf>,
    #[command(flatten)]
    options: InspectOptions,
}

/// Pause a running takeover
#[derive(Debug, clap::Args)]
pub struct Set {
    /// Record of the takeover [default: /var/lib/skep-takeover/CLUSTER-ID.json]
    #[arg(long, value_name = "FILE")]
    record: Option<PathBuf>,
}

/// Reads the takeover's record. This works even while the daemon does not answer.
pub async fn record(named: Option<&Path>, session: &Session) -> Result<Record, Failure> {
    let file = file(named, session).await?;
    file.read()?.ok_or_else(none)
}

/// Tells a run that is under way to lead back. Says whether there is one.
pub async fn abort_run(options: &Options, session: &Session) -> Result<bool, Failure> {
    let file = file(options.record.as_deref(), session).await?;
    if file.read()?.is_none() || file.lock_run()?.is_some() {
        return Ok(false);
    }
    set(&file, Wish::Abort)?;
    Ok(true)
}

impl Set {
    /// Writes the operator's request into the record.
    pub(crate) async fn run(self, wish: Wish, mut session: Session) -> Result<(), Failure> {
        let file = file(self.record.as_deref(), &session).await?;
        set(&file, wish)?;
        session
            .output
            .line("Paused: no further changes are made. Continue with 'skep takeover resume'.")
    }
}

fn set(file: &RecordFile, wish: Wish) -> Result<(), Failure> {
    let old = file.read()?.ok_or_else(none)?;
    file.update(|| old, |record| record.wish = wish).map(drop)
}

async fn file(named: Option<&Path>, session: &Session) -> Result<RecordFile, Failure> {
    let cluster = match named {
        Some(_) => String::new(),
        // The record must be found even if the daemon is unhealthy.
        None => observe(&session.connection).await.map(|view| view.cluster).unwrap_or_default(),
    };
    RecordFile::locate(named, &cluster)?.ok_or_else(none)
}

fn none() -> Failure {
    Failure::Invalid("no takeover record found; set --record if it is in another place".into())
}

impl Status {
    /// Prints the record, the managers and what comes next.
    pub async fn run(self, mut session: Session) -> Result<(), Failure> {
        let file = file(self.record.as_deref(), &session).await?;
        let record = file.read()?.ok_or_else(none)?;
        let running = file.lock_run()?.is_none();
        let view = observe(&session.connection).await;
        let (view, trouble) = match view {
            Ok(view) => (view, String::new()),
            Err(failure) => (SwarmView::default(), failure.to_string()),
        };
        let next = match view.local {
            Local::Manager => plan_lines(view.clone(), record.goal.clone()),
            Local::Outside | Local::Worker => Vec::new(),
        };

        let output = &mut session.output;
        if self.options.format != Format::Table {
            return output.inspect(&[whole(&file, &record, running, &view, &next)], &self.options);
        }

        let direction = match record.goal.direction {
            Direction::Takeover => "to Skep managers",
            Direction::Undo => "to stock managers",
        };
        let run = match (running, record.wish) {
            (true, Wish::Go) => "running",
            (true, Wish::Pause) => "running, pauses before the next change",
            (true, Wish::Abort) => "running, restores the stock managers from the next step on",
            (false, Wish::Pause) => "paused; continue with 'skep takeover resume'",
            (false, _) => {
                "not running; continue with 'skep takeover run', or revert with 'skep takeover undo'"
            }
        };
        let lines = [
            ("Swarm", record.cluster.clone()),
            ("Direction", direction.to_owned()),
            ("Phase", record.phase.name()),
            ("Run", run.to_owned()),
            ("Baseline", counted(record.baseline.containers.len(), "container")),
            ("Record", file.path().display().to_string()),
            ("Trouble", one_line(&trouble)),
        ];
        for (name, value) in lines.iter().filter(|(_, value)| !value.is_empty()) {
            output.line(format!("{:<11}{value}", format!("{name}:")))?;
        }

        for node in view.nodes.iter().filter(|node| node.manages()) {
            output.line(format!("  {}", manager(node)))?;
        }
        if next.is_empty() && view.local == Local::Manager {
            return output.line("No steps left.");
        }
        for (number, line) in next.iter().enumerate() {
            output.line(format!("{:>4}. {line}", number + 1))?;
        }
        Ok(())
    }
}

fn manager(node: &Node) -> String {
    let kind = match node.kind {
        Kind::Skep => "Skep",
        Kind::Stock => "stock",
        Kind::Unknown => "unknown",
    };
    let state = match node.member {
        Some(member) if member.leader => "leader",
        Some(member) if member.reachable => "reachable",
        Some(_) => "unreachable",
        None => "not a member of the raft group",
    };
    format!("{} ({kind}): {state}", one_line(&node.name))
}

fn whole(
    file: &RecordFile,
    record: &Record,
    running: bool,
    view: &SwarmView,
    next: &[String],
) -> Value {
    let manager = |node: &Node| {
        json!({
            "ID": node.id,
            "Hostname": node.name,
            "Skep": node.kind == Kind::Skep,
            "Role": words::role(node.wanted),
            "Member": node.member.is_some(),
            "Leader": node.member.is_some_and(|member| member.leader),
            "Reachable": node.is_reachable_member(),
        })
    };

    let managers = view.nodes.iter().filter(|node| node.manages()).map(manager);
    json!({
        "ClusterID": record.cluster,
        "Direction": record.goal.direction,
        "Phase": record.phase,
        "Wish": record.wish,
        "Running": running,
        "Containers": record.baseline.containers.len(),
        "StockManagers": record.stock_managers,
        "Managers": managers.collect::<Vec<_>>(),
        "NextSteps": next,
        "Record": file.path(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manager_is_shown_on_one_line() {
        let node = Node {
            partner: None,
            is_manager_by_pair: false,
            has_role_label: false,
            id: "n1".into(),
            name: "m1\n\u{1b}[2J".into(),
            kind: Kind::Stock,
            wanted: skep_proto::swarmkit::NodeRole::Manager,
            role: skep_proto::swarmkit::NodeRole::Manager,
            certified: skep_proto::swarmkit::NodeRole::Manager,
            ready: true,
            member: None,
        };
        assert_eq!(manager(&node), "m1 [2J (stock): not a member of the raft group");
    }
}
