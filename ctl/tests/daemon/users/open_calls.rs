//! The removal of a user ends each of their streaming calls, wherever it is.

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use prost_reflect::{DescriptorPool, MethodDescriptor};
use skep_client::channel::Channel;
use skep_proto::skep::{self, Role, authentication_client::AuthenticationClient};
use skep_testkit::wait;
use tokio::time::timeout;
use tonic::{Code, Status, body::Body};
use tower::ServiceExt as _;

use super::{
    matrix::{Caller, FOR_NODES, framed, has, messages},
    world::{LIMIT, World},
};

/// Sends `sent`, and returns the status with which the call ends. Unless it `is_whole`, the request
/// never ends.
async fn call(channel: Channel, method: MethodDescriptor, sent: Vec<u8>, is_whole: bool) -> Code {
    let rest = stream::pending().take(if is_whole { 0 } else { 1 });
    let frames = stream::iter([Ok::<_, Status>(Frame::data(Bytes::from(sent)))]).chain(rest);
    let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
    let request = http::Request::post(path)
        .header("content-type", "application/grpc")
        .header(skep_proto::version::HEADER, skep_proto::version::CURRENT);
    let request = request.body(Body::new(StreamBody::new(frames))).unwrap();
    let (head, body) = channel.oneshot(request).await.unwrap().into_parts();
    if let Some(status) = Status::from_header_map(&head.headers) {
        return status.code();
    }
    match body.collect().await {
        Ok(body) => Status::from_header_map(body.trailers().unwrap()).unwrap().code(),
        Err(status) => status.code(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_streaming_call_ends_when_its_user_is_removed() {
    let world = World::start(3).await;
    let objects = world.objects("own").await;
    let pool = DescriptorPool::decode(skep_proto::DESCRIPTOR_SET).unwrap();
    let services = pool.services().filter(|service| !has(FOR_NODES, service.name()));
    let mut methods =
        Vec::from_iter(services.flat_map(|service| Vec::from_iter(service.methods())));
    methods.retain(|method| method.is_client_streaming() || method.is_server_streaming());
    assert!(methods.len() >= 15, "{}", methods.len());

    let leader = world.cluster.leader().await.unwrap();
    for (role, manager) in
        [(Role::Admin, leader), (Role::Deployer, leader + 1), (Role::Admin, leader + 1)]
    {
        let caller = Caller::new(&world, role, manager % 3).await;
        let sign_in = async || {
            let mut authentication = AuthenticationClient::new(caller.channel.clone());
            authentication.get_identity(skep::GetIdentityRequest {}).await
        };
        wait::until("the manager knows the user", LIMIT, &sign_in).await.unwrap();
        let mut calls = Vec::new();
        for method in &methods {
            let all = messages(method, &objects, &caller).await.0;
            // Within the first message, after it, and after the whole request.
            let stages =
                [(vec![0, 0, 0, 0, 9], false), (framed(&all[..1]), false), (framed(&all), true)];
            for (stage, (sent, is_whole)) in stages.into_iter().enumerate() {
                let open = call(caller.channel.clone(), method.clone(), sent, is_whole);
                calls.push((method.name(), stage, tokio::spawn(open)));
            }
        }
        sign_in().await.unwrap();
        let name = format!("a-{role}");
        world.users().remove_user(skep::RemoveUserRequest { name }).await.unwrap();
        for (name, stage, open) in calls {
            let what = format!("{name} of {role} at stage {stage}");
            let code = timeout(LIMIT, open).await.expect(&what).unwrap();
            // A call that starts late is throttled, as its credential is wrong by then.
            let ends = [Code::Unauthenticated, Code::PermissionDenied, Code::ResourceExhausted];
            // A manager of a swarm refuses a restore before it reads the request.
            let is_refused = has("RestoreBackup RehearseRestore", name);
            assert!(stage > 0 || is_refused || ends.contains(&code), "{what}: {code:?}");
        }
    }
}
