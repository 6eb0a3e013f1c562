//! The leader's loop with a store that refuses writes, in virtual time. The simulation tests whole
//! operations.

use std::sync::Arc;

use skep_proto::skep::VolumeCommand;
use skep_store::{Store, solo::lead_alone};
use skep_work::failures;
use tokio::time::sleep;
use tonic::Status;

use super::*;
use crate::{Data, Nodes};

struct NoNodes;

#[async_trait::async_trait]
impl Nodes for NoNodes {
    async fn call(&self, _: &str, _: VolumeCommand, _: Data) -> std::result::Result<Data, Status> {
        Err(Status::unavailable("no link"))
    }
}

#[tokio::test(start_paused = true)]
async fn an_end_that_cannot_be_stored_is_recorded_until_it_is_stored() {
    failures::record_in_thread();
    let store = Store::system();
    let solo = lead_alone(&store);
    let operation = VolumeOperation {
        number: 1,
        kind: Kind::Move.into(),
        volumes: vec!["data".into()],
        node_id: "n1".into(),
        is_cancelled: true,
        ..Default::default()
    };
    store.update(|tx| save(tx, &operation)).await.unwrap();
    drop(solo);
    let volumes =
        Volumes { store: store.clone(), reports: Default::default(), nodes: Arc::new(NoNodes) };
    tokio::spawn(async move { run_all(&volumes, StdRng::seed_from_u64(1)).await });
    sleep(Duration::from_secs(600)).await;
    let failing = failures::current().remove(0);
    assert_eq!((failing.activity, &*failing.subject), (Activity::VolumeOperations, "data"));

    let _solo = lead_alone(&store);
    sleep(BACKOFF.max + Duration::from_millis(10)).await;
    assert_eq!(operations(&store.view())[0].phase(), Phase::Cancelled);
    assert_eq!(failures::current(), []);
}
