//! Watches and events show only the user's stack, also when they are replayed, and end at a
//! revocation.

use futures::{StreamExt as _, TryStreamExt as _, stream::BoxStream};
use http_body_util::BodyExt as _;
use skep_proto::{
    skep::{self, Grant, Role, summaries_client::SummariesClient},
    swarmkit::{self, logs_client::LogsClient, watch_client::WatchClient},
};
use tokio::time::timeout;

use super::world::{Client, LIMIT, Objects, World, assert_nothing_leaks};

type Stream = BoxStream<'static, Result<Vec<u8>, String>>;

fn encoded<M: prost::Message + 'static>(response: tonic::Response<tonic::Streaming<M>>) -> Stream {
    response
        .into_inner()
        .map_ok(|message| message.encode_to_vec())
        .map_err(|status| status.to_string())
        .boxed()
}

async fn watches(client: &Client, from: Option<swarmkit::Version>) -> Vec<Stream> {
    let request =
        swarmkit::WatchRequest { entries: Vec::new(), resume_from: from, include_old_object: true };
    let events = client.http("GET", "/events?since=1", String::new()).await.into_data_stream();
    vec![
        encoded(WatchClient::new(client.grpc().await).watch(request).await.unwrap()),
        events.map_ok(|data| data.to_vec()).map_err(|error| error.to_string()).boxed(),
    ]
}

async fn logs(client: &Client, objects: &Objects) -> Stream {
    let selector = Some(swarmkit::LogSelector {
        service_ids: vec![objects.service.clone()],
        ..Default::default()
    });
    let options = Some(swarmkit::LogSubscriptionOptions { follow: true, ..Default::default() });
    encoded(
        LogsClient::new(client.grpc().await)
            .subscribe_logs(swarmkit::SubscribeLogsRequest { selector, options })
            .await
            .unwrap(),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_are_filtered_and_end_at_a_revocation() {
    let world = World::start(3).await;
    let follower = (world.cluster.leader().await.unwrap() + 1) % 3;
    let client = Client::new(
        world.cluster.managers[follower].addr(),
        &world.user_with(Role::Operator).await,
    );
    let admin = Client::new(client.addr, &world.user_with(Role::Admin).await);
    let cluster = world
        .control()
        .list_clusters(swarmkit::ListClustersRequest::default())
        .await
        .unwrap()
        .into_inner()
        .clusters
        .remove(0);

    let mut streams = watches(&client, None).await;
    streams.push(encoded(
        SummariesClient::new(client.grpc().await)
            .watch_summaries(skep::WatchSummariesRequest {})
            .await
            .unwrap(),
    ));
    let other = world.objects("other").await;
    world
        .control()
        .remove_service(swarmkit::RemoveServiceRequest { service_id: other.service })
        .await
        .unwrap();
    let own = world.objects("own").await;
    streams.extend(watches(&client, cluster.meta.unwrap().version).await);
    for stream in &mut streams {
        let mut read = Vec::new();
        while !String::from_utf8_lossy(&read).contains(&own.service) {
            read.extend(timeout(LIMIT, stream.next()).await.unwrap().unwrap().unwrap());
        }
        assert_nothing_leaks(&read, Some(Role::Operator), "a stream");
    }

    streams.push(logs(&client, &own).await);
    streams.extend(watches(&admin, None).await);
    let grant = Some(Grant::new(Role::Operator, "own"));
    world
        .users()
        .remove_grant(skep::RemoveGrantRequest { name: "a-operator".to_owned(), grant })
        .await
        .unwrap();
    world
        .users()
        .remove_user(skep::RemoveUserRequest { name: "a-admin".to_owned() })
        .await
        .unwrap();
    let revoked_at = std::time::Instant::now();
    for (number, stream) in streams.into_iter().enumerate() {
        let ended = timeout(LIMIT, stream.try_collect::<Vec<_>>()).await;
        assert!(ended.is_ok(), "stream {number} goes on");
    }
    println!("all streams ended after {:?}", revoked_at.elapsed());
}
