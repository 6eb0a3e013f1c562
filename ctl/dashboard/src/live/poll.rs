//! Polls the daemon for what the store does not have: its own state, the raft group, and addresses
//! in use. Also takes the samples for plots.

use std::time::{Duration, SystemTime};

use serde::Serialize;
use serde_json::{Value, json};
use skep_ca::Role;
use skep_client::{backend::Backend, channel::Channel};
use skep_proto::skep::{
    DaemonState, GetRaftStatusRequest, GetRaftStatusResponse, GetStatusRequest, GetStatusResponse,
    NetworkShortagesRequest, NetworkUsageRequest, daemon_client::DaemonClient,
    raft_admin_client::RaftAdminClient,
};
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use super::{
    Live,
    tables::{Kind, Phase, Tables},
    tick::next_tick,
    unix_ms, verdicts,
};

/// Interval between polls.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The daemon is on this machine and answers from memory, so 3 s is enough.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// The leader looks at all tasks to count addresses. The delay until the next poll is this many
/// times the duration of the last …
const USAGE_DELAY_FACTOR: u32 = 1_000;
/// … but at most this long. The poll then begins at a multiple of the interval.
const USAGE_DELAY_MAX: Duration = Duration::from_secs(55);
const USAGE_INTERVAL: Duration = Duration::from_secs(5);
/// Polls between two samples.
const POLLS_PER_SAMPLE: u32 = 10;

/// Polls the daemon's own state. Never returns.
pub async fn run(live: Live, channel: Channel) {
    let mut sampler = Sampler::default();
    let mut daemon = DaemonClient::new(channel.clone());
    let mut raft_admin = RaftAdminClient::new(channel);
    for number in 0..=u32::MAX {
        let status = within(daemon.get_status(GetStatusRequest {})).await;
        let request = GetRaftStatusRequest {};
        let raft = match &status {
            Ok(_) => within(raft_admin.get_raft_status(request)).await.ok(),
            Err(_) => None,
        };
        live.change(|tables| {
            set_daemon(tables, &status);
            tables.set_known(Kind::Raft, "status", raft.as_ref().map(raft_row));
            let before = tables.verdicts.group();
            verdicts::change(tables, |verdicts| verdicts.raft.clone_from(&raft));
            if tables.verdicts.group() != before {
                live.group_changed.notify_one();
            }
        });
        if let Some(raft) = raft
            && number % POLLS_PER_SAMPLE == 1
        {
            sampler.take(&live, &raft);
        }
        next_tick(POLL_INTERVAL).await;
    }
}

/// Polls which addresses are in use. Only the leader knows that, so it takes long without one, and
/// nothing else may wait for it. Never returns.
pub async fn follow_addresses(live: Live, backend: Backend) {
    loop {
        let asked = Instant::now();
        // After an error the old numbers stay.
        let delay = set_usage(&live, &backend).await.map(|()| USAGE_DELAY_FACTOR * asked.elapsed());
        sleep(delay.unwrap_or_default().min(USAGE_DELAY_MAX)).await;
        next_tick(USAGE_INTERVAL).await;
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

fn set_daemon(tables: &mut Tables, status: &Result<GetStatusResponse, Status>) {
    let row = match status {
        Err(error) => json!({ "state": "lost", "error": reason(error) }),
        Ok(status) => {
            let state = match status.state() {
                DaemonState::Unspecified => "unknown",
                DaemonState::Inactive => "inactive",
                DaemonState::Pending => "pending",
                DaemonState::Active if status.role == Role::Worker.organizational_unit() => {
                    "worker"
                }
                DaemonState::Active => "active",
                DaemonState::Locked => "locked",
                DaemonState::Error => "error",
            };
            let others = status.managers.iter().filter(|peer| peer.node_id != status.node_id);
            let others = others.map(
                |peer| json!({ "node": tables.paired.row_id(&peer.node_id), "address": peer.addr }),
            );
            json!({
                "state": state,
                "error": status.error,
                "node": skep_client::machines::own_id(status),
                "managers": Vec::from_iter(others),
            })
        }
    };
    tables.set_known(Kind::Daemon, "status", Some(row));
}

fn raft_row(status: &GetRaftStatusResponse) -> Value {
    json!({
        "has_leader": status.leader_raft_id != 0,
        "term": status.term,
        "committed": status.commit_index,
        "applied": status.applied_index,
        "snapshot": status.snapshot_index,
        "log_bytes": status.log_bytes,
        "snapshot_bytes": status.snapshot_bytes,
        "is_slow": status.swarmkit_compatible,
    })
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
        live.change(|tables| tables.set_known(Kind::Sample, &format!("{:015}", now.at), Some(row)));
    }
}
