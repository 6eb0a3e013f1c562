//! `/swarm`: inspect, update, initialize, join, leave and unlock.

use std::{sync::Arc, time::Duration};

use axum::{
    Router,
    extract::State,
    response::{IntoResponse as _, Response},
    routing::{get, post},
};
use http::StatusCode;
use skep_proto::{
    skep::{self, DaemonState, GetKeysRequest, LeaveRequest},
    swarmkit::{
        self, GetNodeRequest, KeyRotation, ListClustersRequest, UpdateClusterRequest, Version,
        node_spec::Availability, node_status,
    },
};
use tokio::time::{Instant, sleep, timeout};
use tonic::Code;

use super::{
    Context,
    body::RequestBody,
    error::ApiError,
    own_labels,
    parameters::Parameters,
    reply::Json,
    state::{self, NOT_IN_SWARM},
};
use crate::{
    backend::Swarm,
    json, machines,
    shapes::{self, InitRequest, JoinRequest, JoinTokens, SpecError, SwarmSpec, UnlockRequest},
};

const ALREADY_IN_SWARM: &str = "This node is already part of a swarm. Use \"docker swarm leave\" to leave this swarm \
    and join another one.";
const NO_SWARM_TO_LEAVE: &str = "This node is not part of a swarm";
/// How long to wait until a new swarm accepts updates, and the delay between attempts.
const START_TIMEOUT: Duration = Duration::from_secs(20);
const START_RETRY_DELAY: Duration = Duration::from_millis(100);

pub fn routes() -> Router<Arc<Context>> {
    Router::new()
        .route("/swarm", get(inspect))
        .route("/swarm/init", post(init))
        .route("/swarm/join", post(join))
        .route("/swarm/leave", post(leave))
        .route("/swarm/update", post(update))
        .route("/swarm/unlockkey", get(unlock_key))
        .route("/swarm/unlock", post(unlock))
}

/// Returns the cluster object.
pub async fn cluster(swarm: &mut Swarm) -> Result<swarmkit::Cluster, ApiError> {
    let found = swarm.list_clusters(ListClustersRequest::default()).await?.into_inner().clusters;
    found.into_iter().next().ok_or_else(|| ApiError::unavailable(NOT_IN_SWARM))
}

async fn inspect(State(context): State<Arc<Context>>) -> Result<Response, ApiError> {
    let cluster = cluster(&mut context.swarm().await?).await?;
    let keys = context.backend.daemon().get_keys(GetKeysRequest {}).await?.into_inner();
    let mut shape = shapes::Swarm::from(&cluster);
    own_labels::hide_in_cluster(&mut shape.info);
    shape.join_tokens = JoinTokens {
        worker: keys.worker_join_token.into(),
        manager: keys.manager_join_token.into(),
    };
    Ok(Json(shape).into_response())
}

async fn init(
    State(context): State<Arc<Context>>,
    RequestBody(body): RequestBody,
) -> Result<Response, ApiError> {
    let mut request: InitRequest = json::read(&body)?;
    // Outside a swarm there is nothing to recover, and the stock engine initializes a new one.
    request.force_new_cluster &=
        state::status(&context.backend).await?.state() != DaemonState::Inactive;
    if !request.force_new_cluster {
        refuse_member(&context).await?;
    }
    refuse_no_listen_addr(&request.listen_addr)?;
    refuse_name(&request.spec)?;
    let mut asked = skep::InitRequest::from(&request);
    asked.availability = availability_of_daemon(asked.availability)?;
    if asked.force_new_cluster {
        // These are applied with the spec, once the swarm has a leader again.
        asked = skep::InitRequest {
            autolock: false,
            node_cert_expiry: None,
            heartbeat_period: None,
            snapshot_interval: 0,
            ..asked
        };
    }
    // An invalid spec must not leave a new swarm behind.
    swarmkit::ClusterSpec::try_from(request.spec.clone())?;
    context.backend.daemon().init(asked).await.map_err(ApiError::of_daemon)?;
    let mut rest = request.spec;
    // A recovery keeps the lock, so this request can only turn it on.
    let locks = &mut rest.encryption_config.auto_lock_managers;
    *locks = (request.auto_lock_managers || *locks == Some(true)).then_some(true);
    if rest != SwarmSpec::default() {
        merge(&mut context.backend.control(), rest).await?;
    }
    let mut swarm = context.backend.control();
    let status = state::status(&context.backend).await?;
    let node_id = machines::own_id(&status);
    let ready = wait_until_ready(&mut swarm, node_id);
    // The swarm is initialized even if this times out.
    let _ = timeout(START_TIMEOUT, ready).await;
    Ok(Json(node_id).into_response())
}

/// Waits for the node's first report, which changes its version. Otherwise a client's next update
/// would be out of sequence.
async fn wait_until_ready(swarm: &mut Swarm, node_id: &str) {
    loop {
        let request = GetNodeRequest { node_id: node_id.to_owned() };
        let node = swarm.get_node(request).await.ok().and_then(|found| found.into_inner().node);
        let status = node.and_then(|node| node.status);
        if status.is_some_and(|status| status.state() == node_status::State::Ready) {
            return;
        }
        sleep(START_RETRY_DELAY).await;
    }
}

/// Converts the requested availability into the daemon's. The daemon runs no tasks, so `active`,
/// which clients send by default, applies only to the engine.
fn availability_of_daemon(asked: String) -> Result<String, ApiError> {
    match Availability::from_str_name(&asked.to_ascii_uppercase()) {
        Some(Availability::Active) => Ok(String::new()),
        None if !asked.is_empty() => {
            Err(ApiError::unclassified(SpecError::Availability(asked).to_string()))
        }
        _ => Ok(asked.to_ascii_lowercase()),
    }
}

fn refuse_no_listen_addr(addr: &str) -> Result<(), ApiError> {
    match addr {
        "" => Err(ApiError::bad_request(r#"invalid ListenAddr "": invalid empty address"#)),
        _ => Ok(()),
    }
}

/// All swarms have the same name.
fn refuse_name(spec: &SwarmSpec) -> Result<(), ApiError> {
    match &*spec.name {
        "" | "default" => Ok(()),
        _ => Err(ApiError::bad_request(r#"swarm spec must be named "default""#)),
    }
}

/// Merges a spec into the spec of a newly initialized swarm.
async fn merge(swarm: &mut Swarm, rest: SwarmSpec<'_>) -> Result<(), ApiError> {
    let began = Instant::now();
    loop {
        let merged = async {
            let found = cluster(swarm).await?;
            let spec = rest.clone().merged_into(found.spec.clone().unwrap_or_default())?;
            let version = found.meta.unwrap_or_default().version.unwrap_or_default().index;
            save(swarm, found, version, spec, KeyRotation::default()).await
        };
        match merged.await {
            Err(_) if began.elapsed() < START_TIMEOUT => sleep(START_RETRY_DELAY).await,
            ended => return ended,
        }
    }
}

async fn join(
    State(context): State<Arc<Context>>,
    RequestBody(body): RequestBody,
) -> Result<(), ApiError> {
    let request: JoinRequest = json::read(&body)?;
    refuse_member(&context).await?;
    refuse_no_listen_addr(&request.listen_addr)?;
    if request.remote_addrs.is_empty() {
        return Err(ApiError::bad_request("at least 1 RemoteAddr is required to join"));
    }
    let mut asked = skep::JoinRequest::from(request);
    asked.availability = availability_of_daemon(asked.availability)?;
    let joined = context.backend.daemon().join(asked).await;
    joined.map(drop).map_err(ApiError::of_daemon)
}

async fn refuse_member(context: &Context) -> Result<(), ApiError> {
    match state::status(&context.backend).await?.state() {
        DaemonState::Inactive => Ok(()),
        _ => Err(ApiError::unavailable(ALREADY_IN_SWARM)),
    }
}

async fn leave(
    State(context): State<Arc<Context>>,
    parameters: Parameters,
) -> Result<(), ApiError> {
    if state::status(&context.backend).await?.state() == DaemonState::Inactive {
        return Err(ApiError::unavailable(NO_SWARM_TO_LEAVE));
    }
    let force = parameters.flag("force");
    match context.backend.daemon().leave(LeaveRequest { force }).await {
        Ok(_) => Ok(()),
        // A manager that the quorum may need; the text says what to do.
        Err(status) if status.code() == Code::FailedPrecondition => {
            Err(ApiError::unavailable(status.message()))
        }
        Err(status) => Err(ApiError::of_daemon(status)),
    }
}

async fn update(
    State(context): State<Arc<Context>>,
    parameters: Parameters,
    RequestBody(body): RequestBody,
) -> Result<(), ApiError> {
    let mut swarm = context.swarm().await?;
    let asked: SwarmSpec = json::read(&body)?;
    let version = parameters.version("swarm")?;
    let rotation = KeyRotation {
        worker_join_token: parameters.switch("rotateWorkerToken")?,
        manager_join_token: parameters.switch("rotateManagerToken")?,
        manager_unlock_key: parameters.switch("rotateManagerUnlockKey")?,
    };
    refuse_name(&asked)?;
    let found = cluster(&mut swarm).await?;
    let stored = found.spec.clone().unwrap_or_default();
    let mut spec = asked.replacing(stored.clone())?;
    // Docker's clients replace all labels, and do not see those of Skep.
    skep_records::settings::keep_labels(&stored, &mut spec);
    save(&mut swarm, found, version, spec, rotation).await
}

async fn save(
    swarm: &mut Swarm,
    cluster: swarmkit::Cluster,
    version: u64,
    spec: swarmkit::ClusterSpec,
    rotation: KeyRotation,
) -> Result<(), ApiError> {
    let request = UpdateClusterRequest {
        cluster_id: cluster.id,
        cluster_version: Some(Version { index: version }),
        spec: Some(spec),
        rotation: Some(rotation),
    };
    swarm.update_cluster(request).await?;
    Ok(())
}

async fn unlock_key(State(context): State<Arc<Context>>) -> Result<Response, ApiError> {
    context.swarm().await?;
    let keys = context.backend.daemon().get_keys(GetKeysRequest {}).await?.into_inner();
    Ok(Json(UnlockRequest { unlock_key: keys.unlock_key.into() }).into_response())
}

async fn unlock(
    State(context): State<Arc<Context>>,
    RequestBody(body): RequestBody,
) -> Result<(), ApiError> {
    let request: UnlockRequest = json::read(&body)?;
    match state::status(&context.backend).await?.state() {
        DaemonState::Locked => {}
        DaemonState::Inactive => return Err(ApiError::unavailable(NOT_IN_SWARM)),
        _ => return Err(ApiError::new(StatusCode::CONFLICT, "swarm is not locked")),
    }
    match context.backend.daemon().unlock(skep::UnlockRequest::from(request)).await {
        Ok(_) => Ok(()),
        Err(status) if status.code() == Code::InvalidArgument => Err(ApiError::new(
            StatusCode::UNAUTHORIZED,
            "swarm could not be unlocked: invalid key provided",
        )),
        Err(status) => Err(ApiError::of_daemon(status)),
    }
}
