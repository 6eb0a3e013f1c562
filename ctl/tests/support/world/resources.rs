//! Methods for resources, which this daemon stores without knowing their kinds.

use skep_proto::swarmkit::*;
use tonic::Status;

use super::{World, any, samples::meta};

pub fn create_extension(
    _: &mut World,
    _: CreateExtensionRequest,
) -> Result<CreateExtensionResponse, Status> {
    Ok(CreateExtensionResponse::default())
}

pub fn create_resource(
    world: &mut World,
    request: CreateResourceRequest,
) -> Result<CreateResourceResponse, Status> {
    let CreateResourceRequest { annotations, kind, payload } = request;
    if world.resources.iter().any(|resource| resource.annotations == annotations) {
        return Err(Status::already_exists("name conflicts with an existing object"));
    }
    let resource =
        Resource { id: world.new_id("resource"), meta: meta(20), annotations, kind, payload };
    world.resources.push(resource.clone());
    Ok(CreateResourceResponse { resource: Some(resource) })
}

pub fn list_resources(
    world: &mut World,
    request: ListResourcesRequest,
) -> Result<ListResourcesResponse, Status> {
    let prefixes = request.filters.unwrap_or_default().name_prefixes;
    let chosen = |resource: &&Resource| {
        any(&prefixes, |prefix| {
            resource.annotations.as_ref().unwrap().name.starts_with(prefix.as_str())
        })
    };
    Ok(ListResourcesResponse {
        resources: world.resources.iter().filter(chosen).cloned().collect(),
    })
}

pub fn update_resource(
    world: &mut World,
    request: UpdateResourceRequest,
) -> Result<UpdateResourceResponse, Status> {
    let index = world.resources.iter().position(|resource| resource.id == request.resource_id);
    let index = index.ok_or_else(|| Status::not_found("resource not found"))?;
    let mut meta = world.resources[index].meta;
    world.check_version(&mut meta, request.resource_version)?;
    let resource = &mut world.resources[index];
    (resource.meta, resource.payload) = (meta, request.payload);
    Ok(UpdateResourceResponse { resource: Some(resource.clone()) })
}

pub fn remove_resource(
    world: &mut World,
    request: RemoveResourceRequest,
) -> Result<RemoveResourceResponse, Status> {
    world.resources.retain(|resource| resource.id != request.resource_id);
    Ok(RemoveResourceResponse {})
}
