//! Every rpc and every route, with every role and kind of credential, for the own and a foreign
//! stack, on leader and follower.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use prost::Message as _;
use prost_reflect::{
    DescriptorPool, DynamicMessage, Kind, MessageDescriptor, MethodDescriptor, ReflectMessage as _,
    Value,
};
use serde_json::json;
use skep_client::channel::Channel;
use skep_engine_api::server::permissions::ROUTES;
use skep_objects::labels::STACK;
use skep_proto::{
    roles::Permission,
    skep::{self, Role, deployment_request::Source},
    swarmkit::{self, control_client::ControlClient},
};
use skep_testkit::wait;
use tonic::{Code, Status, body::Body};
use tower::ServiceExt as _;

use super::world::{
    Client, LIMIT, Objects, World, annotations, assert_nothing_leaks, plain_service,
};

/// The weakest role for each method, written apart from the product's table. All others are for
/// administrators. So is `RemoveSwarmImage` here, because its image does not exist.
const WEAKEST: [(Role, &str); 6] = [
    (
        Role::Discovery,
        "GetNode ListNodes GetTask ListTasks GetService ListServices ListServiceStatuses GetNetwork ListNetworks GetCluster \
        ListClusters GetRootCACertificate Health.Check Watch GetStatus Shortages ListTaskPages \
        ListServiceHealth",
    ),
    (
        Role::Viewer,
        "GetSecret ListSecrets GetConfig ListConfigs ListResources WaitDeployment Diagnose ListMoves Usage GetRaftStatus Explain \
        WatchSummaries GetPolicy ListRevisions ListRuns ListContainers GetUsage GetUsageHistory ListLocalVolumes \
         ListVolumeOperations ListNodeData ListCertificates ListSwarmImages GetRepository ListBackupRuns \
         ListImageUpdates ListBriefConfigs",
    ),
    (Role::LogReader, "SubscribeLogs GetStream"),
    (Role::Debugger, "Exec Copy Forward"),
    (
        Role::Operator,
        "RemoveTask UpdateService CancelDeployments StopService RestoreFiles Rebalance CancelRebalance PromoteCanaries AbortCanaries RestoreRevision StartRun \
        PlanWriters",
    ),
    (
        Role::Deployer,
        "CreateService RemoveService CreateNetwork RemoveNetwork CreateSecret UpdateSecret RemoveSecret CreateConfig UpdateConfig \
        CreateOneOff CreateOneOffOfRelease StartOneOff WaitOneOff RemoveConfig PlanDeployment SubmitDeployment ClearDeployments Plan PlanRelease ReleaseSlots \
        ListStackVolumes ListStackObstacles SeedVolume RemoveStackVolumes ListMissingBlobs UploadBlob \
        GetProject SetVariables MergeFiles \
        PutSwarmImage GetDeploymentFiles ListBackups StartBackupRuns RestoreBackups \
        CancelBackupRuns RestoreVolume UpdateImages",
    ),
];

pub(super) const FOR_NODES: &str = "Dispatcher LogBroker NodeCA Raft RaftMembership ResourceAllocator FormerMembers NodeLinks Pairing RaftStream Sessions ImageFiles Shutdowns";
const FOR_ANYBODY: &str = "GetSignInOptions GetSignInUrl GetDeviceCode SignIn";
const FOR_EVERY_USER: &str = "RecordSignIn SignOut GetIdentity";

/// These answer for a foreign object, with nothing.
const FILTERED: &str = "ListCertificates ListMoves Usage";

/// Some of what the paired engine would answer.
const ENGINE_ROUTES: [(&str, &str); 5] = [
    ("GET", "/containers/json"),
    ("GET", "/containers/any/export"),
    ("POST", "/containers/any/kill"),
    ("GET", "/volumes"),
    ("PUT", "/services"),
];

pub(super) fn has(list: &str, word: &str) -> bool {
    list.split_whitespace().any(|listed| listed == word)
}

pub(super) struct Caller {
    name: String,
    role: Option<Role>,
    is_valid: bool,
    pub client: Client,
    pub channel: Channel,
}

impl Caller {
    pub async fn admin(world: &World) -> Caller {
        Caller::new(world, Role::Admin, 0).await
    }

    /// A new user with this role, at this manager.
    pub async fn new(world: &World, role: Role, manager: usize) -> Caller {
        let client =
            Client::new(world.cluster.managers[manager].addr(), &world.user_with(role).await);
        let channel = client.grpc().await;
        Caller { name: role.to_string(), role: Some(role), is_valid: true, channel, client }
    }

    fn has(&self, weakest: Role) -> bool {
        let includes = |role| match (role, weakest) {
            (Role::Debugger, _) => weakest <= Role::LogReader || weakest == Role::Debugger,
            (_, Role::Debugger) => role == Role::Admin,
            _ => role >= weakest,
        };
        self.is_valid && self.role.is_some_and(includes)
    }
}

/// All callers, at the leader and at a follower.
async fn callers(world: &World) -> Vec<Caller> {
    let expired = world.user("expired", Some(Role::Admin), Duration::from_secs(1)).await;
    let revoked = world.user("revoked", Some(Role::Admin), LIMIT * 60).await;
    world
        .users()
        .remove_user(skep::RemoveUserRequest { name: "revoked".to_owned() })
        .await
        .unwrap();
    // A new user of the same name does not bring the token back.
    world.user("revoked", Some(Role::Admin), LIMIT * 60).await;
    let mut all = vec![(Some(world.user("no-role", None, LIMIT * 60).await), None, true)];
    for role in Permission::ALL.map(Permission::role) {
        all.push((Some(world.user_with(role).await), Some(role), true));
    }
    all.extend([
        (Some(expired.clone()), None, false),
        (Some(revoked), None, false),
        (None, None, false),
    ]);
    let leader = world.cluster.leader().await.unwrap();
    let mut callers = Vec::new();
    for (place, manager) in [("leader", leader), ("follower", (leader + 1) % 3)] {
        for (token, role, is_valid) in all.clone() {
            let name = format!(
                "{} at the {place}",
                token.as_ref().map_or("anonymous", |token| token.user())
            );
            let client =
                Client { addr: world.cluster.managers[manager].addr(), ca: expired.ca(), token };
            let channel = client.grpc().await;
            let identity = || async {
                skep::authentication_client::AuthenticationClient::new(channel.clone())
                    .get_identity(skep::GetIdentityRequest {})
                    .await
            };
            wait::until(&name, LIMIT, async || {
                (identity().await.is_ok() == is_valid).then_some(()).ok_or("not yet")
            })
            .await
            .unwrap();
            callers.push(Caller { name, role, is_valid, client, channel });
        }
    }
    callers
}

/// Fills every field of a request that can name an object of the stack.
fn request(descriptor: MessageDescriptor, objects: &Objects) -> DynamicMessage {
    let mut message = DynamicMessage::new(descriptor.clone());
    for field in descriptor.fields() {
        let text = |text: &str| {
            if field.is_list() {
                Value::List(vec![Value::String(text.to_owned())])
            } else {
                Value::String(text.to_owned())
            }
        };
        let is_taken = field
            .containing_oneof()
            .is_some_and(|oneof| oneof.fields().any(|other| message.has_field(&other)));
        let value = match (field.name(), field.kind()) {
            _ if is_taken => continue,
            ("service_id" | "service_ids" | "job_id", _) => text(&objects.service),
            ("task_id", _) => text(&objects.task),
            ("network_id" | "network_ids", _) => text(&objects.network),
            ("secret_id", _) => text(&objects.secret),
            ("config_id", _) => text(&objects.config),
            ("service_name", _) => text(&objects.name),
            ("stack", _) => text(objects.stack),
            ("volume" | "volumes", Kind::String) if descriptor.name().contains("Backup") => {
                text(&format!("{}_data", objects.stack))
            }
            ("name", _) if descriptor.name() == "RestoreVolumeRequest" => {
                text(&format!("{}_data", objects.stack))
            }
            // Leadership stays where it is.
            ("target", _) => text("nobody"),
            ("selector" | "wanted", Kind::Message(inner)) => {
                Value::Message(request(inner, objects))
            }
            ("spec", Kind::Message(inner))
                if has("NetworkSpec SecretSpec ConfigSpec ServiceSpec", inner.name()) =>
            {
                let spec = swarmkit::ConfigSpec {
                    annotations: annotations(objects.stack, &format!("{}_new", objects.stack)),
                    ..Default::default()
                };
                Value::Message(DynamicMessage::decode(inner, &*spec.encode_to_vec()).unwrap())
            }
            _ => continue,
        };
        message.set_field(&field, value);
    }
    message
}

/// The messages of a call, and whether they name an object of the stack.
pub(super) async fn messages(
    method: &MethodDescriptor,
    objects: &Objects,
    caller: &Caller,
) -> (Vec<Vec<u8>>, bool) {
    match method.name() {
        "PlanDeployment" | "SubmitDeployment" | "CreateOneOffOfRelease" => {
            // The request is authorized but invalid, so that nothing is deployed.
            let service = skep::StackService {
                spec: Some(plain_service(objects.stack, &format!("{}_in valid", objects.stack))),
                ..Default::default()
            };
            let source = Some(Source::File(skep::StackFile {
                services: vec![service],
                ..Default::default()
            }));
            let data = skep::DeploymentRequest {
                stack: objects.stack.to_owned(),
                source,
                ..Default::default()
            }
            .encode_to_vec()
            .into();
            (vec![skep::DeploymentRequestPart { data }.encode_to_vec(), Vec::new()], true)
        }
        name @ ("Exec" | "Copy" | "Forward" | "GetStream") => {
            use skep::ContainerOperation::{CreateExec, Forward, Logs, PutArchive};
            let operations = [("Exec", CreateExec), ("Copy", PutArchive), ("Forward", Forward)];
            let operation = operations
                .into_iter()
                .find(|(listed, _)| *listed == name)
                .map_or(Logs, |(_, operation)| operation);
            let call = skep::container_frame::Kind::Call(skep::ContainerCall::new(
                &objects.task,
                operation,
            ));
            (vec![skep::ContainerFrame::from(call).encode_to_vec()], true)
        }
        "ListContainers" => {
            let subject = Some(skep::list_containers_request::Subject::Task(objects.task.clone()));
            (vec![skep::ListContainersRequest { subject }.encode_to_vec()], false)
        }
        "UpdateService" => {
            let service_id = objects.service.clone();
            let seen = ControlClient::new(caller.channel.clone())
                .get_service(swarmkit::GetServiceRequest {
                    service_id: service_id.clone(),
                    insert_defaults: false,
                })
                .await;
            let service = seen.ok().and_then(|seen| seen.into_inner().service).unwrap_or_default();
            let request = swarmkit::UpdateServiceRequest {
                service_id,
                spec: service.spec,
                service_version: service.meta.and_then(|meta| meta.version),
                rollback: 0,
            };
            (vec![request.encode_to_vec()], true)
        }
        name => {
            let request = request(method.input(), objects);
            let is_named = request.descriptor().fields().any(|field| request.has_field(&field));
            (vec![request.encode_to_vec()], is_named && !has(FILTERED, name))
        }
    }
}

/// The body of a request with these messages.
pub(super) fn framed(messages: &[Vec<u8>]) -> Vec<u8> {
    let frame =
        |message: &Vec<u8>| [&[0][..], &(message.len() as u32).to_be_bytes(), message].concat();
    messages.iter().flat_map(frame).collect()
}

/// The code of a call, and all that was answered. Of a stream only the beginning is read.
pub(super) async fn call(
    channel: &Channel,
    method: &MethodDescriptor,
    messages: Vec<Vec<u8>>,
) -> (Code, Vec<u8>) {
    let request =
        http::Request::post(format!("/{}/{}", method.parent_service().full_name(), method.name()))
            .header("content-type", "application/grpc")
            .header(skep_proto::version::HEADER, skep_proto::version::CURRENT);
    let (head, body) = channel
        .clone()
        .oneshot(request.body(Body::new(Full::new(Bytes::from(framed(&messages))))).unwrap())
        .await
        .unwrap()
        .into_parts();
    let (mut status, mut answer) = (Status::from_header_map(&head.headers), Vec::new());
    if status.is_none() && !method.is_server_streaming() {
        let body = body.collect().await.unwrap();
        status = Status::from_header_map(body.trailers().unwrap());
        answer = body.to_bytes().to_vec();
    }
    answer.extend(status.iter().flat_map(|status| status.message().bytes()));
    (status.map_or(Code::Ok, |status| status.code()), answer)
}

#[tokio::test(flavor = "multi_thread")]
async fn every_rpc_is_allowed_to_exactly_its_roles() {
    let world = World::start(3).await;
    let callers = callers(&world).await;
    let mut stacks = [world.objects("own").await, world.objects("other").await];
    let pool = DescriptorPool::decode(skep_proto::DESCRIPTOR_SET).unwrap();

    let (mut calls, mut wrong) = (0, Vec::new());
    for method in pool.services().flat_map(|service| service.methods().collect::<Vec<_>>()) {
        let (service, name) = (method.parent_service().name(), method.name());
        let weakest = WEAKEST
            .iter()
            .find(|(_, methods)| has(methods, name) || has(methods, &format!("{service}.{name}")));
        for (caller, stack) in callers.iter().flat_map(|caller| [(caller, 0), (caller, 1)]) {
            let (messages, is_named) = messages(&method, &stacks[stack], caller).await;
            let is_foreign = is_named && stack == 1 && !caller.has(Role::Admin);
            let is_allowed = match weakest {
                _ if has(FOR_NODES, service) => false,
                _ if has(FOR_ANYBODY, name) => true,
                _ if has(FOR_EVERY_USER, name) => caller.is_valid,
                Some((role, _)) => caller.has(*role) && !is_foreign,
                None => caller.has(Role::Admin),
            };

            let (code, answer) = call(&caller.channel, &method, messages).await;
            let what =
                format!("{service}/{name} by {} in stack {}", caller.name, stacks[stack].stack);
            let is_refused = match code {
                Code::PermissionDenied => true,
                Code::Unauthenticated | Code::ResourceExhausted => !has(FOR_ANYBODY, name),
                Code::NotFound => is_foreign,
                _ => false,
            };
            if is_refused == is_allowed || code == Code::Unimplemented {
                wrong.push(format!("{what}: {code:?} {}", String::from_utf8_lossy(&answer)));
            }
            assert_nothing_leaks(&answer, caller.role, &what);

            // Recreate the objects after a successful removal.
            if code == Code::Ok && name.starts_with("Remove") {
                stacks[stack] = world.objects(stacks[stack].stack).await;
            }
            calls += 1;
        }
    }

    assert!(
        wrong.is_empty() && calls > 4_000,
        "{} of {calls} calls:\n{}",
        wrong.len(),
        wrong.join("\n")
    );
}

/// The path and the body of a request, and whether it names an object of the stack.
pub(super) async fn route_request(
    method: &str,
    pattern: &str,
    objects: &Objects,
    caller: &Caller,
) -> (String, String, bool) {
    let id = match pattern.split('/').nth(1).unwrap() {
        "services" => &objects.service,
        "tasks" => &objects.task,
        "networks" => &objects.network,
        "secrets" => &objects.secret,
        "configs" => &objects.config,
        _ => "",
    };
    let path = pattern
        .replace("{id}", if id.is_empty() { "manager-1" } else { id })
        .replace("{*name}", "INVALID/json");
    // The name is allowed, and invalid, so that nothing is created.
    let mut body = json!({ "Name": format!("{}_in valid", objects.stack), "Labels": { STACK: objects.stack }, "Driver": if path.contains("networks") { json!("overlay") } else { json!(null) },
        "TaskTemplate": { "ContainerSpec": { "Image": "nginx" } } });
    if pattern == "/services/{id}/update" {
        let seen = caller
            .client
            .http("GET", &format!("/services/{id}"), String::new())
            .await
            .collect()
            .await
            .unwrap()
            .to_bytes();
        body = Some(serde_json::from_slice::<serde_json::Value>(&seen).unwrap()["Spec"].take())
            .filter(|spec| !spec.is_null())
            .unwrap_or(body);
    }
    let is_named = !id.is_empty() && (pattern.contains("{id}") || pattern.ends_with("create"));
    // A node is only read, and no version is 0.
    let path = if method != "GET" && pattern.starts_with("/nodes") {
        path.replace("manager-1", "nobody")
    } else {
        path
    };
    (
        format!("{path}?version=0&stdout=1"),
        if method == "POST" { body.to_string() } else { String::new() },
        is_named,
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_is_allowed_to_exactly_its_roles() {
    let world = World::start(3).await;
    let callers = callers(&world).await;
    let mut stacks = [world.objects("own").await, world.objects("other").await];

    let mut wrong = Vec::new();
    for (method, pattern, permission) in ROUTES
        .iter()
        .copied()
        .chain(ENGINE_ROUTES.map(|(method, path)| (method, path, Permission::Administer)))
    {
        for (caller, stack) in callers.iter().flat_map(|caller| [(caller, 0), (caller, 1)]) {
            let (path, body, is_named) =
                route_request(method, pattern, &stacks[stack], caller).await;
            let is_foreign = is_named && stack == 1 && !caller.has(Role::Admin);

            let response = caller.client.http(method, &path, body).await;
            let status = response.status().as_u16();
            let is_stream = status == 200 && (pattern == "/events" || pattern.ends_with("/logs"));
            let answer =
                if is_stream { Bytes::new() } else { response.collect().await.unwrap().to_bytes() };

            let what =
                format!("{method} {pattern} by {} in stack {}", caller.name, stacks[stack].stack);
            let is_refused = [401, 403, 429].contains(&status) || status == 404 && is_named;
            if is_refused == (caller.has(permission.role()) && !is_foreign) {
                wrong.push(format!("{what}: {status} {}", String::from_utf8_lossy(&answer)));
            }
            assert_nothing_leaks(&answer, caller.role, &what);

            // Recreate the objects after a successful removal.
            if method == "DELETE" && status < 300 {
                stacks[stack] = world.objects(stacks[stack].stack).await;
            }
        }
    }

    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
