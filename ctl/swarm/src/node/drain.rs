//! `skep node drain` and `activate`: a machine is taken out for maintenance, and comes back.

use std::time::Duration;

use clap::ValueEnum;
use serde_json::json;
use skep_ctl_base::{
    concurrent::concurrently,
    connect::Connection,
    errors::{Failure, one_line},
    name_arg::NameArg,
    objects::Stored as _,
    output::{Column, column},
    resolve::{resolve_node, resolve_nodes},
    session::Session,
    stored,
    wait::{Messages, Progress},
};
use skep_ctl_operations::{cluster::update_node, moves::MoveProgress, wait::WaitOptions};
use skep_input::duration::duration;
use skep_proto::{
    moves::DRAIN_LABEL,
    skep::{
        DeadlineAction, DrainRequest, ListMovesRequest, ListMovesResponse, MoveVolumesRequest,
        NodeData,
    },
    swarmkit::{Node, NodeSpec, node_spec::Availability},
};

use super::left_behind::{LeavingTask, confirm_left_data, leaving_tasks, warn_about_drain};

const COLUMNS: &[Column] =
    &[column("Task", "TASK"), column("Node", "NODE"), column("Data", "DATA LEFT BEHIND")];

/// Move the tasks of nodes away as their services allow, then drain the nodes
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep node drain worker-1
  skep node drain --deadline 10m --at-deadline activate worker-1 worker-2")]
pub struct Drain {
    /// Time for the tasks to move; without it, nodes wait for their tasks
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    deadline: Option<Duration>,
    /// Action at the deadline if the node is not empty [default: drain]
    #[arg(long, value_enum, ignore_case = true, requires = "deadline")]
    at_deadline: Option<AtDeadline>,
    /// Maximum number of tasks of each node that move at a time
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    max_parallel: Option<u32>,
    /// First move the volumes that tasks need to other nodes, and drain only if that succeeds
    #[arg(long, conflicts_with = "detach")]
    move_volumes: bool,
    /// Also move tasks that then start without their local data
    #[arg(long)]
    leave_data_behind: bool,
    /// Print the tasks that would move and the data that they would leave behind; change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    wait: WaitOptions,
    /// IDs, ID prefixes, host names, or 'self'
    #[arg(required = true, add = NameArg::NODE)]
    nodes: Vec<String>,
}

/// End the draining of nodes, and let them take tasks again
#[derive(Debug, clap::Args)]
pub struct Activate {
    /// IDs, ID prefixes, host names, or 'self'
    #[arg(required = true, add = NameArg::NODE)]
    nodes: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum AtDeadline {
    /// Drain the node: all its tasks are replaced at once
    Drain,
    /// Give up: the node is active again and keeps the tasks that have not moved
    Activate,
}

impl Drain {
    /// Begins to empty all nodes together, and waits until they are empty. Prints each node as it
    /// was named.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let nodes = resolve_nodes(&session.connection, &self.nodes).await?;
        let mut moved = Vec::new();
        if self.move_volumes {
            let from_node_ids = nodes.iter().map(|node| node.id.clone()).collect();
            let request =
                MoveVolumesRequest { from_node_ids, dry_run: self.dry_run, ..Default::default() };
            let result = crate::volume::moves::run(&mut session, request, &self.wait).await;
            moved = result.map_err(with_move_command)?;
        }
        let mut leaving = leaving_tasks(&session.connection, &nodes).await?;
        leaving.retain(|task| !task.volumes.iter().any(|volume| moved.contains(&volume.name)));
        let other = warn_about_drain(&session.connection, &nodes, &leaving, &moved).await;
        if self.dry_run {
            let row = |task: &LeavingTask| json!({ "Task": task.name, "Node": task.node, "Data": data_left(task, &other) });
            return session.output.table(COLUMNS, leaving.iter().map(row));
        }

        if self.move_volumes {
            check_none_waits(&leaving)?;
        }
        if !self.leave_data_behind {
            confirm_left_data(&leaving)?;
        }

        let node_ids: Vec<String> = nodes.iter().map(|node| node.id.clone()).collect();
        let at_deadline = match self.at_deadline {
            Some(AtDeadline::Activate) => DeadlineAction::Activate,
            Some(AtDeadline::Drain) | None => DeadlineAction::Drain,
        };
        let request = session.connection.request(DrainRequest {
            node_ids: node_ids.clone(),
            deadline: self.deadline.and_then(|deadline| deadline.try_into().ok()),
            at_deadline: at_deadline.into(),
            max_parallel: self.max_parallel.unwrap_or(0),
        });
        let doing = format!("drain {}", self.nodes.join(", "));
        session.connection.moves().drain(request).await.map_err(Failure::call(doing))?;
        if !self.wait.is_detached() {
            self.follow(&session, node_ids).await?;
        }
        self.nodes.iter().try_for_each(|node| session.output.line(node))
    }

    async fn follow(&self, session: &Session, node_ids: Vec<String>) -> Result<(), Failure> {
        let names = self.nodes.join(" ");
        let request = ListMovesRequest { node_ids: node_ids.clone(), service_ids: Vec::new() };
        let mut progress = MoveProgress::new(&session.connection, request, self.wait.is_quiet());
        let messages = Messages {
            timed_out: format!("{names} did not become empty"),
            hint: format!("still in progress, see 'skep node inspect --pretty {names}'"),
            interrupted: format!(
                "interrupted; the drain continues; to stop it, run 'skep node activate {names}'"
            ),
        };
        let poll = async || {
            let listing = progress.list().await?;
            let left = listing.nodes.iter().map(|node| node.tasks_left).sum();
            progress.show(left, &listing.moves);
            if !listing.nodes.iter().any(|node| node.draining) {
                let mut stopping = drained(session, &node_ids).await?;
                stopping.retain(|node| has_tasks(&listing, node));
                // A node that is not ready reports nothing.
                if !stopping.iter().any(Node::is_ready) {
                    return Ok(Progress::Done(stopping));
                }
            }
            if self.wait.limit().is_none() {
                progress.check_deadline(&listing).await?;
            }
            Ok(Progress::Running(String::new()))
        };
        for node in self.wait.start().until(messages, poll).await? {
            eprintln!(
                "Warning: node {} does not answer; if its containers still run, they stop when it is back",
                one_line(node.name())
            );
        }
        Ok(())
    }
}

/// Refuses if a task would stay down although the volumes have moved, as one with a host path does.
fn check_none_waits(leaving: &[LeavingTask]) -> Result<(), Failure> {
    let Some(task) = leaving.iter().find(|task| task.is_sticky) else { return Ok(()) };
    let LeavingTask { name, node, data, .. } = task;
    let cause = match data.as_slice() {
        [] => "it is sticky".to_owned(),
        data => format!("it needs {}", data.join(" and ")),
    };
    Err(Failure::Invalid(one_line(&format!(
        "{node} is not drained: {name} cannot move, because {cause}. To drain anyway and let it wait for the node, leave out --move-volumes"
    ))))
}

/// Describes the data that a task would leave behind, for the last column of a dry run.
fn data_left(task: &LeavingTask, other: &[NodeData]) -> String {
    let of_task = || other.iter().filter(|data| data.task_id == task.id);
    if let Some(data) = of_task().find(|data| !data.blocking_volume.is_empty()) {
        return format!("none: it cannot move with cluster volume {}", data.blocking_volume);
    }
    let waits = task.is_sticky || task.pinned_volume.is_some();
    let mut left = if waits { Vec::new() } else { task.data.clone() };
    left.extend(of_task().map(|data| data.left_behind.clone()).filter(|text| !text.is_empty()));
    if waits && left.is_empty() {
        "none: it waits for the node".to_owned()
    } else {
        left.join(", ")
    }
}

fn has_tasks(listing: &ListMovesResponse, node: &Node) -> bool {
    listing.nodes.iter().any(|drain| drain.node_id == node.id && drain.tasks_left > 0)
}

/// Reads the nodes again after their drain has ended. Fails if the availability of one is not
/// `drain`.
async fn drained(session: &Session, node_ids: &[String]) -> Result<Vec<Node>, Failure> {
    let nodes = resolve_nodes(&session.connection, node_ids).await?;
    for node in &nodes {
        if node.spec.as_ref().is_some_and(|spec| spec.availability() != Availability::Drain) {
            return Err(Failure::Paused(format!(
                "node {} is not drained: its deadline was over, or somebody changed its availability",
                node.name()
            )));
        }
    }
    Ok(nodes)
}

impl Activate {
    /// Makes each node active. One that fails does not keep the others.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let changes = self.nodes.iter().map(|given| activate(&session.connection, given));
        let mut failures = Vec::new();
        for (given, result) in self.nodes.iter().zip(concurrently(changes).await) {
            match result {
                Ok(()) => session.output.line(given)?,
                Err(failure) => failures.push(failure),
            }
        }
        stored::all_done(failures)
    }
}

async fn activate(connection: &Connection, given: &str) -> Result<(), Failure> {
    let node = resolve_node(connection, given).await?;
    let edit = |spec: &mut NodeSpec| {
        let labels = spec.annotations.as_mut().map(|a| &mut a.labels);
        let drains = labels.is_some_and(|labels| labels.remove(DRAIN_LABEL).is_some());
        let changes = drains || spec.availability() != Availability::Active;
        spec.set_availability(Availability::Active);
        changes
    };
    update_node(connection, node, edit).await.map(drop)
}

/// Adds a hint to a refused move. The refusal may advise an option that only `skep volume move`
/// has.
fn with_move_command(mut failure: Failure) -> Failure {
    if let Failure::Call { status, hint, .. } = &mut failure
        && status.code() == tonic::Code::FailedPrecondition
    {
        *hint = Some(format!(
            "{}. For more options, move this volume with 'skep volume move', and then drain the node",
            status.message()
        ));
    }
    failure
}
