//! The records of the images that the managers keep, and the rules for specs that name one.

use base64::{Engine as _, prelude::BASE64_URL_SAFE};
use skep_objects::{
    images::swarm_images::{HOST, Name, pinned},
    quote::bare,
};
use skep_proto::{
    skep::{ImageBackup, SwarmImage},
    swarmkit::{ContainerSpec, ServiceSpec, container_spec::PullOptions, task_spec::Runtime},
};
use skep_store::Tables;

use crate::{ReadError, ReadResult as _, Typed, check_versions, get, list, list_readable};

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

/// Why the swarm image that a spec names is unavailable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unavailable {
    /// The image was never pushed, or has been removed.
    #[error("the swarm has no image {0}; see 'skep image ls', and send it with 'skep image push'")]
    Unknown(String),
    /// No manager has its files.
    #[error(
        "no manager has the files of image {0}; send it again with 'skep up' or 'skep image push'"
    )]
    Lost(String),
    /// The image's record cannot be read.
    #[error(transparent)]
    Unreadable(#[from] ReadError),
}

/// All images.
pub fn all(tables: &Tables) -> Result<Vec<SwarmImage>, ReadError> {
    list(tables, &[]).collect()
}

/// Finds an image by the digest in `name`, or by the tag if `name` has no digest.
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
    let Some(image) = find(tables, name).unreadable_as_absent() else { return };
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
        Some(image) if image.keepers.is_empty() => Err(Unavailable::Lost(shown)),
        Some(_) => Ok(()),
    }
}

/// Returns the credentials with which an engine pulls the image of this container. Those in the
/// spec are for a registry, and are never sent to the loopback port.
pub fn pull_options(tables: &Tables, container: &ContainerSpec) -> Option<PullOptions> {
    let Some(name) = Name::of(&container.image) else { return container.pull_options.clone() };
    // Without a readable record there is no token, and the pull fails.
    let token = find(tables, name).unreadable_as_absent()?.token;
    let login = format!(r#"{{"username":"skep","password":"{token}","serveraddress":"{HOST}"}}"#);
    Some(PullOptions { registry_auth: BASE64_URL_SAFE.encode(login) })
}

/// An image that only this manager has, among those that stay. A damaged record does not count,
/// because no node can pull its image.
pub fn only_on(
    tables: &Tables,
    node_id: &str,
    stays: impl Fn(&str) -> bool,
) -> Result<Option<SwarmImage>, ReadError> {
    check_versions::<SwarmImage>(tables, &[])?;
    Ok(list_readable::<SwarmImage>(tables, &[]).find(|image| {
        image.keepers.iter().any(|keeper| keeper == node_id)
            && !image.keepers.iter().any(|keeper| keeper != node_id && stays(keeper))
    }))
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::TaskSpec;
    use skep_store::{Store, solo::lead_alone};

    use super::*;
    use crate::{
        save,
        testing::{Flaw, store_unreadable},
    };

    /// A store with the image `web:2`.
    async fn store_with(keepers: &[&str], flaw: Option<Flaw>) -> Store {
        let image = SwarmImage {
            repository: "web".into(),
            digest: "sha256:1".into(),
            tags: vec!["2".into()],
            token: "token".into(),
            keepers: keepers.iter().map(ToString::to_string).collect(),
            ..Default::default()
        };
        let store = Store::system();
        let _leader = lead_alone(&store);
        match flaw {
            Some(flaw) => store.update(|tx| store_unreadable(tx, &image, flaw)).await.unwrap(),
            None => store.update(|tx| save(tx, &image)).await.unwrap(),
        }
        store
    }

    fn container(name: &str) -> ContainerSpec {
        let pull_options = Some(PullOptions { registry_auth: BASE64_URL_SAFE.encode("login") });
        ContainerSpec { image: format!("{HOST}/{name}"), pull_options, ..Default::default() }
    }

    fn spec(name: &str) -> ServiceSpec {
        let task =
            TaskSpec { runtime: Some(Runtime::Container(container(name))), ..Default::default() };
        ServiceSpec { task: Some(task.into()), ..Default::default() }
    }

    #[tokio::test]
    async fn the_last_copy_of_an_image_is_found_and_a_newer_record_is_an_error() {
        for (keepers, flaw, is_last) in [
            (&["a"][..], None, Some(true)),
            (&["a", "leaving"], None, Some(true)),
            (&["a", "b"], None, Some(false)),
            (&["leaving"], None, Some(false)),
            (&["a"], Some(Flaw::Damaged), Some(false)),
            (&["a"], Some(Flaw::Newer), None),
        ] {
            let found = only_on(&store_with(keepers, flaw).await.view(), "a", |id| id != "leaving");
            assert_eq!(found.ok().map(|image| image.is_some()), is_last, "{keepers:?} {flaw:?}");
        }
    }

    #[tokio::test]
    async fn a_token_and_the_login_for_a_registry_each_go_only_to_their_own_server() {
        let store = store_with(&["a"], None).await;
        let sent = |store: &Store, container| {
            let encoded = pull_options(&store.view(), &container)?.registry_auth;
            String::from_utf8(BASE64_URL_SAFE.decode(encoded).unwrap()).ok()
        };
        assert!(sent(&store, container("web:2")).unwrap().contains("token"));
        assert_eq!(
            sent(&store, ContainerSpec { image: "web:2".into(), ..container("") }).unwrap(),
            "login"
        );
        for other in ["web:1", "web:2@sha256:2", "db:2"] {
            assert_eq!(sent(&store, container(other)), None, "{other}");
        }
        assert_eq!(sent(&store_with(&["a"], Some(Flaw::Damaged)).await, container("web:2")), None);
    }

    #[tokio::test]
    async fn a_service_gets_a_new_image_only_if_a_manager_has_it() {
        for (keepers, flaw, current, is_allowed) in [
            (&["a"][..], None, "web:1", true),
            (&["a"], Some(Flaw::Damaged), "web:1", false),
            (&[], None, "web:1", false),
            (&[], None, "web:2", true),
        ] {
            let store = store_with(keepers, flaw).await;
            assert_eq!(
                check(&store.view(), Some(&spec(current)), &spec("web:2")).is_ok(),
                is_allowed
            );
        }
    }

    #[tokio::test]
    async fn a_pinned_spec_does_not_follow_its_tag() {
        let mut spec = spec("web:2");
        pin(&store_with(&["a"], None).await.view(), &mut spec);
        assert_eq!(Name::of_task(&spec.task.unwrap()).unwrap().digest, Some("sha256:1"));
    }
}
