//! Access rules for uploading, viewing and removing the images of the swarm.

use skep_proto::{
    roles::Permission::{Administer, Deploy, View},
    skep::{
        ListMissingBlobsRequest, ListSwarmImagesResponse, PutSwarmImageRequest, SwarmImage,
        SwarmImageRequest, UploadBlobRequest,
    },
};
use skep_store::Tables;

use crate::{Refusal, Request, Scope, replies::Reply, volumes::sees};

fn may_send(scope: &Scope<'_>, stack: &str) -> Result<(), Refusal> {
    if stack.is_empty() {
        return Err(scope.principal.lacks(Administer, " for an image outside of a stack"));
    }
    scope.require(Deploy, Some(stack))
}

/// Returns the stack of the requested image, or an empty string if it has none or does not exist.
pub(crate) fn stack_of(tables: &Tables, request: &SwarmImageRequest) -> String {
    let image = skep_records::get::<SwarmImage>(tables, &[&request.repository, &request.digest]);
    image.ok().flatten().map(|image| image.stack).unwrap_or_default()
}

impl Request for ListMissingBlobsRequest {
    fn check(&self, scope: &Scope<'_>) -> Result<(), Refusal> {
        may_send(scope, &self.stack)
    }
}

impl Request for UploadBlobRequest {
    fn check(&self, scope: &Scope<'_>) -> Result<(), Refusal> {
        may_send(scope, &self.stack)
    }
}

impl Request for PutSwarmImageRequest {
    fn check(&self, scope: &Scope<'_>) -> Result<(), Refusal> {
        may_send(scope, &self.stack)
    }
}

/// An image that the user may not see gets the answer of one that does not exist.
impl Request for SwarmImageRequest {
    fn check(&self, scope: &Scope<'_>) -> Result<(), Refusal> {
        let stack = stack_of(scope.tables, self);
        may_send(scope, if scope.may(View, Some(&stack)) { &stack } else { "" })
    }
}

impl Reply for ListSwarmImagesResponse {
    fn filter(&mut self, scope: &Scope<'_>) -> Result<bool, Refusal> {
        self.images.retain_mut(|summary| {
            summary.service_names.retain(|name| sees(scope, name));
            let stack = summary.image.as_ref().map(|image| image.stack.as_str());
            scope.may(View, stack.filter(|stack| !stack.is_empty()))
        });
        Ok(true)
    }
}
