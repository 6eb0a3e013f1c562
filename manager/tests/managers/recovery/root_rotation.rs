//! A root rotation that waits for a node, and another one that replaces it.

use skep_proto::swarmkit::NodeTlsInfo;
use skep_testkit::skepd_process::{SETTLE_LIMIT, Skepd};

use super::doctor::{wait_for_finding, wait_for_none_of};
use crate::managers::support::{
    cluster, cluster_object, create_surely, names, skep, start, update_cluster,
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

#[tokio::test(flavor = "multi_thread")]
async fn a_rotation_also_waits_for_a_node_that_stops_after_its_renewal() {
    let cluster = cluster(1).await;
    let leader = &cluster.managers[0];
    let token = leader.keys().await.unwrap().worker_join_token;
    let (mut first, mut second) = (start("first").await, start("second").await);
    for worker in [&first, &second] {
        worker.join(leader, &token).await.unwrap();
    }
    leader.wait_until_ready(3, 1).await.unwrap();
    let wait_until_listed = async |expected: &str| {
        let is_listed = async |leader: &Skepd| {
            let format = "--format={{.Hostname}} {{.Status}} {{.TLSStatus}}";
            let listed = String::from_utf8(skep(leader, &["node", "ls", format]).stdout).unwrap();
            if listed.contains(expected) { Ok(()) } else { Err(listed) }
        };
        leader.wait_for(expected, SETTLE_LIMIT, is_listed).await.unwrap();
    };

    first.kill();
    rotate(leader).await;
    wait_until_listed("second Ready Ready").await;
    second.kill();
    wait_until_listed("second Down Needs Rotation").await;
    first.restart().await.unwrap();
    wait_until_listed("first Ready Ready").await;
    wait_for_finding(leader, "root-rotation", "certificates: second").await;

    rotate(leader).await;
    second.restart().await.unwrap();
    wait_for_none_of(leader, "root-rotation").await;
    wait_until_listed("second Ready Ready").await;
}
