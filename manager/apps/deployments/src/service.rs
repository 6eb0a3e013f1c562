//! `skep.v1.Deployments`.

use std::{sync::Arc, time::Duration};

use prost::Message as _;
use skep_api::CallerKind;
use skep_control::{
    control::errors::ControlError,
    origin::{Author, Origin},
};
use skep_deployer::{
    Plan, Refused, Swarm, Write, files,
    history::{CONTENT_BYTES_MAX, is_unfinished},
};
use skep_proto::skep::{
    CancelDeploymentsRequest, CancelDeploymentsResponse, ClearDeploymentsRequest,
    ClearDeploymentsResponse, CreateOneOffRequest, CreateOneOffResponse, Deployment,
    DeploymentPlan, DeploymentRequest, DeploymentRequestPart, GetDeploymentFilesRequest,
    GetDeploymentFilesResponse, GetProjectRequest, GetProjectResponse, ImageUpdate,
    SetVariablesRequest, SetVariablesResponse, StartOneOffRequest, StartOneOffResponse,
    StopServiceRequest, StopServiceResponse, WaitDeploymentRequest, WaitDeploymentResponse,
    WaitOneOffRequest, WaitOneOffResponse, deployments_server::Deployments,
};
use skep_raft_group::RaftGroup;
use skep_records::deployment::key;
use skep_store::{Refusal, Selector, Tables, Tx, UpdateError};
use tokio::time::timeout;
use tonic::{Request, Response, Status, Streaming};
use zeroize::Zeroizing;

use crate::{Deployer, apply::Writer, audit, projects, revocation, validate};

/// The largest request: the content of a stack, and as much for its secrets and configs.
pub const REQUEST_BYTES_MAX: usize = 2 * CONTENT_BYTES_MAX;
/// How long a client waits for a change before it asks again. Asking again lets it notice a leader
/// that does not run deployments.
const WAIT_TIMEOUT: Duration = Duration::from_secs(1);

/// The service. Cheap to clone.
#[derive(Clone)]
pub struct DeploymentsService {
    deployer: Deployer,
    group: Arc<dyn RaftGroup>,
}

impl DeploymentsService {
    /// Serves the deployments of this deployer.
    pub fn new(deployer: Deployer, group: Arc<dyn RaftGroup>) -> DeploymentsService {
        DeploymentsService { deployer, group }
    }

    /// Fails unless this manager is the leader. The gateway passes a call to a follower's own
    /// service if the leader does not implement the method.
    fn check_leader<T>(&self, request: &Request<T>) -> Result<(), Status> {
        if self.deployer.store.leads() {
            return Ok(());
        }
        let own = self.group.own_raft_id();
        let has_other_leader =
            self.group.members().iter().any(|member| member.leader && member.raft_id != own);
        if has_other_leader
            && Origin::of(request).is_some_and(|origin| origin.caller.kind == CallerKind::Local)
        {
            Err(Status::unimplemented("the leader does not run deployments"))
        } else {
            Err(ControlError::Refused(Refusal::NotLeader).into())
        }
    }
}

impl Deployer {
    /// Plans and validates a request. That can take seconds, for the digests of new secrets.
    pub async fn plan(&self, author: Author, request: DeploymentRequest) -> Result<Plan, Status> {
        let view = self.store.view();
        let now = self.now();
        let mut rng = self.fork_rng();
        let deployer = self.clone();
        let planning = skep_host::spawn_blocking(move || {
            let is_restricted = author
                .if_restricted(&view, now, |scope| skep_access::Request::check(&request, scope))?
                .is_some();
            let submitter = revocation::submitter(&view, &author, &request, now)?;
            let stack = request.stack.clone();
            let author = skep_deployer::Author { name: author.name().to_owned(), is_restricted };
            let mut plan = deployer
                .with_swarm(&view, |swarm| {
                    skep_deployer::plan_submitted(author, submitter, swarm, request, now, &mut rng)
                })
                .map_err(refused)?;
            if is_restricted {
                validate::allowed(&view, &stack, &plan)?;
            }
            validate::plan(&view, &plan).map_err(refused)?;
            let conflicts = validate::names(&view, &plan).map_err(refused)?;
            plan.changes.warnings.extend(conflicts);
            Ok(plan)
        });
        planning.await.map_err(|error| Status::internal(format!("planning failed: {error}")))?
    }

    /// Queues a deployment.
    pub async fn submit(
        &self,
        author: Author,
        request: DeploymentRequest,
    ) -> Result<DeploymentPlan, Status> {
        let _lock = self.stacks.lock(&request.stack).await;
        let plan = self.plan_in_turn(&author, request).await?;
        self.write_for(&author, &plan, &plan.writes).await?;
        Ok(plan.changes)
    }

    /// Makes a plan whose writes can follow. The caller must hold the lock of the stack.
    pub(crate) async fn plan_in_turn(
        &self,
        author: &Author,
        request: DeploymentRequest,
    ) -> Result<Plan, Status> {
        let stale = skep_deployer::remove_stale(&self.store.view(), &request.stack);
        self.write(&stale.map_err(refused)?).await?;
        self.plan(author.clone(), request).await
    }

    /// Makes writes of a plan, as long as its author has the right to them.
    pub(crate) async fn write_for(
        &self,
        author: &Author,
        plan: &Plan,
        writes: &[Write],
    ) -> Result<(), Status> {
        let planned = plan.changes.deployment.clone().unwrap_or_default();
        let check = |tx: &Tx| revocation::check_author(tx, author, &planned);
        self.write_as(writes, &Writer { precondition: Some(&check), ..Writer::default() }).await
    }

    /// Queues the deployment of an image update, and returns its number. `ABORTED` means that the
    /// call can be repeated.
    pub async fn submit_images(&self, update: &ImageUpdate) -> Result<u64, Status> {
        let _lock = self.stacks.lock(&update.stack).await;
        let stale = skep_deployer::remove_stale(&self.store.view(), &update.stack);
        self.write(&stale.map_err(refused)?).await?;
        let plan = |swarm: Swarm<'_>| skep_deployer::plan_images(swarm, update, self.now());
        let planned = self.with_swarm(&self.store.view(), plan).map_err(refused)?;
        self.write(&planned.writes).await.map(|()| planned.number)
    }

    /// Cancels the unfinished deployments of a stack, and returns their numbers.
    pub(crate) async fn cancel(&self, stack: &str) -> Result<Vec<u64>, Status> {
        let _lock = self.stacks.lock(stack).await;
        let skep_deployer::Cancellation { numbers, writes } =
            skep_deployer::cancel(&self.store.view(), stack, self.now()).map_err(refused)?;
        self.write(&writes).await.map(|()| numbers)
    }

    async fn write(&self, writes: &[Write]) -> Result<(), Status> {
        self.write_as(writes, &Writer::default()).await
    }

    async fn write_as(&self, writes: &[Write], writer: &Writer<'_>) -> Result<(), Status> {
        self.apply(writes, writer).await.map_err(|failed| {
            let text = format!("cannot {}: {}", failed.write.describe(), failed.error);
            if failed.is_transient() { Status::aborted(text) } else { refused(Refused(text)) }
        })
    }
}

#[tonic::async_trait]
impl Deployments for DeploymentsService {
    async fn plan_deployment(
        &self,
        request: Request<Streaming<DeploymentRequestPart>>,
    ) -> Result<Response<DeploymentPlan>, Status> {
        let author = Author::of(&request);
        let request = receive(request.into_inner()).await?;
        self.group.read_barrier().await.map_err(ControlError::from)?;
        Ok(Response::new(self.deployer.plan(author, request).await?.changes))
    }

    async fn submit_deployment(
        &self,
        request: Request<Streaming<DeploymentRequestPart>>,
    ) -> Result<Response<DeploymentPlan>, Status> {
        self.check_leader(&request)?;
        let author = Author::of(&request);
        let request = receive(request.into_inner()).await?;
        self.group.read_barrier().await.map_err(ControlError::from)?;
        // Once the request is complete, a client that goes away does not leave it half written.
        let deployer = self.deployer.clone();
        let submitted = tokio::spawn(async move { deployer.submit(author, request).await }).await;
        submitted.map_err(|error| Status::unavailable(error.to_string()))?.map(audit::response)
    }

    async fn wait_deployment(
        &self,
        request: Request<WaitDeploymentRequest>,
    ) -> Result<Response<WaitDeploymentResponse>, Status> {
        self.check_leader(&request)?;
        let WaitDeploymentRequest { stack, number, version } = request.into_inner();
        let store = &self.deployer.store;
        let number = if number == 0 { newest_unfinished(&store.view(), &stack)? } else { number };
        let (view, mut watcher) =
            store.watch(Selector::any([skep_records::select::<Deployment>(&key(&stack, number))]));
        let mut found = read(&view, &stack, number)?;
        drop(view);
        if found.version == version && timeout(WAIT_TIMEOUT, watcher.next()).await.is_ok() {
            found = read(&store.view(), &stack, number)?;
        }
        found.is_replaceable = *self.deployer.stacks.get(&stack).replaceable.lock() == Some(number);
        Ok(Response::new(found))
    }

    async fn cancel_deployments(
        &self,
        request: Request<CancelDeploymentsRequest>,
    ) -> Result<Response<CancelDeploymentsResponse>, Status> {
        self.check_leader(&request)?;
        self.group.read_barrier().await.map_err(ControlError::from)?;
        let numbers = self.deployer.cancel(&request.get_ref().stack).await?;
        Ok(Response::new(CancelDeploymentsResponse { numbers }))
    }

    async fn clear_deployments(
        &self,
        request: Request<ClearDeploymentsRequest>,
    ) -> Result<Response<ClearDeploymentsResponse>, Status> {
        self.check_leader(&request)?;
        self.group.read_barrier().await.map_err(ControlError::from)?;
        let ClearDeploymentsRequest { stack, releases_subnets } = request.into_inner();
        let _lock = self.deployer.stacks.lock(&stack).await;
        if releases_subnets {
            let write = skep_deployer::release_subnets(&self.deployer.store.view(), &stack);
            self.deployer.write(write.map_err(refused)?.as_slice()).await?;
        }
        let writes = skep_deployer::clear(&self.deployer.store.view(), &stack);
        self.deployer.write(&writes.map_err(refused)?).await?;
        Ok(Response::new(ClearDeploymentsResponse {}))
    }

    async fn get_deployment_files(
        &self,
        request: Request<GetDeploymentFilesRequest>,
    ) -> Result<Response<GetDeploymentFilesResponse>, Status> {
        self.check_leader(&request)?;
        self.group.read_barrier().await.map_err(ControlError::from)?;
        let GetDeploymentFilesRequest { stack, number } = request.into_inner();
        let view = self.deployer.store.view();
        let found = skep_host::spawn_blocking(move || files::get(&view, &stack, number)).await;
        let found = found.map_err(|error| Status::internal(format!("reading failed: {error}")))?;
        found.map(Response::new).map_err(|Refused(why)| Status::not_found(why))
    }

    async fn get_project(
        &self,
        request: Request<GetProjectRequest>,
    ) -> Result<Response<GetProjectResponse>, Status> {
        self.check_leader(&request)?;
        self.group.read_barrier().await.map_err(ControlError::from)?;
        let view = self.deployer.store.view();
        let found =
            skep_host::spawn_blocking(move || projects::get(&view, request.get_ref())).await;
        let found = found.map_err(|error| Status::internal(format!("reading failed: {error}")))?;
        found.map(Response::new).map_err(|error| refused(error.into()))
    }

    async fn set_variables(
        &self,
        request: Request<SetVariablesRequest>,
    ) -> Result<Response<SetVariablesResponse>, Status> {
        self.check_leader(&request)?;
        let set = self.deployer.store.update(|tx| projects::set_variables(tx, request.get_ref()));
        set.await.map(Response::new).map_err(|error| match error {
            UpdateError::Aborted(error) => refused(Refused(error.to_string())),
            UpdateError::Refused(refusal) => ControlError::Refused(refusal).into(),
            UpdateError::Unknown => ControlError::from(UpdateError::Unknown).into(),
        })
    }

    async fn stop_service(
        &self,
        request: Request<StopServiceRequest>,
    ) -> Result<Response<StopServiceResponse>, Status> {
        self.check_leader(&request)?;
        Ok(Response::new(self.deployer.stop(&Author::of(&request), request.get_ref()).await?))
    }

    async fn create_one_off(
        &self,
        request: Request<CreateOneOffRequest>,
    ) -> Result<Response<CreateOneOffResponse>, Status> {
        self.check_leader(&request)?;
        let job_id = self.deployer.create_one_off(&Author::of(&request), request.get_ref()).await?;
        Ok(Response::new(CreateOneOffResponse { job_id }))
    }

    async fn create_one_off_of_release(
        &self,
        request: Request<Streaming<DeploymentRequestPart>>,
    ) -> Result<Response<CreateOneOffResponse>, Status> {
        self.check_leader(&request)?;
        let author = Author::of(&request);
        let request = receive(request.into_inner()).await?;
        self.group.read_barrier().await.map_err(ControlError::from)?;
        let job_id = self.deployer.create_one_off_of_release(&author, request).await?;
        Ok(Response::new(CreateOneOffResponse { job_id }))
    }

    async fn start_one_off(
        &self,
        request: Request<StartOneOffRequest>,
    ) -> Result<Response<StartOneOffResponse>, Status> {
        self.check_leader(&request)?;
        self.deployer.start_one_off(&Author::of(&request), request.get_ref()).await?;
        Ok(Response::new(StartOneOffResponse {}))
    }

    async fn wait_one_off(
        &self,
        request: Request<WaitOneOffRequest>,
    ) -> Result<Response<WaitOneOffResponse>, Status> {
        self.check_leader(&request)?;
        if request.get_ref().job_id.is_empty() {
            return Ok(Response::new(WaitOneOffResponse::default()));
        }
        let task = self.deployer.wait_one_off(request.get_ref()).await?;
        Ok(Response::new(WaitOneOffResponse { task }))
    }
}

/// Joins the parts of a request. The stream also ends when a client is killed, so the last part is
/// an empty one.
async fn receive(mut parts: Streaming<DeploymentRequestPart>) -> Result<DeploymentRequest, Status> {
    let mut encoded = Zeroizing::new(Vec::new());
    while let Some(DeploymentRequestPart { data }) = parts.message().await? {
        if data.is_empty() {
            let request = DeploymentRequest::decode(encoded.as_slice());
            return request
                .map_err(|error| Status::invalid_argument(format!("invalid request: {error}")));
        }
        if encoded.len() + data.len() > REQUEST_BYTES_MAX {
            return Err(Status::invalid_argument(format!(
                "the stack takes more than {} MiB with its secrets and configs; split it",
                REQUEST_BYTES_MAX >> 20
            )));
        }
        encoded.extend_from_slice(&data);
    }
    Err(Status::aborted("the request is incomplete"))
}

fn newest_unfinished(tables: &Tables, stack: &str) -> Result<u64, Status> {
    let all: Result<Vec<Deployment>, _> = skep_records::list(tables, &[stack]).collect();
    let unfinished = all.map_err(|error| refused(error.into()))?.into_iter().filter(is_unfinished);
    let newest = unfinished.map(|deployment| deployment.number).max();
    newest.ok_or_else(|| Status::not_found("all deployments of the stack have ended"))
}

fn read(tables: &Tables, stack: &str, number: u64) -> Result<WaitDeploymentResponse, Status> {
    let resource = skep_records::stored::<Deployment>(tables, &key(stack, number));
    let resource =
        resource.ok_or_else(|| Status::not_found(format!("deployment {number} was removed")))?;
    let deployment = skep_records::decode(resource).map_err(|error| refused(error.into()))?;
    let version = resource.meta.and_then(|meta| meta.version).unwrap_or_default().index;
    Ok(WaitDeploymentResponse { deployment: Some(deployment), version, is_replaceable: false })
}

fn refused(Refused(why): Refused) -> Status {
    ControlError::argument(why).into()
}
