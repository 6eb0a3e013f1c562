//! Polls the daemon for what the store does not have: its own state, the raft group, and addresses
//! in use. Also takes the samples for plots.

use std::time::{Duration, SystemTime};

use serde::Serialize;
use skep_client::{backend::Backend, channel::Channel};
use skep_proto::{
    skep::{
        DaemonState, GetRaftStatusRequest, GetRaftStatusResponse, GetStatusRequest,
        GetStatusResponse, NetworkShortagesRequest, NetworkUsageRequest,
        daemon_client::DaemonClient, raft_admin_client::RaftAdminClient,
    },
    swarmkit::{ListNodesRequest, NodeRole, list_nodes_request::Filters},
};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};
use tonic::Status;

use super::{
    Live, rows,
    tables::{Kind, Phase},
    unix_ms,
};

/// Interval between polls.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The daemon is on this machine and answers from memory, so 3 s is enough.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// The leader looks at all tasks to count addresses. The delay until the next poll is this many
/// times the duration of the last …
const USAGE_DELAY_FACTOR: u32 = 1_000;
/// … but at least this long …
const USAGE_DELAY_MIN: Duration = Duration::from_secs(5);
/// … and at most this long.
const USAGE_DELAY_MAX: Duration = Duration::from_secs(60);
/// Polls between two samples.
const POLLS_PER_SAMPLE: u32 = 10;

/// Polls the daemon's own state. Never returns.
pub async fn run(live: Live, channel: Channel) {
    let mut ticks = interval(POLL_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut sampler = Sampler::default();
    let mut daemon = DaemonClient::new(channel.clone());
    let mut raft_admin = RaftAdminClient::new(channel);
    for number in 0_u32.. {
        ticks.tick().await;
        let status = within(daemon.get_status(GetStatusRequest {})).await;
        let request = GetRaftStatusRequest {};
        let raft = match &status {
            Ok(_) => within(raft_admin.get_raft_status(request)).await.ok(),
            Err(_) => None,
        };
        set_daemon(&live, &status);
        set_raft(&live, raft.as_ref());
        let Some(raft) = raft else { continue };
        if number % POLLS_PER_SAMPLE == 1 {
            sampler.take(&live, &raft);
        }
    }
}

/// Polls what only the leader knows: the state of the managers, and which addresses are in use.
/// Without a leader this takes long, and nothing else may wait for it.
pub async fn ask_leader(live: Live, backend: Backend) {
    let mut ticks = interval(POLL_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut usage_due = Instant::now();
    loop {
        ticks.tick().await;
        let asked = Instant::now();
        if asked >= usage_due {
            // After an error the old numbers stay.
            let rest =
                set_usage(&live, &backend).await.map(|()| USAGE_DELAY_FACTOR * asked.elapsed());
            usage_due = asked + rest.unwrap_or_default().clamp(USAGE_DELAY_MIN, USAGE_DELAY_MAX);
        }
        let filters = Filters { roles: vec![NodeRole::Manager.into()], ..Filters::default() };
        let request = ListNodesRequest { filters: Some(filters) };
        let Ok(found) = within(backend.control().list_nodes(request)).await else { continue };
        let managers: Vec<_> = found.nodes.iter().filter(|n| n.manager_status.is_some()).collect();
        live.change(|tables| {
            let ids: Vec<String> = managers.iter().map(|n| tables.paired.row_id(&n.id)).collect();
            tables.retain(Kind::Manager, |id| ids.iter().any(|current| current == id));
            for (id, node) in ids.iter().zip(managers) {
                tables.set(Kind::Manager, id, 0, Phase::default(), &rows::manager(node));
            }
        });
    }
}

/// Returns the message to show for a failed call.
fn reason(status: &Status) -> &str {
    // Only transport errors have a source. A daemon's answer has none.
    if std::error::Error::source(status).is_some() {
        return "cannot connect to its socket; check that skepd runs";
    }
    status.message()
}

async fn within<T>(
    answer: impl Future<Output = Result<tonic::Response<T>, Status>>,
) -> Result<T, Status> {
    let timed_out = |_| Status::deadline_exceeded("the daemon does not answer; check its log");
    Ok(timeout(CALL_TIMEOUT, answer).await.map_err(timed_out)??.into_inner())
}

fn set(live: &Live, kind: Kind, id: &str, row: &impl Serialize) {
    live.change(|tables| tables.set(kind, id, 0, Phase::default(), row));
}

fn set_daemon(live: &Live, status: &Result<GetStatusResponse, Status>) {
    #[derive(Serialize)]
    struct Row<'s> {
        state: &'static str,
        error: &'s str,
        version: &'s str,
        node: &'s str,
    }
    let row = match status {
        Err(error) => Row { state: "lost", error: reason(error), version: "", node: "" },
        Ok(status) => Row {
            state: match status.state() {
                DaemonState::Unspecified => "unknown",
                DaemonState::Inactive => "inactive",
                DaemonState::Pending => "pending",
                DaemonState::Active => "active",
                DaemonState::Locked => "locked",
                DaemonState::Error => "error",
            },
            error: &status.error,
            version: &status.version,
            node: skep_client::machines::own_id(status),
        },
    };
    set(live, Kind::Daemon, "status", &row);
}

fn set_raft(live: &Live, status: Option<&GetRaftStatusResponse>) {
    #[derive(Serialize)]
    struct Row<'s> {
        /// Node ID of the leader; empty if there is none.
        leader: String,
        /// Whether this manager leads, and so knows how far the others are.
        leads: bool,
        term: u64,
        committed: u64,
        applied: u64,
        first: u64,
        snapshot: u64,
        log_bytes: u64,
        snapshot_bytes: u64,
        is_slow: bool,
        members: Vec<Member<'s>>,
    }
    #[derive(Serialize)]
    struct Member<'s> {
        raft: String,
        node: String,
        name: &'s str,
        address: &'s str,
        reachable: bool,
        learner: bool,
        matched: u64,
        lag: u64,
        progress: &'s str,
        error: &'s str,
    }
    let Some(status) = status else {
        // The last known Raft status may be out of date.
        live.change(|tables| tables.remove(Kind::Raft, "status"));
        return;
    };
    let row_id = |id: &str| live.change(|tables| tables.paired.row_id(id));
    let leader = status.members.iter().find(|member| member.raft_id == status.leader_raft_id);
    let members = status.members.iter().map(|member| Member {
        raft: format!("{:x}", member.raft_id),
        node: row_id(&member.node_id),
        name: &member.hostname,
        address: &member.addr,
        reachable: member.reachable || member.raft_id == status.raft_id,
        learner: member.learner,
        matched: member.match_index,
        lag: member.lag_entries,
        progress: &member.progress,
        error: &member.last_error,
    });
    let row = Row {
        leader: leader.map(|leader| row_id(&leader.node_id)).unwrap_or_default(),
        leads: status.raft_id == status.leader_raft_id,
        term: status.term,
        committed: status.commit_index,
        applied: status.applied_index,
        first: status.first_index,
        snapshot: status.snapshot_index,
        log_bytes: status.log_bytes,
        snapshot_bytes: status.snapshot_bytes,
        is_slow: status.swarmkit_compatible,
        members: members.collect(),
    };
    set(live, Kind::Raft, "status", &row);
}

async fn set_usage(live: &Live, backend: &Backend) -> Result<(), Status> {
    #[derive(Serialize)]
    struct Row<'u> {
        total: u64,
        free: u64,
        subnets: Vec<&'u str>,
        services: u64,
        tasks: u64,
        waits: &'u str,
    }

    let usage = within(backend.networks().usage(NetworkUsageRequest::default())).await?;
    let shortages = within(backend.networks().shortages(NetworkShortagesRequest {})).await?;

    live.change(|tables| {
        let is_there = |id: &str| usage.networks.iter().any(|network| network.network_id == id);
        tables.retain(Kind::Usage, is_there);
        for network in &usage.networks {
            let row = Row {
                total: network.subnets.iter().map(|s| s.total).fold(0, u64::saturating_add),
                free: network.subnets.iter().map(|s| s.free).fold(0, u64::saturating_add),
                subnets: network.subnets.iter().map(|subnet| subnet.subnet.as_str()).collect(),
                services: network.services_total,
                tasks: network.tasks_total,
                waits: &network.waits,
            };
            tables.set(Kind::Usage, &network.network_id, 0, Phase::default(), &row);
        }

        let waiting = shortages.waiting.iter().map(|nodes| &nodes.reason);
        let texts: Vec<&String> = shortages.warnings.iter().chain(waiting).collect();
        tables.set(Kind::Shortage, "all", 0, Phase::default(), &texts);
    });
    Ok(())
}

/// The numbers that plots show as differences.
#[derive(Default)]
struct Sampler {
    last: Option<Counters>,
}

#[derive(Clone, Copy)]
struct Counters {
    at: i64,
    restarts: u64,
    committed: u64,
    term: u64,
}

impl Sampler {
    fn take(&mut self, live: &Live, raft: &GetRaftStatusResponse) {
        /// Time; tasks that wait, start and run; restarts, writes a second, and elections since the
        /// last one.
        type Row = (i64, [u64; 3], u64, f64, u64);
        let (phases, restarts, is_current) =
            live.change(|tables| (tables.phases(), tables.restarts.count(), tables.is_current));
        if !is_current {
            self.last = None;
            return;
        }
        let now = Counters {
            at: unix_ms(SystemTime::now()),
            restarts,
            committed: raft.commit_index,
            term: raft.term,
        };
        let last = self.last.replace(now).unwrap_or(now);
        let seconds = (now.at - last.at).max(1) as f64 / 1000.0;
        let writes = now.committed.saturating_sub(last.committed) as f64 / seconds;
        let row: Row = (
            now.at,
            phases,
            now.restarts - last.restarts,
            (writes * 10.0).round() / 10.0,
            now.term.saturating_sub(last.term),
        );
        set(live, Kind::Sample, &format!("{:015}", now.at), &row);
    }
}
