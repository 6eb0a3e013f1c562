//! Deployments of stacks, the parts that hold their content, and their Compose files.

use skep_proto::skep::{Deployment, DeploymentFiles, DeploymentPart, DeploymentState};

use crate::Typed;

impl Typed for Deployment {
    const KIND: &'static str = "skep.deployment";
    const MESSAGE: &'static str = "skep.v1.Deployment";
    const VERSION: u32 = 2;

    fn key(&self) -> Vec<String> {
        key(&self.stack, self.number)
    }
}

impl Typed for DeploymentPart {
    const KIND: &'static str = "skep.deployment-part";
    const MESSAGE: &'static str = "skep.v1.DeploymentPart";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        part_key(&self.stack, &self.content_digest, self.index)
    }
}

impl Typed for DeploymentFiles {
    const KIND: &'static str = "skep.deployment-files";
    const MESSAGE: &'static str = "skep.v1.DeploymentFiles";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        key(&self.stack, self.number)
    }
}

/// Builds the key of a deployment, which is also the key of its files.
pub fn key(stack: &str, number: u64) -> Vec<String> {
    vec![stack.to_owned(), number.to_string()]
}

/// Builds the key of one part of the content with this digest.
pub fn part_key(stack: &str, content_digest: &str, index: u32) -> Vec<String> {
    vec![stack.to_owned(), content_digest.to_owned(), index.to_string()]
}

/// Whether a deployment is queued or running.
pub fn is_unfinished(deployment: &Deployment) -> bool {
    matches!(deployment.state(), DeploymentState::Queued | DeploymentState::Started)
}
