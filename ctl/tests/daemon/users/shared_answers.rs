//! Users who share the answer to a list each get only their own part of it.

use prost::Message as _;
use skep_client::channel::accepting_recent;
use skep_proto::skep::{ListServiceHealthRequest, Role, diagnosis_client::DiagnosisClient};

use super::world::{Client, World, assert_nothing_leaks};

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_that_is_shared_is_filtered_for_each_user() {
    let world = World::start(1).await;
    let (own, _other) = (world.objects("own").await, world.objects("other").await);
    let addr = world.cluster.managers[0].addr();
    let admin = Client::new(addr, &world.user_with(Role::Admin).await).grpc().await;
    let viewer = Client::new(addr, &world.user_with(Role::Viewer).await).grpc().await;
    let list = async |channel| {
        let request = accepting_recent(ListServiceHealthRequest::default());
        DiagnosisClient::new(channel).list_service_health(request).await.unwrap().into_inner()
    };

    let before = list(admin.clone()).await;
    let filtered = list(viewer).await;
    let after = list(admin).await;

    assert_eq!([before.services.len(), after.services.len()], [2, 2]);
    let ids = Vec::from_iter(filtered.services.iter().map(|health| &health.service_id));
    assert_eq!(ids, [&own.service]);
    assert_nothing_leaks(&filtered.encode_to_vec(), Some(Role::Viewer), "the shared list");
}
