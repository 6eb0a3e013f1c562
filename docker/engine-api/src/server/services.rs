//! The `/services` endpoints.

use std::{collections::HashMap, sync::Arc};

use axum::{
    Extension, Router,
    extract::{Path, State},
    response::{IntoResponse as _, Response},
    routing::{get, post},
};
use http::{HeaderMap, StatusCode};
use serde_json::json;
use skep_objects::{service::autoscale, volumes::writers::may_add_writer};
use skep_proto::{
    interned::Interned,
    skep::PlanWritersRequest,
    swarmkit::{
        self, CreateServiceRequest, GetServiceRequest, ListServiceStatusesRequest,
        ListServicesRequest, RemoveServiceRequest, UpdateServiceRequest, Version,
        list_service_statuses_response::ServiceStatus as Counts, list_services_request::Filters,
        service_spec::Mode, update_service_request::Rollback,
    },
};
use tonic::{Code, Status};

use super::{
    Context, StackDeploy,
    body::RequestBody,
    error::ApiError,
    find::find,
    list::{self, Array, PageWriter},
    names, own_labels,
    parameters::Parameters,
    pull,
    reply::Json,
    spec_checks, swarm_networks,
    version::ApiVersion,
};
use crate::{
    backend::Swarm,
    json,
    shapes::{Service, ServiceSpec, ServiceStatus, words::mode},
};

const FILTERS: [&str; 5] = ["id", "name", "label", "mode", "runtime"];
/// Maximum number of attempts to find an unused random name.
const NAMES_MAX: u32 = 10;

pub fn routes() -> Router<Arc<Context>> {
    Router::new()
        .route("/services", get(list))
        .route("/services/create", post(create))
        .route("/services/{id}", get(inspect).delete(remove))
        .route("/services/{id}/update", post(update))
}

async fn list(
    State(context): State<Arc<Context>>,
    Extension(version): Extension<ApiVersion>,
    Extension(deploy): Extension<StackDeploy>,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let swarm = context.swarm().await?;
    let filters = parameters.filters(&FILTERS)?;
    deploy.before_list(&context, &parameters).await?;
    let runtimes = filters.values("runtime");
    let asked = Filters {
        name_prefixes: filters.values("name"),
        id_prefixes: filters.values("id"),
        labels: filters.labels("label"),
        runtimes: if runtimes.is_empty() { vec!["container".into()] } else { runtimes },
        ..Default::default()
    };
    let request = ListServicesRequest { filters: Some(asked) };
    // Older clients do not know the parameter.
    let with_status = version >= ApiVersion(41) && parameters.switch("status")?;
    let mut listing = Listing { swarm, version, modes: filters.values("mode"), with_status };
    if let Some(pages) = context.backend.pages::<swarmkit::Service>(request.clone()).await {
        return list::paged(pages?, listing).await;
    }
    // Release the permit for long lists, because the statuses may need one.
    let mut found = listing.swarm.list_services(request).await?.into_inner().services;
    let statuses = listing.prepare(&mut found).await?;
    list::answer(found.into(), move |services| list::json(shapes(services, statuses, version)))
        .await
}

/// A client's options for a service list, besides the filters that the manager applies.
struct Listing {
    swarm: Swarm,
    version: ApiVersion,
    modes: Vec<String>,
    with_status: bool,
}

type Statuses = HashMap<String, ServiceStatus>;

impl Listing {
    /// Keeps the services of the modes. Returns their statuses, if those are wanted.
    async fn prepare(
        &mut self,
        services: &mut Vec<swarmkit::Service>,
    ) -> Result<Statuses, ApiError> {
        if !self.modes.is_empty() {
            let mode_of =
                |s: &swarmkit::Service| mode(s.spec.as_ref().and_then(|s| s.mode.as_ref()));
            services.retain(|service| self.modes.iter().any(|asked| asked == mode_of(service)));
        }
        if self.with_status {
            statuses(&mut self.swarm, services).await
        } else {
            Ok(Statuses::new())
        }
    }
}

impl PageWriter<swarmkit::Service> for Listing {
    async fn write(
        &mut self,
        mut page: Vec<swarmkit::Service>,
        array: &mut Array,
    ) -> Result<(), ApiError> {
        let statuses = self.prepare(&mut page).await?;
        array.extend(shapes(&page, statuses, self.version))
    }
}

fn shapes(
    services: &[swarmkit::Service],
    mut statuses: Statuses,
    version: ApiVersion,
) -> impl Iterator<Item = Service<'_>> {
    services.iter().map(move |service| Service {
        service_status: statuses.remove(&service.id),
        ..shape(service, version)
    })
}

fn shape(service: &swarmkit::Service, version: ApiVersion) -> Service<'_> {
    let mut shape = Service::from(service);
    own_labels::hide_in_service(&mut shape);
    shape.for_version(version.0);
    shape
}

/// Returns the task counts of each service, by the service's ID.
async fn statuses(swarm: &mut Swarm, services: &[swarmkit::Service]) -> Result<Statuses, ApiError> {
    let ids = services.iter().map(|service| service.id.clone()).collect();
    let request = ListServiceStatusesRequest { services: ids };
    let found = swarm.list_service_statuses(request).await?.into_inner().statuses;
    let shape = |(service, status): (&swarmkit::Service, Counts)| {
        let mode = service.spec.as_ref().and_then(|spec| spec.mode.as_ref());
        let desired_tasks = match mode {
            // Clients add the completed tasks to the remaining ones.
            Some(Mode::GlobalJob(_)) => status.desired_tasks.saturating_sub(status.completed_tasks),
            _ => status.desired_tasks,
        };
        let shape = ServiceStatus {
            running_tasks: status.running_tasks,
            desired_tasks,
            completed_tasks: status.completed_tasks,
        };
        (status.service_id, shape)
    };
    Ok(services.iter().zip(found).map(shape).collect())
}

async fn inspect(
    State(context): State<Arc<Context>>,
    Path(id): Path<String>,
    Extension(version): Extension<ApiVersion>,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let mut swarm = context.swarm().await?;
    let mut service = find::<swarmkit::Service>(&mut swarm, &id).await?;
    if parameters.switch("insertDefaults")? {
        let request = GetServiceRequest { service_id: service.id.clone(), insert_defaults: true };
        service = swarm.get_service(request).await?.into_inner().service.unwrap_or(service);
    }
    Ok(Json(shape(&service, version)).into_response())
}

async fn create(
    State(context): State<Arc<Context>>,
    Extension(version): Extension<ApiVersion>,
    Extension(deploy): Extension<StackDeploy>,
    headers: HeaderMap,
    RequestBody(body): RequestBody,
) -> Result<Response, ApiError> {
    let mut asked = read_spec(&body, version)?;
    let mut swarm = context.swarm().await?;
    swarm_networks::take_ids(&mut swarm, context.engine.as_ref(), &mut asked).await?;
    let mut spec = swarmkit::ServiceSpec::try_from(asked)?;

    let mut task = Interned::into_message(spec.task.take().unwrap_or_default());
    let of_image = pull::prepare(&context, version, &mut task, pull::options(&headers)).await;
    spec.task = Some(task.into());

    let mut warnings = warnings(of_image, &spec);
    for warning in second_writers(&context, &deploy, None, &spec).await {
        warnings.get_or_insert_default().push(warning);
    }

    let service =
        if spec.annotations.as_ref().is_some_and(|annotations| annotations.name.is_empty()) {
            create_with_random_name(&mut swarm, spec).await?
        } else {
            create_with_spec(&mut swarm, spec).await?
        };
    deploy.after_write(&context).await?;

    let mut created = json!({ "ID": service.id });
    if let Some(warnings) = warnings {
        created["Warnings"] = json!(warnings);
    }
    Ok((StatusCode::CREATED, Json(created)).into_response())
}

/// Collects the warnings for a response. Returns `None` if there are none.
fn warnings(of_image: Option<[String; 1]>, spec: &swarmkit::ServiceSpec) -> Option<Vec<String>> {
    let all: Vec<String> = of_image
        .into_iter()
        .flatten()
        .chain(skep_objects::service::warnings::of_spec(spec))
        .collect();
    (!all.is_empty()).then_some(all)
}

/// Asks the leader for warnings about a service that begins to write to a volume beside another
/// service. A stock or older leader gives none.
async fn second_writers(
    context: &Context,
    deploy: &StackDeploy,
    service: Option<&swarmkit::Service>,
    spec: &swarmkit::ServiceSpec,
) -> Vec<String> {
    let services_of_file = deploy.add_service(spec);
    if !may_add_writer(service.and_then(|service| service.spec.as_ref()), spec) {
        return Vec::new();
    }
    let request = PlanWritersRequest {
        service_id: service.map(|service| service.id.clone()).unwrap_or_default(),
        spec: Some(spec.clone()),
        services_of_file,
    };
    let reply = context.backend.workloads().plan_writers(request).await;
    reply.map(|reply| reply.into_inner().warnings).unwrap_or_default()
}

async fn create_with_spec(
    swarm: &mut Swarm,
    spec: swarmkit::ServiceSpec,
) -> Result<swarmkit::Service, Status> {
    let request = CreateServiceRequest { spec: Some(spec) };
    Ok(swarm.create_service(request).await?.into_inner().service.unwrap_or_default())
}

/// Creates a service with a random name, as the stock engine does when the client sends none.
async fn create_with_random_name(
    swarm: &mut Swarm,
    mut spec: swarmkit::ServiceSpec,
) -> Result<swarmkit::Service, Status> {
    let mut tries = 0;
    loop {
        tries += 1;
        spec.annotations.get_or_insert_default().name = names::random(&mut rand::rng());
        match create_with_spec(swarm, spec.clone()).await {
            Err(status) if status.code() == Code::AlreadyExists && tries < NAMES_MAX => {}
            created => return created,
        }
    }
}

/// Parses and checks the service spec that a client sent.
fn read_spec(body: &[u8], version: ApiVersion) -> Result<ServiceSpec<'static>, ApiError> {
    let mut spec: ServiceSpec = json::read(body)?;
    spec_checks::check(&spec)?;
    spec.for_version(version.0);
    Ok(spec)
}

async fn update(
    State(context): State<Arc<Context>>,
    Path(id): Path<String>,
    Extension(api): Extension<ApiVersion>,
    Extension(deploy): Extension<StackDeploy>,
    parameters: Parameters,
    headers: HeaderMap,
    RequestBody(body): RequestBody,
) -> Result<Response, ApiError> {
    let mut asked = read_spec(&body, api)?;
    if asked.name.is_empty() {
        // Managers refuse to rename it.
        asked.name = names::random(&mut rand::rng()).into();
    }
    let version = parameters.version("service")?;
    let mut swarm = context.swarm().await?;
    swarm_networks::take_ids(&mut swarm, context.engine.as_ref(), &mut asked).await?;
    let service = find::<swarmkit::Service>(&mut swarm, &id).await?;
    let mut spec =
        asked.replacing_for_version(service.spec.as_ref().unwrap_or(&Default::default()), api.0)?;
    own_labels::restore_in_service(&service, &mut spec);
    let mut task = Interned::into_message(spec.task.take().unwrap_or_default());
    let options = match pull::options(&headers) {
        None => pull::kept_options(&service, parameters.get("registryAuthFrom"))?,
        sent => sent,
    };
    let rollback = match parameters.get("rollback") {
        "" | "none" => Rollback::None,
        "previous" => Rollback::Previous,
        other => {
            return Err(ApiError::unclassified(format!("unrecognized rollback option {other}")));
        }
    };
    let of_image = pull::prepare(&context, api, &mut task, options).await;
    spec.task = Some(task.into());
    if deploy.writes(&spec) {
        autoscale::keep_replicas(&mut spec, service.spec.as_ref().and_then(autoscale::replicas));
    }
    let mut warnings = warnings(of_image, &spec);
    for compare in [
        autoscale::ignored_replicas,
        skep_objects::volumes::sticky::dropped_label,
        skep_objects::https::https_route::removed_protection,
    ] {
        if let Some(warning) = service.spec.as_ref().and_then(|stored| compare(stored, &spec)) {
            warnings.get_or_insert_default().push(warning);
        }
    }
    let previous = service.previous_spec.as_ref().filter(|_| rollback == Rollback::Previous);
    for warning in
        second_writers(&context, &deploy, Some(&service), previous.unwrap_or(&spec)).await
    {
        warnings.get_or_insert_default().push(warning);
    }
    let request = UpdateServiceRequest {
        service_id: service.id,
        service_version: Some(Version { index: version }),
        spec: Some(spec),
        rollback: rollback.into(),
    };
    swarm.update_service(request).await?;
    deploy.after_write(&context).await?;
    Ok(Json(json!({ "Warnings": warnings })).into_response())
}

async fn remove(
    State(context): State<Arc<Context>>,
    Path(id): Path<String>,
) -> Result<(), ApiError> {
    let mut swarm = context.swarm().await?;
    let service = find::<swarmkit::Service>(&mut swarm, &id).await?;
    swarm.remove_service(RemoveServiceRequest { service_id: service.id }).await?;
    Ok(())
}
