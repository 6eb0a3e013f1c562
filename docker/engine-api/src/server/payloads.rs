//! `/secrets` and `/configs`, which differ only in their types.

use std::sync::Arc;

use axum::{
    Extension, Router,
    extract::{Path, State},
    response::{IntoResponse as _, Response},
    routing::{get, post},
};
use http::StatusCode;
use serde::Serialize;
use serde_json::json;
use skep_proto::swarmkit::{self, Config, Secret, Version};
use tonic::Status;

use super::{
    Context,
    body::RequestBody,
    error::ApiError,
    find::{Named, find},
    list::{self, Array, PageWriter},
    parameters::{Filters, Parameters},
    reply::Json,
    version::ApiVersion,
};
use crate::{
    backend::{Paged, Swarm},
    json, shapes,
};

const FILTERS: [&str; 4] = ["id", "name", "names", "label"];

/// The types and calls that the handlers need for a secret or a config.
trait Payload: Named + Paged {
    type Spec: Send;

    fn shape(&self) -> impl Serialize;
    fn read_spec(body: &[u8]) -> Result<Self::Spec, ApiError>;
    fn has_templating(spec: &Self::Spec) -> bool;
    fn list_request(by: &Filters) -> Self::Request;
    async fn list(
        swarm: &mut Swarm,
        request: Self::Request,
    ) -> Result<tonic::Response<Vec<Self>>, Status>;
    /// Returns the ID of the new object.
    async fn create(swarm: &mut Swarm, spec: Self::Spec) -> Result<String, Status>;
    async fn update(self, swarm: &mut Swarm, index: u64, spec: Self::Spec) -> Result<(), Status>;
    async fn remove(self, swarm: &mut Swarm) -> Result<(), Status>;
}

macro_rules! payload {
    ($object:ident, $spec:ident,
     $list:ident($list_request:ident, $filters:ident),
     $create:ident($create_request:ident) -> $one:ident,
     $update:ident($update_request:ident { $id:ident, $version:ident }),
     $remove:ident($remove_request:ident)) => {
        impl Payload for $object {
            type Spec = swarmkit::$spec;

            fn shape(&self) -> impl Serialize {
                shapes::$object::from(self)
            }

            fn read_spec(body: &[u8]) -> Result<Self::Spec, ApiError> {
                Ok(json::read::<shapes::$spec>(body)?.into())
            }

            fn has_templating(spec: &Self::Spec) -> bool {
                spec.templating.is_some()
            }

            fn list_request(by: &Filters) -> Self::Request {
                let filters = Some(swarmkit::$filters::Filters {
                    names: by.values("names"),
                    name_prefixes: by.values("name"),
                    id_prefixes: by.values("id"),
                    labels: by.labels("label"),
                });
                swarmkit::$list_request { filters }
            }

            async fn list(
                swarm: &mut Swarm,
                request: Self::Request,
            ) -> Result<tonic::Response<Vec<Self>>, Status> {
                Ok(swarm.$list(request).await?.map(Self::objects))
            }

            async fn create(swarm: &mut Swarm, spec: Self::Spec) -> Result<String, Status> {
                let created = swarm.$create(swarmkit::$create_request { spec: Some(spec) }).await?;
                Ok(created.into_inner().$one.unwrap_or_default().id)
            }

            async fn update(
                self,
                swarm: &mut Swarm,
                index: u64,
                spec: Self::Spec,
            ) -> Result<(), Status> {
                let request = swarmkit::$update_request {
                    $id: self.id,
                    $version: Some(Version { index }),
                    spec: Some(spec),
                };
                swarm.$update(request).await.map(drop)
            }

            async fn remove(self, swarm: &mut Swarm) -> Result<(), Status> {
                swarm.$remove(swarmkit::$remove_request { $id: self.id }).await.map(drop)
            }
        }
    };
}

payload!(Secret, SecretSpec,
    list_secrets(ListSecretsRequest, list_secrets_request),
    create_secret(CreateSecretRequest) -> secret,
    update_secret(UpdateSecretRequest { secret_id, secret_version }),
    remove_secret(RemoveSecretRequest));
payload!(Config, ConfigSpec,
    list_configs(ListConfigsRequest, list_configs_request),
    create_config(CreateConfigRequest) -> config,
    update_config(UpdateConfigRequest { config_id, config_version }),
    remove_config(RemoveConfigRequest));

pub fn routes() -> Router<Arc<Context>> {
    Router::new()
        .route("/secrets", get(list::<Secret>))
        .route("/secrets/create", post(create::<Secret>))
        .route("/secrets/{id}", get(inspect::<Secret>).delete(remove::<Secret>))
        .route("/secrets/{id}/update", post(update::<Secret>))
        .route("/configs", get(list::<Config>))
        .route("/configs/create", post(create::<Config>))
        .route("/configs/{id}", get(inspect::<Config>).delete(remove::<Config>))
        .route("/configs/{id}/update", post(update::<Config>))
}

async fn list<T: Payload>(
    State(context): State<Arc<Context>>,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let mut swarm = context.swarm().await?;
    let request = T::list_request(&parameters.filters(&FILTERS)?);
    if let Some(pages) = context.backend.pages::<T>(request.clone()).await {
        return list::paged(pages?, Shapes).await;
    }
    let found = T::list(&mut swarm, request).await?;
    list::answer(found, |objects| list::json(objects.iter().map(T::shape))).await
}

struct Shapes;

impl<T: Payload> PageWriter<T> for Shapes {
    async fn write(&mut self, page: Vec<T>, array: &mut Array) -> Result<(), ApiError> {
        array.extend(page.iter().map(T::shape))
    }
}

async fn inspect<T: Payload>(
    State(context): State<Arc<Context>>,
    Path(id): Path<String>,
) -> Result<Response, ApiError> {
    let mut swarm = context.swarm().await?;
    let found = find::<T>(&mut swarm, &id).await?;
    Ok(Json(found.shape()).into_response())
}

async fn create<T: Payload>(
    State(context): State<Arc<Context>>,
    Extension(version): Extension<ApiVersion>,
    RequestBody(body): RequestBody,
) -> Result<Response, ApiError> {
    let spec = T::read_spec(&body)?;
    if T::has_templating(&spec) {
        version.refuse_old_templating(T::NOUN)?;
    }
    let mut swarm = context.swarm().await?;
    let id = T::create(&mut swarm, spec).await?;
    Ok((StatusCode::CREATED, Json(json!({ "ID": id }))).into_response())
}

async fn update<T: Payload>(
    State(context): State<Arc<Context>>,
    Path(id): Path<String>,
    parameters: Parameters,
    RequestBody(body): RequestBody,
) -> Result<(), ApiError> {
    let spec = T::read_spec(&body)?;
    let version = parameters.version(T::NOUN)?;
    let mut swarm = context.swarm().await?;
    let found = find::<T>(&mut swarm, &id).await?;
    Ok(found.update(&mut swarm, version, spec).await?)
}

async fn remove<T: Payload>(
    State(context): State<Arc<Context>>,
    Path(id): Path<String>,
) -> Result<StatusCode, ApiError> {
    let mut swarm = context.swarm().await?;
    find::<T>(&mut swarm, &id).await?.remove(&mut swarm).await?;
    Ok(StatusCode::NO_CONTENT)
}
