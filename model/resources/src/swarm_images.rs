//! The records of the images that the managers keep, and the rules for specs that name one.

use base64::{Engine as _, prelude::BASE64_URL_SAFE};
use skep_objects::{
    quote::bare,
    swarm_images::{HOST, Name, pinned},
};
use skep_proto::{
    skep::{ImageBackup, SwarmImage},
    swarmkit::{ContainerSpec, ServiceSpec, container_spec::PullOptions, task_spec::Runtime},
};
use skep_store::Tables;

use crate::{ReadError, Typed, get, list};

/// The key of the only [`ImageBackup`].
pub const BACKUP_KEY: [&str; 1] = ["newest"];

impl Typed for SwarmImage {
    const KIND: &'static str = "skep.image";
    const MESSAGE: &'static str = "skep.v1.SwarmImage";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.repository.clone(), self.digest.clone()]
    }
}

impl Typed for ImageBackup {
    const KIND: &'static str = "skep.image-backup";
    const MESSAGE: &'static str = "skep.v1.ImageBackup";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        BACKUP_KEY.map(str::to_owned).into()
    }
}

/// Why a spec cannot have its image.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unavailable {
    /// It was never pushed, or has been removed.
    #[error("the swarm has no image {0}; see 'skep image ls', and send it with 'skep image push'")]
    Unknown(String),
    /// No manager has its files.
    #[error(
        "no manager has the files of image {0}; send it again with 'skep up' or 'skep image push'"
    )]
    Lost(String),
    /// Its record cannot be read.
    #[error(transparent)]
    Unreadable(#[from] ReadError),
}

/// All images.
pub fn all(tables: &Tables) -> Result<Vec<SwarmImage>, ReadError> {
    list(tables, &[]).collect()
}

/// The image with this digest, or else with this tag.
pub fn find(tables: &Tables, name: Name<'_>) -> Result<Option<SwarmImage>, ReadError> {
    if let Some(digest) = name.digest {
        return get(tables, &[name.repository, digest]);
    }
    let images: Vec<SwarmImage> = list(tables, &[name.repository]).collect::<Result<_, _>>()?;
    Ok(images.into_iter().find(|image| image.tags.iter().any(|tag| tag == name.tag)))
}

/// Gives the name in a spec its digest, and the spec the image's platforms unless it has some. A
/// spec with another image stays as it is.
pub fn pin(tables: &Tables, spec: &mut ServiceSpec) {
    let Some(name) = spec.task.as_deref().and_then(Name::of_task) else { return };
    let Ok(Some(image)) = find(tables, name) else { return };
    let pinned = name.digest.is_none().then(|| pinned(&image, name.tag));
    let task = spec.task.get_or_insert_default();
    if let (Some(pinned), Some(Runtime::Container(container))) = (pinned, &mut task.runtime) {
        container.image = pinned;
    }
    // Nodes have several names for `arm`, and the scheduler compares them as they are.
    if task.placement.as_ref().is_none_or(|placement| placement.platforms.is_empty())
        && image.platforms.iter().all(|platform| platform.architecture != "arm")
    {
        task.placement.get_or_insert_default().platforms = image.platforms;
    }
}

/// Checks that the swarm has the image of a spec. A service may keep the image that it has.
pub fn check(
    tables: &Tables,
    current: Option<&ServiceSpec>,
    spec: &ServiceSpec,
) -> Result<(), Unavailable> {
    let Some(name) = spec.task.as_deref().and_then(Name::of_task) else { return Ok(()) };
    if current.and_then(|current| Name::of_task(current.task.as_deref()?)) == Some(name) {
        return Ok(());
    }
    let digest = name.digest.map(|digest| format!("@{digest}")).unwrap_or_default();
    let shown = bare(&format!("{}:{}{digest}", name.repository, name.tag)).to_string();
    match find(tables, name)? {
        None => Err(Unavailable::Unknown(shown)),
        Some(image) if image.holders.is_empty() => Err(Unavailable::Lost(shown)),
        Some(_) => Ok(()),
    }
}

/// The credentials with which an engine pulls the image of this container. The stored ones are for
/// a registry, and are never sent to the loopback port.
pub fn pull_options(tables: &Tables, container: &ContainerSpec) -> Option<PullOptions> {
    let Some(name) = Name::of(&container.image) else { return container.pull_options.clone() };
    let token = find(tables, name).ok()??.token;
    let login = format!(r#"{{"username":"skep","password":"{token}","serveraddress":"{HOST}"}}"#);
    Some(PullOptions { registry_auth: BASE64_URL_SAFE.encode(login) })
}

/// An image that only this manager has, among those that stay.
pub fn only_on(tables: &Tables, node_id: &str, stays: impl Fn(&str) -> bool) -> Option<SwarmImage> {
    list::<SwarmImage>(tables, &[]).flatten().find(|image| {
        image.holders.iter().any(|holder| holder == node_id)
            && !image.holders.iter().any(|holder| holder != node_id && stays(holder))
    })
}
