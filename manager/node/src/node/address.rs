//! Announces a changed address of this manager. It joins the group again, which keeps its raft id
//! and updates the address.

use std::{net::IpAddr, sync::Arc, time::Duration};

use anyhow::{Context as _, ensure};
use skep_api::ChannelPool;
use skep_raft::{NodeHandle, Status};
use skep_work::Activity;
use tokio::sync::watch;
use tracing::{info, warn};

use super::{NodeError, identity::NodeIdentity, join_group};

/// Delay before a failed change of address is retried.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Returns whether the host of an address is specific, and not `0.0.0.0` or `[::]`. For an
/// unspecified one, the leader uses the source address of the request.
pub fn is_specific(addr: &str) -> bool {
    let host = addr.rsplit_once(':').map_or(addr, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    !host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified())
}

fn own_addr(status: &Status) -> Option<&str> {
    status.members.get(status.own).map(|member| member.addr.as_str())
}

/// Keeps the advertised address and the one in the raft group in sync. If the member still answers
/// at its old address, this manager is a clone, and `original` gets that address.
pub async fn follow(
    raft: &NodeHandle,
    pool: &ChannelPool,
    identity: &NodeIdentity,
    advertise: &str,
    original: &watch::Sender<Option<String>>,
) {
    let mut status = raft.watch_status();
    loop {
        let differs = |status: &Arc<Status>| own_addr(status).is_some_and(|addr| addr != advertise);
        let Ok(now) = status.wait_for(differs).await.map(|status| Arc::clone(&status)) else {
            return;
        };

        if !is_specific(advertise) {
            // No host is configured, so use the address that the group has stored, which may
            // change.
            identity.set_addr(own_addr(&now).unwrap_or(advertise).to_owned());
            if status.changed().await.is_err() {
                return;
            }
            continue;
        }

        let begins_to_lead = |status: &Arc<Status>| status.leads() && !now.leads();
        let announced = tokio::select! {
            announced = announce(raft, pool, &now, advertise) => announced,
            // Start over as the leader: the others would forward the request to this manager's old
            // address.
            _ = status.wait_for(begins_to_lead) => continue,
        };
        match announced {
            Ok(()) => {
                Activity::ManagerAddress.succeeded();
                info!(addr = advertise, "advertised address updated in the raft group");
            }
            Err(error) => {
                if let Some(NodeError::Clone { original: addr }) = error.downcast_ref() {
                    original.send_replace(Some(addr.clone()));
                    return;
                }
                warn!(failing = Activity::ManagerAddress.id(), addr = advertise, %error, "updating the advertised address in the raft group failed; retrying");
            }
        }
        let _ = tokio::time::timeout(RETRY_PAUSE, status.wait_for(begins_to_lead)).await;
    }
}

async fn announce(
    raft: &NodeHandle,
    pool: &ChannelPool,
    status: &Status,
    advertise: &str,
) -> anyhow::Result<()> {
    let own = status.members.get(status.own).context("this manager is no member")?;
    if status.leads() {
        raft.join(own.node_id.clone(), advertise.to_owned()).await?;
        return Ok(());
    }
    // Any other member forwards the request to the leader. This manager may not know the leader,
    // because the leader dials the old address.
    let others = status.members.members().filter(|member| member.raft_id != status.own);
    let others: Vec<_> = others.map(|member| member.addr.clone()).collect();
    ensure!(!others.is_empty(), "this manager does not lead yet");
    join_group::join(pool, &others, advertise).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_with_an_unspecified_host_is_not_specific() {
        for (addr, expected) in [
            ("192.0.2.1:2377", true),
            ("manager:2377", true),
            ("0.0.0.0:2377", false),
            ("[::]:2377", false),
            ("[2001:db8::1]:2377", true),
        ] {
            assert_eq!(is_specific(addr), expected, "{addr}");
        }
    }
}
