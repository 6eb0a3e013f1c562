//! Tests of which process holds the gossip port as a local engine is added and removed.

use skep_proto::swarmkit::{EngineDescription, NodeDescription, NodeStatus};
use skep_raft_group::testing::TestGroup;
use skep_store::solo::lead_alone;
use tokio::net::{TcpListener, TcpStream};

use super::*;

/// An engine on this machine.
fn engine(id: &str) -> Node {
    let engine = EngineDescription { engine_version: "27.0.1".into(), ..Default::default() };
    Node {
        id: id.into(),
        description: Some(NodeDescription { engine: Some(engine), ..Default::default() }),
        status: Some(NodeStatus { addr: "127.0.0.1".into(), ..Default::default() }),
        ..Default::default()
    }
}

#[tokio::test]
async fn an_engine_of_this_machine_has_the_port_for_as_long_as_its_node_is_there() {
    let store = Store::system();
    let _solo = lead_alone(&store);
    let group = Arc::new(TestGroup::of(&["manager"]));
    // The port is fixed, so the test uses its own loopback address.
    let [a, b, c] = rand::random::<[u8; 3]>();
    let own = IpAddr::from([127, a.clamp(1, 254), b, c.clamp(1, 254)]);
    let owner = Arc::new(watch::Sender::new(GossipPortOwner::default()));
    let mut told = owner.subscribe();
    tokio::spawn(run(store.clone(), group, own, owner));

    let of_manager = |owner: &GossipPortOwner| owner.port == GossipPort::Manager;
    told.wait_for(of_manager).await.unwrap();
    let mut exchange = TcpStream::connect((own, GOSSIP_PORT)).await.unwrap();

    store.update(|tx| tx.create(engine("here"))).await.unwrap();
    let of_engine = GossipPortOwner { port: GossipPort::Engine, engine: "here".into() };
    told.wait_for(|owner| *owner == of_engine).await.unwrap();
    let port_of_engine = TcpListener::bind((own, GOSSIP_PORT)).await.unwrap();
    // The relayed connection must end, with or without an error.
    let _ = tokio::io::copy(&mut exchange, &mut tokio::io::sink()).await;
    drop(port_of_engine);

    let id = "here".parse().unwrap();
    store.update(|tx| tx.remove::<Node>(&id)).await.unwrap();
    told.wait_for(of_manager).await.unwrap();
    TcpStream::connect((own, GOSSIP_PORT)).await.unwrap();
}
