//! Real managers post to a real HTTP server. The delays are tested in virtual time, in
//! `skep-notify`.

use std::time::{Duration, Instant};

use axum::{Json, Router, routing::post};
use serde_json::Value;
use skep_agent::fleet::{Fleet, FleetOptions};
use skep_testkit::skepd_process::{SETTLE_LIMIT, Skepd, SkepdCluster};
use tokio::{net::TcpListener, sync::mpsc, time::timeout};

use super::support::{skep, skepd};

const MESSAGE_TIMEOUT: Duration = Duration::from_secs(240);

struct Receiver {
    url: String,
    messages: mpsc::UnboundedReceiver<Value>,
}

impl Receiver {
    async fn start() -> Receiver {
        let (sender, messages) = mpsc::unbounded_channel();
        let receive = async move |Json(message): Json<Value>| sender.send(message).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/s3cret", listener.local_addr().unwrap());
        tokio::spawn(
            axum::serve(listener, Router::new().route("/s3cret", post(receive))).into_future(),
        );
        Receiver { url, messages }
    }

    /// The next message with one of these texts. A busy machine causes others.
    async fn next(&mut self, texts: &[&str]) -> Value {
        loop {
            let message = timeout(MESSAGE_TIMEOUT, self.messages.recv()).await.unwrap().unwrap();
            println!("{}: {:.300}", message["title"], message["text"].to_string());
            if texts.iter().any(|text| message.to_string().contains(text)) {
                return message;
            }
        }
    }
}

/// All that a command prints.
fn run(manager: &Skepd, line: &str) -> String {
    let output = skep(manager, &Vec::from_iter(line.split(' ')));
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

async fn run_until(manager: &Skepd, line: &str, text: &str) {
    let probe = async |manager: &Skepd| {
        let printed = run(manager, line);
        if printed.contains(text) { Ok(()) } else { Err(printed) }
    };
    manager.wait_for(line, SETTLE_LIMIT, probe).await.unwrap();
}

async fn worker(managers: &[Skepd]) -> Fleet {
    let token = managers[0].keys().await.unwrap().worker_join_token.parse().unwrap();
    let addrs = managers.iter().map(|manager| manager.addr().to_string()).collect();
    let fleet = Fleet::join(FleetOptions::new(addrs, token), 1).await.unwrap();
    fleet.wait_until_registered(SETTLE_LIMIT).await.unwrap();
    fleet
}

fn deploy(manager: &Skepd, services: &str) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, format!("services:\n{services}")).unwrap();
    run(
        manager,
        &format!("stack deploy --quiet --resolve-image=never -c {} shop", file.path().display()),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_node_with_fifty_services_is_one_message_and_its_return_another() {
    let mut cluster = SkepdCluster::form(skepd(), 3).await.unwrap();
    let (mut receiver, first) = (Receiver::start().await, &cluster.managers[0]);
    run(first, "swarm update --dispatcher-heartbeat=2s");
    let fleet = worker(&cluster.managers).await;
    deploy(
        first,
        &String::from_iter((0..50).map(|number| format!("  s{number}: {{image: app}}\n"))),
    );
    run(&cluster.managers[1], &format!("notify add --problems-only chat {}", receiver.url));
    receiver.next(&["This is a test"]).await;

    fleet.workers()[0].disconnect();
    run_until(first, "doctor", "0 of 1 tasks run").await;
    let found_at = Instant::now();
    let topics = ["node-down", "nodes-held", "service-replicas"];
    let lost = receiver.next(&topics).await;
    println!("sent {:?} after the finding", found_at.elapsed());
    assert!(lost["began_count"].as_u64() >= Some(51), "{lost}");

    run_until(first, "notify ls --format={{.Name}}:{{.Queued}}", "chat:0").await;
    let leader = cluster.leader().await.unwrap();
    cluster.managers[leader].kill();
    // The end of this write shows that another manager leads.
    run_until(&cluster.managers[(leader + 1) % 3], "service scale -d shop_s0=2", "scaled").await;
    cluster.managers[leader].restart().await.unwrap();
    fleet.workers()[0].start();
    let back = receiver.next(&topics).await;
    assert!(back["ended_count"].as_u64() >= Some(51), "{back}");
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_changes_are_reported_and_the_url_is_never_shown() {
    let cluster = SkepdCluster::form(skepd(), 1).await.unwrap();
    let (mut receiver, manager) = (Receiver::start().await, &cluster.managers[0]);
    let _fleet = worker(&cluster.managers).await;
    // The audit log begins with the first user.
    run(manager, "user create alice");
    let refused = run(manager, &format!("notify add chat {}-typo", receiver.url));
    assert!(refused.contains("404 Not Found") && refused.contains("was not added"), "{refused}");
    assert!(run(manager, &format!("notify add chat {}", receiver.url)).contains("accepted"));

    let settings = "deploy: {update_config: {failure_action: rollback}}";
    for image in ["app", "sim:fail"] {
        deploy(manager, &format!("  web: {{image: '{image}', {settings}}}"));
    }
    run(
        manager,
        "service create -d --no-resolve-image --name nightly --mode replicated-job --cron @yearly \
         --restart-condition none sim:crash",
    );
    run(manager, "service run nightly");
    let mut missing =
        vec!["deployment 2 of stack shop has failed", "update-rolled-back", "job nightly"];
    while !missing.is_empty() {
        let message = receiver.next(&missing).await.to_string();
        missing.retain(|text| !message.contains(text));
    }

    let resources = manager
        .control_client()
        .list_resources(tonic::Request::new(Default::default()))
        .await
        .unwrap();
    let stored =
        resources.get_ref().resources.iter().find(|resource| resource.kind.ends_with("receiver"));
    assert_eq!(stored.unwrap().payload, None);
    let shown =
        [refused, run(manager, "notify ls --format=json"), run(manager, "audit"), manager.log()]
            .concat();
    assert!(shown.contains("AddReceiver") && !shown.contains("s3cret"), "{shown}");
    assert_eq!(run(manager, "notify rm chat"), "chat\n");
    assert!(run(manager, "notify test chat").contains("no such receiver"));
}
