//! `skep raft`: status of the raft group, and leadership transfer.

use std::time::Duration;

use clap::Subcommand;
use serde_json::{Value, json};
use skep_ctl_base::{
    errors::Failure,
    name_arg::NameArg,
    objects::Stored as _,
    output::{Column, Format, InspectOptions, Output, bytes, column},
    resolve::resolve_node,
    session::Session,
};
use skep_input::duration::duration_text;
use skep_proto::skep::{
    GetRaftStatusRequest, GetRaftStatusResponse, RaftPeer, TransferLeadershipRequest,
};

/// A transfer waits for the target to catch up and for an election.
const TRANSFER_LIMIT_MIN: Duration = Duration::from_secs(30);

const COLUMNS: &[Column] = &[
    column("RaftID", "RAFT ID"),
    column("NodeID", "NODE ID"),
    column("Hostname", "HOSTNAME"),
    column("Addr", "ADDRESS"),
    column("Role", "ROLE"),
    column("Reachable", "REACHABLE"),
    column("Match", "MATCH"),
    column("Lag", "LAG"),
    column("Progress", "PROGRESS"),
    column("LastError", "LAST ERROR"),
];

/// The commands of `skep raft`.
#[derive(Debug, Subcommand)]
pub enum Command {
    Status(Status),
    Transfer(Transfer),
}

/// Show the members, the leader and the log, as this manager sees them
#[derive(Debug, clap::Args)]
pub struct Status {
    #[command(flatten)]
    options: InspectOptions,
}

/// Transfer leadership to another manager
#[derive(Debug, clap::Args)]
pub struct Transfer {
    /// ID, ID prefix or host name of a manager [default: the most up-to-date one]
    #[arg(add = NameArg::NODE)]
    node: Option<String>,
}

/// Runs a command of `skep raft`.
pub async fn run(command: Command, session: Session) -> Result<(), Failure> {
    match command {
        Command::Status(status) => status.run(session).await,
        Command::Transfer(transfer) => transfer.run(session).await,
    }
}

impl Status {
    async fn run(self, mut session: Session) -> Result<(), Failure> {
        let Session { connection, output } = &mut session;
        let request = connection.request(GetRaftStatusRequest {});
        let reply = connection.raft().get_raft_status(request).await;
        let status = reply.map_err(Failure::call("read the raft status"))?.into_inner();
        if self.options.format != Format::Table {
            return output.inspect(&[whole(&status)], &self.options);
        }
        print_status(output, &status)
    }
}

impl Transfer {
    async fn run(self, mut session: Session) -> Result<(), Failure> {
        let Session { connection, output } = &mut session;
        let target = match &self.node {
            Some(given) => resolve_node(connection, given).await?.id,
            None => String::new(),
        };
        let limit = connection.timeout().max(TRANSFER_LIMIT_MIN);
        let request = connection.request_within(TransferLeadershipRequest { target }, limit);
        let reply = connection.raft().transfer_leadership(request).await;
        let leader = reply.map_err(Failure::call("transfer leadership"))?.into_inner();
        let node = resolve_node(connection, &leader.leader_node_id).await?;
        output.line(format!("{} ({}) is now the leader.", node.name(), node.id))
    }
}

fn print_status(output: &mut Output, status: &GetRaftStatusResponse) -> Result<(), Failure> {
    let leader = status.members.iter().find(|m| m.raft_id == status.leader_raft_id);
    let leader =
        leader.map_or_else(|| "none".to_owned(), |m| format!("{} ({})", m.hostname, m.node_id));
    let writes = match (status.role.as_str(), status.serving_writes) {
        (_, true) => "accepted here",
        ("leader", false) => "starting: applying the log from before the election",
        _ if status.leader_raft_id == 0 => "paused until there is a leader",
        _ => "forwarded to the leader",
    };
    let timing = if status.swarmkit_compatible { "SwarmKit's" } else { "fast" };
    let learners = status.members.iter().filter(|member| member.learner).count();
    let quorum = (status.members.len() - learners) / 2 + 1;

    let lines = [
        ("Raft ID", format!("{:x}", status.raft_id)),
        ("Role", status.role.clone()),
        ("Leader", leader),
        ("Term", status.term.to_string()),
        ("Writes", writes.to_owned()),
        ("Last index", format!("{} (first {})", status.last_index, status.first_index)),
        ("Commit index", status.commit_index.to_string()),
        (
            "Applied index",
            format!(
                "{} (lag {})",
                status.applied_index,
                status.commit_index.saturating_sub(status.applied_index)
            ),
        ),
        ("Snapshot index", status.snapshot_index.to_string()),
        ("Log size", bytes(status.log_bytes)),
        ("Snapshot size", bytes(status.snapshot_bytes)),
        ("Timing", timing.to_owned()),
        (
            "Members",
            format!(
                "{} (quorum {quorum}), {} removed permanently",
                status.members.len(),
                status.removed_members
            ),
        ),
        ("May fail", may_fail(status)),
    ];
    for (name, value) in lines {
        output.line(format!("{:<16}{value}", format!("{name}:")))?;
    }

    output.line("")?;
    let rows: Vec<Value> = status.members.iter().map(|m| row(m, status)).collect();
    output.table(COLUMNS, &rows)
}

/// Describes how many more managers may fail.
fn may_fail(status: &GetRaftStatusResponse) -> String {
    match status.tolerated_failures {
        None => "unknown: no leader answers".to_owned(),
        Some(1) => "1 more manager".to_owned(),
        Some(count) => format!("{count} more managers"),
    }
}

/// Builds the row of a raft member. Only the leader knows the replication progress of the others,
/// so on a follower those cells stay empty.
fn row(member: &RaftPeer, status: &GetRaftStatusResponse) -> Value {
    let own = member.raft_id == status.raft_id;
    let leads = status.raft_id == status.leader_raft_id;
    let known = |text: String| if leads { text } else { String::new() };
    json!({
        "RaftID": format!("{:x}{}", member.raft_id, if own { " *" } else { "" }),
        "NodeID": member.node_id,
        "Hostname": member.hostname,
        "Addr": member.addr,
        "Role": match (member.leader, member.learner) {
            (true, _) => "leader",
            (false, true) => "learner",
            (false, false) => "follower",
        },
        "Reachable": reachable(member, own, leads),
        "Match": known(member.match_index.to_string()),
        "Lag": known(member.lag_entries.to_string()),
        "Progress": known(member.progress.clone()),
        "LastError": member.last_error,
    })
}

/// Followers send each other nothing but votes, so a follower that got nothing through to another
/// knows nothing.
fn reachable(member: &RaftPeer, own: bool, leads: bool) -> String {
    if member.unreachable_seconds > 0 {
        let silent_for = Duration::from_secs(member.unreachable_seconds);
        return format!("no, for {}", duration_text(silent_for));
    }
    match (own || member.reachable, leads || member.leader || !member.last_error.is_empty()) {
        (true, _) => "yes",
        (false, true) => "no",
        (false, false) => "",
    }
    .to_owned()
}

fn whole(status: &GetRaftStatusResponse) -> Value {
    let member = |member: &RaftPeer| {
        json!({
            "RaftID": format!("{:x}", member.raft_id),
            "NodeID": member.node_id,
            "Hostname": member.hostname,
            "Addr": member.addr,
            "Leader": member.leader,
            "Learner": member.learner,
            "Reachable": member.reachable,
            "UnreachableSeconds": member.unreachable_seconds,
            "MatchIndex": member.match_index,
            "LagEntries": member.lag_entries,
            "Progress": member.progress,
            "LastError": member.last_error,
        })
    };

    json!({
        "RaftID": format!("{:x}", status.raft_id),
        "LeaderRaftID": format!("{:x}", status.leader_raft_id),
        "Role": status.role,
        "Term": status.term,
        "FirstIndex": status.first_index,
        "LastIndex": status.last_index,
        "CommitIndex": status.commit_index,
        "AppliedIndex": status.applied_index,
        "SnapshotIndex": status.snapshot_index,
        "LogBytes": status.log_bytes,
        "SnapshotBytes": status.snapshot_bytes,
        "ServingWrites": status.serving_writes,
        "SwarmKitCompatible": status.swarmkit_compatible,
        "RemovedMembers": status.removed_members,
        "ToleratedFailures": status.tolerated_failures,
        "Members": status.members.iter().map(member).collect::<Vec<_>>(),
    })
}
