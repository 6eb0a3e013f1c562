//! `skep service rebalance`.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use skep_ctl_base::{
    errors::{Failure, one_line},
    name_arg::NameArg,
    output::{Column, column},
    resolve::resolve,
    session::Session,
    wait::{Messages, Progress},
};
use skep_ctl_operations::{moves::MoveProgress, wait::WaitOptions};
use skep_diagnosis::finding::counted;
use skep_proto::{
    skep::{
        CancelRebalanceRequest, ListMovesRequest, PlannedMove, RebalanceRequest, RebalanceResponse,
    },
    swarmkit::Service,
};

const COLUMNS: &[Column] = &[column("Task", "TASK"), column("From", "FROM"), column("To", "TO")];

/// Spread running tasks evenly over the nodes again, with as few moves as possible
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep service rebalance --dry-run
  skep service rebalance web")]
pub struct Rebalance {
    /// Print the moves and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Also move tasks with local volumes or writable bind mounts; they start without their data
    #[arg(long)]
    leave_data_behind: bool,
    /// Stop a rebalance; tasks that have not moved yet stay
    #[arg(long, conflicts_with_all = ["dry_run", "leave_data_behind", "detach", "wait"])]
    cancel: bool,
    #[command(flatten)]
    wait: WaitOptions,
    /// Services whose tasks may move: IDs, ID prefixes or names [default: all]
    #[arg(add = NameArg::OF_GROUP)]
    services: Vec<String>,
}

impl Rebalance {
    /// Prints the moves, and waits until they are made.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let mut service_ids = Vec::new();
        for given in &self.services {
            service_ids.push(resolve::<Service>(&session.connection, given).await?.id);
        }
        if self.cancel {
            return cancel(session, service_ids).await;
        }

        let planned = self.plan(&session, &service_ids, self.dry_run).await?;
        planned.notes.iter().for_each(|note| eprintln!("Note: {}", one_line(note)));
        if planned.moves_total == 0 {
            return session.output.line(if planned.notes.is_empty() {
                "tasks are spread evenly; none has to move"
            } else {
                "no other task has to move"
            });
        }

        let rows: Vec<Value> = planned.moves.iter().map(row).collect();
        session.output.table(COLUMNS, &rows)?;
        let more = planned.moves_total.saturating_sub(rows.len() as u64);
        if more > 0 {
            session.output.line(format!("… and {more} more"))?;
        }
        if self.dry_run || self.wait.is_detached() {
            return Ok(());
        }

        // After the moves, a dry run shows whether the tasks are spread evenly.
        self.follow(&session, &planned).await?;
        let plan_again = async || self.plan(&session, &service_ids, true).await;
        match self.wait.start().retry(plan_again).await?.moves_total {
            0 => Ok(()),
            left => Err(Failure::Paused(format!(
                "tasks are not spread evenly yet: {left} more can move; run the command again"
            ))),
        }
    }

    async fn follow(&self, session: &Session, planned: &RebalanceResponse) -> Result<(), Failure> {
        let moving: BTreeSet<&String> = planned.moves.iter().map(|m| &m.service_id).collect();
        // Where not all moves were listed, any service may have one.
        let all_listed = planned.moves_total == planned.moves.len() as u64;
        let service_ids = moving.into_iter().filter(|_| all_listed).cloned().collect();
        let request = ListMovesRequest { node_ids: Vec::new(), service_ids };
        let mut progress = MoveProgress::new(&session.connection, request, self.wait.is_quiet());
        let messages = Messages {
            timed_out: "not all tasks moved".into(),
            hint: "still in progress, see 'skep service explain SERVICE'".into(),
            interrupted: "interrupted; the tasks still move; to stop that, run 'skep service rebalance --cancel'".into(),
        };
        let poll = async || {
            let mut listing = progress.list().await?;
            listing.moves.retain(|task| task.reason == "rebalance");
            let left = listing.moves.len() as u64;
            progress.show(left, &listing.moves);
            if left == 0 {
                return Ok(Progress::Done(()));
            }
            if self.wait.limit().is_none() {
                progress.check_deadline(&listing).await?;
            }
            Ok(Progress::Running(String::new()))
        };
        self.wait.start().until(messages, poll).await
    }

    async fn plan(
        &self,
        session: &Session,
        service_ids: &[String],
        dry_run: bool,
    ) -> Result<RebalanceResponse, Failure> {
        let (service_ids, leave_data_behind) = (service_ids.to_vec(), self.leave_data_behind);
        let request = RebalanceRequest { service_ids, dry_run, leave_data_behind };
        let reply = session.connection.moves().rebalance(session.connection.request(request)).await;
        Ok(reply.map_err(Failure::call("spread the tasks evenly"))?.into_inner())
    }
}

async fn cancel(mut session: Session, service_ids: Vec<String>) -> Result<(), Failure> {
    let request = session.connection.request(CancelRebalanceRequest { service_ids });
    let reply = session.connection.moves().cancel_rebalance(request).await;
    let tasks = reply.map_err(Failure::call("cancel the rebalance"))?.into_inner().tasks;
    session.output.line(format!("{} cancelled", counted(tasks as usize, "move")))
}

fn row(planned: &PlannedMove) -> Value {
    let named = |hostname: &String, id: &String| {
        if hostname.is_empty() { id.clone() } else { hostname.clone() }
    };
    json!({
        "Task": format!("{}.{}", planned.service_name, planned.slot),
        "From": named(&planned.from_hostname, &planned.from_node_id),
        "To": named(&planned.to_hostname, &planned.to_node_id),
    })
}
