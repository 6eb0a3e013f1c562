//! The one journey of the default set that has real processes. It needs neither root nor Docker.

use std::path::Path;

use skep_agent::fleet::{Fleet, FleetOptions};
use skep_ca::{PeerName, connect::Dial};
use skep_proto::swarmkit::{
    Annotations, ConfigSpec, CreateConfigRequest, JoinRequest, ListConfigsRequest,
    ProcessRaftMessageRequest, raft_client::RaftClient,
    raft_membership_client::RaftMembershipClient,
};
use skep_testkit::skepd_process::{SETTLE_LIMIT, Skepd, SkepdCluster};
use tonic::Code;

#[tokio::test(flavor = "multi_thread")]
async fn three_managers_survive_a_killed_leader_and_refuse_a_worker() {
    let mut cluster = SkepdCluster::form(Path::new(env!("CARGO_BIN_EXE_skepd")), 3).await.unwrap();
    let first_leader = cluster.leader().await.unwrap();
    create_config(&cluster.managers[first_leader], "before").await;

    cluster.managers[first_leader].kill();
    let second_leader = cluster.leader().await.unwrap();
    create_config(&cluster.managers[second_leader], "meanwhile").await;

    cluster.managers[first_leader].restart().await.unwrap();
    for manager in &cluster.managers {
        manager.wait_until_ready(3, 3).await.unwrap();
        assert_eq!(config_names(manager).await, ["before", "meanwhile"]);
    }

    let leader = &cluster.managers[second_leader];
    let token = leader.keys().await.unwrap().worker_join_token;
    let options = FleetOptions::new(vec![leader.addr().to_string()], token.parse().unwrap());
    let fleet = Fleet::join(options, 1).await.unwrap();
    fleet.wait_until_registered(SETTLE_LIMIT).await.unwrap();
    for manager in &cluster.managers {
        let dial = Dial::new(fleet.workers()[0].security().client_config(), PeerName::Manager);
        let worker = dial.connect(&manager.addr().to_string()).await.unwrap();
        let join = RaftMembershipClient::new(worker.clone()).join(JoinRequest::default()).await;
        assert_eq!(join.unwrap_err().code(), Code::PermissionDenied);
        let message = ProcessRaftMessageRequest::default();
        let sent = RaftClient::new(worker).process_raft_message(message).await;
        assert_eq!(sent.unwrap_err().code(), Code::PermissionDenied);
        let logged = manager.wait_for("the refusal in the log", SETTLE_LIMIT, async |manager| {
            let log = manager.log();
            let mut refusals = log.lines().filter(|line| line.contains("call refused"));
            if refusals.any(|line| line.contains(fleet.workers()[0].id())) {
                Ok(())
            } else {
                Err(log)
            }
        });
        logged.await.unwrap();
    }
}

/// Retries, because a busy machine can cause another election.
async fn create_config(manager: &Skepd, name: &str) {
    let spec = ConfigSpec {
        annotations: Some(Annotations { name: name.to_owned(), ..Default::default() }),
        data: "payload".into(),
        ..Default::default()
    };
    let created = manager.wait_for("a write", SETTLE_LIMIT, async |manager| {
        let request = CreateConfigRequest { spec: Some(spec.clone()) };
        match manager.control_client().create_config(request).await {
            Err(status) if status.code() != Code::AlreadyExists => Err(status),
            _ => Ok(()),
        }
    });
    created.await.unwrap();
}

async fn config_names(manager: &Skepd) -> Vec<String> {
    let listed = manager.wait_for("a read", SETTLE_LIMIT, async |manager| {
        manager.control_client().list_configs(ListConfigsRequest::default()).await
    });
    let configs = listed.await.unwrap().into_inner().configs;
    let mut names: Vec<_> =
        configs.into_iter().filter_map(|config| Some(config.spec?.annotations?.name)).collect();
    names.sort();
    names
}
