//! Nodes that fall silent, alone and together.

use skep_api::{Disconnect, OnDisconnect};
use skep_objects::node::GOSSIP_PORT;
use skep_proto::{lost_nodes::held_reason, swarmkit::SessionRequest};
use tokio::{net::TcpListener, time::Instant};

use super::*;

/// An address of this machine that no other test uses.
const ENGINE: &str = "127.79.46.1";

/// Opens a session as an engine on [`ENGINE`] does, and returns what tells that its connection is
/// closed.
async fn engine_session(running: &Running, session_id: &str) -> (Messages, OnDisconnect) {
    let message = SessionRequest { session_id: session_id.into(), ..Default::default() };
    let mut request = from_addr("w", &format!("{ENGINE}:4711"), message);
    let on_disconnect = OnDisconnect::default();
    request.extensions_mut().insert(on_disconnect.clone());
    let stream = running.dispatcher.session(request).await.unwrap().into_inner();
    (Messages { stream }, on_disconnect)
}

#[tokio::test(start_paused = true)]
async fn an_engine_that_refuses_connections_has_the_grace_of_a_small_swarm() {
    let running = Running::with(&[("w", State::Ready)]).await;
    for (port_stays, limits) in [(true, seconds(9)..seconds(17)), (false, seconds(9)..seconds(17))]
    {
        let (mut messages, replaced) = engine_session(&running, "").await;
        let session = messages.next().await.unwrap().session_id;
        running.heartbeat("w", &session).await.unwrap();
        sleep(seconds(2)).await;
        let port = TcpListener::bind((ENGINE, GOSSIP_PORT)).await.unwrap();
        sleep(seconds(1)).await;
        // An engine whose description has changed continues its session in another stream.
        let (_messages, on_disconnect) = engine_session(&running, &session).await;
        replaced.run(Disconnect::Caller);
        running.heartbeat("w", &session).await.unwrap();
        sleep(seconds(2)).await;
        let port = port_stays.then_some(port);
        on_disconnect.run(Disconnect::Caller);
        let closed = Instant::now();
        while running.stored("w").0 != State::Down && closed.elapsed() < seconds(60) {
            sleep(Duration::from_millis(100)).await;
        }
        let took = closed.elapsed();
        assert!(limits.contains(&took), "{took:?}, gossip port open: {port_stays}");
        drop(port);
    }
}

#[tokio::test(start_paused = true)]
async fn an_engine_that_is_alive_has_time_to_find_the_only_manager() {
    let engines = [("searching", "127.79.46.2"), ("dead", "127.79.46.3")];
    let nodes = engines.map(|(name, _)| (name, State::Ready));
    let running = Running::with_managers(&["manager1"], &nodes).await;
    for (name, addr) in engines {
        running.change(name, |node| node.status.get_or_insert_default().addr = addr.into()).await;
    }
    let _port = TcpListener::bind((engines[0].1, GOSSIP_PORT)).await.unwrap();
    sleep(seconds(150)).await;
    assert_eq!(engines.map(|(name, _)| running.stored(name).0), [State::Unknown, State::Down]);
    sleep(seconds(60)).await;
    assert_eq!(running.stored("searching").0, State::Down);
}

#[tokio::test(start_paused = true)]
async fn the_port_of_a_machine_that_has_joined_again_does_not_keep_its_former_node() {
    const ADDR: &str = "127.79.46.4";
    let nodes = [("former", State::Ready), ("w", State::Ready)];
    let running = Running::with_managers(&["manager1"], &nodes).await;
    running.change("former", |node| node.status.get_or_insert_default().addr = ADDR.into()).await;
    let _port = TcpListener::bind((ADDR, GOSSIP_PORT)).await.unwrap();
    let request = from_addr("w", &format!("{ADDR}:4711"), SessionRequest::default());
    let stream = running.dispatcher.session(request).await.unwrap().into_inner();
    let mut messages = Messages { stream };
    let session = messages.next().await.unwrap().session_id;
    for _ in 0..8 {
        running.heartbeat("w", &session).await.unwrap();
        sleep(seconds(5)).await;
    }
    assert_eq!(running.stored("former").0, State::Down);
}

#[tokio::test(start_paused = true)]
async fn nodes_that_fall_silent_together_keep_their_tasks_until_the_operator_decides() {
    let names: Vec<String> = (0..30).map(|i| format!("w{i}")).collect();
    let nodes: Vec<_> = names.iter().map(|name| (name.as_str(), State::Ready)).collect();
    let running = Running::with(&nodes).await;
    for name in &names {
        running.session(name).await.unwrap();
    }
    let count = |state| names.iter().filter(|name| running.stored(name).0 == state).count();
    sleep(seconds(60)).await;
    assert_eq!((count(State::Unknown), count(State::Down)), (30, 0));
    let view = running.store.view();
    let reason = held_reason(view.get_text::<Node>("w0").unwrap()).unwrap().to_owned();
    assert_eq!(reason, "all 30 nodes fell silent together, so their tasks stay");
    drop(view);
    assert_eq!(running.dispatcher.metrics().held_nodes.get(), 30);

    running.session("w0").await.unwrap();
    assert_eq!(running.stored("w0"), (State::Ready, String::new()));
    let id = "cluster".parse().unwrap();
    let allow_all = |cluster: &mut Cluster| {
        let annotations = cluster.spec.as_mut().unwrap().annotations.as_mut().unwrap();
        let label = skep_proto::lost_nodes::AT_ONCE_LABEL.to_owned();
        annotations.labels.insert(label, "100%".into());
    };
    running.store.update(|tx| tx.modify::<Cluster>(&id, allow_all)).await.unwrap();
    sleep(seconds(60)).await;
    assert_eq!(count(State::Down), 30);

    running.dispatcher.metrics().held_nodes.set(7);
    running.task.abort();
    until(|| running.task.is_finished()).await;
    assert_eq!(running.dispatcher.metrics().held_nodes.get(), 0, "another manager leads");
}

#[tokio::test(start_paused = true)]
async fn a_node_behind_an_unreachable_manager_has_time_to_find_another() {
    let running = Running::with(&[("w", State::Ready), ("direct", State::Ready)]).await;
    running.group.join(2, "follower");
    let mut request = from_addr("w", "10.0.0.7:4711", SessionRequest::default());
    request.extensions_mut().get_mut::<skep_api::Caller>().unwrap().kind =
        skep_api::CallerKind::Forwarded { by: "follower".into() };
    let _stream = running.dispatcher.session(request).await.unwrap();
    running.session("direct").await.unwrap();
    running.group.set_reachable(2, false);
    sleep(seconds(1)).await;
    running.group.set_reachable(2, true);
    sleep(seconds(40)).await;
    assert_eq!((running.stored("w").0, running.stored("direct").0), (State::Ready, State::Down));
    sleep(seconds(20)).await;
    assert_eq!(running.stored("w").0, State::Down);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_becomes_a_manager_in_its_session_no_longer_counts_as_a_worker() {
    use skep_proto::swarmkit::{EngineDescription, NodeDescription, NodeRole};
    let names = ["founder", "a", "b", "c"];
    let running = Running::with(&names.map(|name| (name, State::Ready))).await;
    for name in names {
        running.session(name).await.unwrap();
    }
    let promote = |node: &mut Node| {
        let engine =
            EngineDescription { engine_version: "skep-0.3.0".into(), ..Default::default() };
        node.description = Some(NodeDescription { engine: Some(engine), ..Default::default() });
        node.set_role(NodeRole::Manager);
    };
    let id = "founder".parse().unwrap();
    running.store.update(|tx| tx.modify::<Node>(&id, promote)).await.unwrap();
    sleep(seconds(30)).await;
    let view = running.store.view();
    let reason = held_reason(view.get_text::<Node>("a").unwrap());
    assert_eq!(reason, Some("all 3 nodes fell silent together, so their tasks stay"));
}

#[tokio::test(start_paused = true)]
async fn a_restored_swarm_takes_no_node_from_the_original_one() {
    let running = Running::with(&[("ours", State::Ready), ("theirs", State::Down)]).await;
    for name in ["ours", "theirs"] {
        let (id, describe) =
            (name.parse().unwrap(), |node: &mut Node| node.description = Some(Default::default()));
        running.store.update(|tx| tx.modify::<Node>(&id, describe)).await.unwrap();
    }
    running.dispatcher.set_duplicate_swarm(true);
    assert!(running.session("ours").await.is_ok());
    assert!(running.session("theirs").await.is_err());
    running.dispatcher.set_duplicate_swarm(false);
    assert!(running.session("theirs").await.is_ok());
}
