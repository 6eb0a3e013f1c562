//! Valid and invalid command lines of skepd.

use skep_proto::{
    skep::{InitRequest, JoinRequest},
    swarmkit::Cluster,
};
use skep_testkit::skepd_process::{Skepd, SkepdOptions};

use crate::managers::support::{cluster_object, create_surely, skepd, start};

/// The port of managers that are named without one.
const DEFAULT_PORT: u16 = 2377;

fn options(arguments: &[&str]) -> SkepdOptions {
    let mut options = SkepdOptions::new(skepd(), "manager");
    options.arguments = arguments.iter().map(Into::into).collect();
    options
}

/// Starts a daemon that ends by itself, and gives what it said; nothing if it goes on.
async fn said_at_its_end(arguments: &[&str]) -> Option<String> {
    match Skepd::start(options(arguments)).await {
        // The daemon exited before it answered.
        Err(error) => Some(error.to_string()),
        Ok(mut daemon) => daemon.wait_for_end().await.ok().map(|_| daemon.log()),
    }
}

#[tokio::test]
async fn init_options_are_validated_before_a_swarm_is_created() {
    let table: [(&[&str], &str); 8] = [
        (&["--default-addr-pool", "10.0.0.0/8,10.1.0.0/16"], "overlap"),
        (&["--default-addr-pool", "10.0.0.0"], "is not a subnet such as"),
        (&["--default-addr-pool-mask-length", "40"], "between 1 and 30"),
        (&["--default-addr-pool-mask-length", "8"], "no addresses for a second network"),
        (&["--data-path-port", "80"], "valid range (1024-49151)"),
        (&["--default-addr-pool", "fd00::/48"], "default address pool fd00::/48"),
        (&["--default-addr-pool", "10.1.0.0/26"], "is smaller than one /24 subnet"),
        (&["--advertise", "0.0.0.0:2377"], "no other node can reach"),
    ];
    let founding = table.map(|(arguments, why)| async move {
        let said = said_at_its_end(&[&["--init"], arguments].concat()).await;
        let refused = said.as_ref().is_some_and(|said| said.contains(why));
        (!refused).then_some((arguments, said))
    });
    let wrong: Vec<_> = futures::future::join_all(founding).await.into_iter().flatten().collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// The address pools of a swarm that is founded with this option.
async fn pools(given: &str) -> Vec<String> {
    let manager = Skepd::start(options(&["--init", "--default-addr-pool", given])).await.unwrap();
    manager.wait_until_active().await.unwrap();
    create_surely(&manager, "founded").await;
    let Cluster { default_address_pool, .. } = cluster_object(&manager).await;
    default_address_pool
}

#[tokio::test]
async fn address_pools_are_stored_as_they_are_meant() {
    assert_eq!(pools("10.1.0.0/16, 10.2.0.0/16").await, ["10.1.0.0/16", "10.2.0.0/16"]);
    assert_eq!(pools("10.3.4.5/16").await, ["10.3.0.0/16"]);
}

#[tokio::test]
async fn errors_are_logged_whatever_the_level_is_called() {
    let mut silent = Vec::new();
    for level in ["warning", "Fatal", "skep_raft=debug"] {
        let join = ["--join", "127.0.0.1", "--token", "nonsense", "--log-level", level];
        let said = said_at_its_end(&join).await.unwrap();
        if !said.contains(" ERROR ") {
            silent.push((level, said));
        }
    }
    assert!(silent.is_empty(), "{silent:#?}");
}

#[tokio::test]
async fn a_manager_is_named_by_its_host_alone_or_by_an_interface() {
    let by_interface = start("by-interface").await;
    let request = InitRequest { advertise_addr: "lo".into(), ..Default::default() };
    by_interface.daemon_client().init(request).await.unwrap();
    let advertised = by_interface.status().await.unwrap().advertise_addr;
    assert_eq!(advertised, format!("127.0.0.1:{}", by_interface.addr().port()));

    let mut manager = start("manager").await;
    let host = manager.addr().ip().to_string();
    manager.kill();
    let listen = format!("{host}:{DEFAULT_PORT}");
    // The last ones given count.
    manager.options().arguments =
        ["--listen", &listen, "--advertise", &host].map(Into::into).to_vec();
    manager.restart().await.unwrap();
    let token = manager.init().await.unwrap().worker_join_token;
    let worker = start("worker").await;
    let request = JoinRequest { remote_addrs: vec![host], token, ..Default::default() };
    worker.daemon_client().join(request).await.unwrap();
    manager.wait_until_ready(2, 1).await.unwrap();
}

#[tokio::test]
async fn a_comment_is_not_part_of_a_value_unless_that_path_exists() {
    let folder = tempfile::tempdir().unwrap();
    let backups = folder.path().join("disk #2");
    std::fs::create_dir(&backups).unwrap();
    let mut options = SkepdOptions::new(skepd(), "manager");
    for (name, value) in [
        ("SKEP_INIT", "true # only here"),
        ("SKEP_TOKEN", "# hunter2"),
        ("SKEP_BACKUP_DIR", backups.to_str().unwrap()),
    ] {
        options.environment.extend([(name.to_owned(), value.into())]);
    }
    let manager = Skepd::start(options).await.unwrap();
    manager.wait_until_active().await.unwrap();
    let log = manager.log();
    assert!(log.contains("ignoring the comment behind the value of SKEP_INIT"), "{log}");
    assert!(log.contains("SKEP_BACKUP_DIR seems to end in a comment"), "{log}");
    assert!(!log.contains("hunter2") && !folder.path().join("disk").exists(), "{log}");
}

#[tokio::test]
async fn empty_variables_count_as_unset() {
    let mut options = SkepdOptions::new(skepd(), "manager");
    let names = ["SKEP_METRICS", "SKEP_ADVERTISE", "SKEP_JOIN", "SKEP_TOKEN", "SKEP_LOG_LEVEL"];
    options.environment.extend(names.map(|name| (name.to_owned(), "".into())));
    let manager = Skepd::start(options).await.unwrap();
    manager.init().await.unwrap();
    create_surely(&manager, "after").await;
}
