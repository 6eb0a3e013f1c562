//! A root rotation that waits for a node, and another one that replaces it.

use skep_proto::swarmkit::NodeTlsInfo;
use skep_testkit::skepd_process::{SETTLE_LIMIT, Skepd};

use crate::managers::support::{
    cluster, cluster_object, create_surely, names, start, update_cluster,
};

async fn rotate(manager: &Skepd) {
    update_cluster(manager, |request| {
        let spec = request.spec.as_mut().unwrap();
        spec.ca_config.get_or_insert_default().force_rotate += 1;
    })
    .await;
}

/// Waits until `count` nodes have this TLS status.
async fn wait_for_nodes(
    manager: &Skepd,
    what: &str,
    count: usize,
    wanted: impl Fn(&NodeTlsInfo) -> bool,
) {
    manager
        .wait_for(what, SETTLE_LIMIT, async |manager| {
            let nodes = manager.nodes().await.map_err(|status| status.to_string())?;
            let infos = nodes.into_iter().filter_map(|node| node.description?.tls_info);
            match infos.filter(&wanted).count() {
                found if found == count => Ok(()),
                found => Err(format!("{found} nodes")),
            }
        })
        .await
        .unwrap();
}

/// "Rotate the root": a node that is down delays the end, and a new rotation starts over.
#[tokio::test]
async fn a_root_rotation_waits_for_a_node_and_can_be_restarted() {
    let cluster = cluster(2).await;
    let leader = &cluster.managers[cluster.leader().await.unwrap()];
    let token = leader.keys().await.unwrap().worker_join_token;
    let mut down = start("worker").await;
    down.join(leader, &token).await.unwrap();
    leader.wait_until_ready(3, 2).await.unwrap();
    let old_root = cluster_object(leader).await.root_ca.unwrap().ca_cert;
    let nodes = leader.nodes().await.unwrap();
    let issuer = |node: &skep_proto::swarmkit::Node| {
        node.description.clone().unwrap().tls_info.unwrap().cert_issuer_public_key
    };
    let first = issuer(&nodes[0]);
    down.kill();

    rotate(leader).await;
    wait_for_nodes(leader, "the managers to renew", 2, |tls| tls.cert_issuer_public_key != first)
        .await;
    let waiting = cluster_object(leader).await.root_ca.unwrap();
    assert!(waiting.root_rotation.is_some(), "the rotation did not wait");
    assert_eq!(waiting.ca_cert, old_root);
    let nodes = leader.nodes().await.unwrap();
    let second = nodes.iter().map(issuer).find(|issuer| *issuer != first).unwrap();

    rotate(leader).await;
    create_surely(leader, "meanwhile").await;
    down.restart().await.unwrap();
    wait_for_nodes(leader, "all nodes to have certificates of the third root", 3, |tls| {
        ![&first, &second].contains(&&tls.cert_issuer_public_key) && tls.trust_root != old_root
    })
    .await;
    let done = cluster_object(leader).await.root_ca.unwrap();
    assert!(done.root_rotation.is_none());
    wait_for_nodes(leader, "all nodes to trust it alone", 3, |tls| tls.trust_root == done.ca_cert)
        .await;
    for manager in &cluster.managers {
        assert_eq!(names(manager).await, ["meanwhile".to_owned()].into());
    }
}
