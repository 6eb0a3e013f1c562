//! Checks whether managers of a swarm still run, before the swarm is restored from a backup.

use std::{
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use futures::future::join_all;
use skep_api::ChannelPool;
use skep_ca::{Distrust, SecurityConfig};
use skep_proto::{
    skep::{BackupFacts, DiagnosisReportRequest, diagnosis_client::DiagnosisClient},
    swarmkit::{ListClustersRequest, ListServicesRequest, Meta, RaftMember},
};
use tonic::Status;

use super::{NodeError, leader_control::leader_control};

/// How long a manager may take to answer. Those that are gone often do not even refuse a
/// connection.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// Refuses if one of the backup's managers answers, and says what the swarm has that is newer.
pub async fn refuse_if_alive(
    security: &SecurityConfig,
    facts: &BackupFacts,
    members: &[RaftMember],
) -> Result<(), NodeError> {
    let pool = ChannelPool::new(Arc::new(security.clone()));
    let answers = members.iter().map(|member| {
        let looking = tokio::time::timeout(ANSWER_TIMEOUT, newest_change(&pool, &member.addr));
        let alone = tokio::time::timeout(ANSWER_TIMEOUT, last_index(&pool, &member.addr));
        async move { (&member.addr, tokio::join!(looking, alone)) }
    });

    for (addr, (answer, last_index)) in join_all(answers).await {
        let found = match answer {
            Ok(Ok(newest)) => newer(newest, facts),
            Ok(Err(status)) if Distrust::cause_of(&status).is_some() => {
                "it has another root certificate, so the swarm's root was rotated since this backup, or it is of another \
                 swarm"
                    .to_owned()
            }
            // Without a leader it can only report about itself.
            Ok(Err(_)) | Err(_) => match last_index {
                Ok(Some(index)) => format!(
                    "it has no leader, its log reaches index {index}, and the backup index {}. To keep its state, run 'skep swarm \
                     init --force-new-cluster' there",
                    facts.raft_index
                ),
                Ok(None) | Err(_) => continue,
            },
        };
        return Err(NodeError::Alive(format!(
            "the manager at {addr} still runs: {found}. To test the backup, use --rehearse. To replace the swarm, stop its managers first. \
             With --force it is restored nevertheless, and there are two swarms until you stop them"
        )));
    }
    Ok(())
}

/// Returns the version and the time of the newest change to a node, a service or the cluster. Tasks
/// are not fetched, because there may be many.
async fn newest_change(pool: &ChannelPool, addr: &str) -> Result<(u64, i64), Status> {
    let (mut control, nodes) = leader_control(pool, addr).await?;
    let clusters = control.list_clusters(ListClustersRequest::default()).await?.into_inner();
    let services = control.list_services(ListServicesRequest::default()).await?.into_inner();
    let metas = nodes.into_iter().map(|node| node.meta);
    let metas = metas.chain(clusters.clusters.into_iter().map(|cluster| cluster.meta));
    let metas = metas.chain(services.services.into_iter().map(|service| service.meta));
    let newest = metas.flatten().map(|Meta { version, updated_at, .. }| {
        let index = version.map_or(0, |version| version.index);
        (index, updated_at.map_or(0, |time| time.seconds))
    });
    Ok(newest.max().unwrap_or_default())
}

/// Asks a manager for the last index of its raft log.
async fn last_index(pool: &ChannelPool, addr: &str) -> Option<u64> {
    let report = DiagnosisClient::new(pool.get(addr).ok()?)
        .get_report(DiagnosisReportRequest::default())
        .await;
    Some(report.ok()?.into_inner().raft?.last_index)
}

fn newer((index, changed_at): (u64, i64), facts: &BackupFacts) -> String {
    let time = |seconds: i64| {
        let since = Duration::from_secs(u64::try_from(seconds).unwrap_or_default());
        humantime::format_rfc3339_seconds(
            UNIX_EPOCH.checked_add(since).unwrap_or(SystemTime::UNIX_EPOCH),
        )
    };
    let backup =
        format!("the backup is of {} (index {})", time(facts.created_at), facts.raft_index);
    if index > facts.raft_index {
        format!("it has changes up to {} (index {index}), and {backup}", time(changed_at))
    } else {
        format!("it has a leader, and {backup}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_refusal_names_changes_that_are_newer_than_the_backup() {
        let facts = BackupFacts { created_at: 60, raft_index: 7, ..BackupFacts::default() };
        let backup = "the backup is of 1970-01-01T00:01:00Z (index 7)";
        let text = newer((9, 120), &facts);
        assert_eq!(
            text,
            format!("it has changes up to 1970-01-01T00:02:00Z (index 9), and {backup}")
        );
        assert_eq!(newer((7, 60), &facts), format!("it has a leader, and {backup}"));
    }
}
