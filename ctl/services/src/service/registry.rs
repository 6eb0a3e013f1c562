//! Pins the images of services to digests, as Docker's CLI does, and adds the credentials for
//! pulling them.

mod login;
mod lookup;

use std::collections::BTreeMap;

use skep_ctl_base::{connect::Connection, errors::Failure};
use skep_deployer::content::listed;
use skep_docker_json::image::ImageReference;
use skep_proto::swarmkit::{ContainerSpec, ServiceSpec, TaskSpec};

pub use self::{
    login::Credentials,
    lookup::{
        Lookup, Pinned, Requester, look_up, look_up_configs, look_up_details, look_up_own_digest,
        public_images,
    },
};

/// The variable that turns lookups off, with the value `never`.
const RESOLVE_VARIABLE: &str = "SKEP_RESOLVE_IMAGE";

/// Options of the image's registry.
#[derive(Debug, clap::Args)]
pub struct RegistryOptions {
    /// Do not ask the registry for the image's digest and platforms; also SKEP_RESOLVE_IMAGE=never
    #[arg(long, help_heading = "Registry")]
    no_resolve_image: bool,
    /// Send the credentials of 'docker login' to the engines
    #[arg(long, help_heading = "Registry")]
    with_registry_auth: bool,
}

impl RegistryOptions {
    /// Writes the credentials for the container's image into its spec, if they are asked for
    /// and there are any.
    pub(crate) fn apply(&self, container: &mut ContainerSpec) -> Result<(), Failure> {
        if !self.with_registry_auth {
            return Ok(());
        }
        if let Some(options) = Credentials::read()?.of_image(&container.image)? {
            container.pull_options = Some(options);
        }
        Ok(())
    }

    /// Returns on whose behalf the image is looked up, or `None` if it is not looked up.
    pub(crate) async fn requester(
        &self,
        connection: &Connection,
    ) -> Result<Option<Requester>, Failure> {
        if self.no_resolve_image || !is_resolving_by_default() {
            return Ok(None);
        }
        Requester::of(connection).await
    }
}

/// Returns whether images are looked up in their registry when no option says otherwise. They are,
/// unless the environment variable named by `RESOLVE_VARIABLE` is `never`.
pub fn is_resolving_by_default() -> bool {
    std::env::var_os(RESOLVE_VARIABLE).is_none_or(|value| value != "never")
}

/// Pins the image of each spec to its digest, and sets its platforms unless the spec names its own.
///
/// Each image is looked up once. A spec whose lookup fails stays unchanged, and all failures share
/// one warning.
pub async fn resolve_images<'s>(
    specs: impl IntoIterator<Item = &'s mut ServiceSpec>,
    requester: &Requester,
) {
    let tasks = Vec::from_iter(specs.into_iter().filter_map(|spec| spec.task.as_deref_mut()));
    let lookups =
        look_up(tasks.iter().filter_map(|task| image_of(task)).collect(), requester, None).await;
    for task in tasks {
        let Some(Ok(pinned)) = image_of(task).and_then(|image| lookups.get(image)) else {
            continue;
        };
        set_image(task, &pinned.image);
        if task.placement.as_ref().is_none_or(|placement| placement.platforms.is_empty()) {
            set_platforms(task, pinned);
        }
    }
    if let Some(warning) = warning(&lookups) {
        eprintln!("Warning: {warning}");
    }
}

/// The image of `service update --image`, after its lookup.
pub struct NewImage {
    name: String,
    lookups: BTreeMap<String, Lookup>,
}

impl NewImage {
    /// Looks up the image.
    pub async fn look_up(
        name: &str,
        requester: &Requester,
        current: Option<&ContainerSpec>,
    ) -> NewImage {
        NewImage {
            name: name.to_owned(),
            lookups: look_up([name].into(), requester, current).await,
        }
    }

    /// Pins the image in `spec`, which is the edited copy of `current`. Returns a warning if the
    /// lookup failed.
    ///
    /// After a failed lookup, a service that is pinned to the same tag keeps its digest: dropping
    /// it would restart all tasks. That is an error if nothing else changes. With `force` the tasks
    /// restart anyway, so nodes pull the tag themselves.
    pub fn apply(
        &self,
        current: &ServiceSpec,
        spec: &mut ServiceSpec,
        force: bool,
    ) -> Result<Option<String>, Failure> {
        let running = current.task.as_deref().and_then(image_of).unwrap_or_default();
        let task = spec.task.get_or_insert_default();
        match self.lookups.get(&self.name) {
            // The platforms stay too: versions of Docker's CLI list them differently for the same
            // digest.
            Some(Ok(pinned)) if pinned.image == running => set_image(task, running),
            Some(Ok(pinned)) => {
                set_image(task, &pinned.image);
                set_platforms(task, pinned);
            }
            Some(Err(cause)) if !force && is_pinned_from(running, &self.name) => {
                set_image(task, running);
                let problem = format!("cannot check {} for a new version: {cause}", self.name);
                let advice = "try again, or add --no-resolve-image to let each node pull the tag";
                if spec == current {
                    return Err(Failure::Invalid(format!("{problem}; {advice}")));
                }
                return Ok(Some(format!("{problem}; the service keeps its current digest")));
            }
            _ => {}
        }
        Ok(warning(&self.lookups))
    }
}

/// Whether `running` is the image `name` with a digest added.
pub fn is_pinned_from(running: &str, name: &str) -> bool {
    let (Some(running), Some(name)) = (ImageReference::parse(running), ImageReference::parse(name))
    else {
        return false;
    };
    let is_same = |digest| name.with_digest(digest) == running.with_digest(digest);
    name.digest.is_none() && running.digest.is_some_and(is_same)
}

/// Returns the image of a task, if it runs a container.
pub fn image_of(task: &TaskSpec) -> Option<&str> {
    Some(&task.container()?.image)
}

fn set_image(task: &mut TaskSpec, image: &str) {
    if let Some(container) = task.container_mut() {
        image.clone_into(&mut container.image);
    }
}

fn set_platforms(task: &mut TaskSpec, pinned: &Pinned) {
    if !pinned.platforms.is_empty() {
        task.placement.get_or_insert_default().platforms.clone_from(&pinned.platforms);
    }
}

/// Returns one warning for all images that have no digest because their lookup failed.
pub fn warning(lookups: &BTreeMap<String, Lookup>) -> Option<String> {
    let (mut missing, mut failures) = (Vec::new(), Vec::new());
    for (image, lookup) in lookups.iter().filter(|(image, _)| !image.contains('@')) {
        match lookup {
            Err(cause) if cause.is_not_found() => missing.push(image.clone()),
            Err(cause) => failures.push((image, cause)),
            Ok(_) => {}
        }
    }

    let mut texts = Vec::new();
    if !missing.is_empty() {
        texts.push(format!(
            "the registry has no image {}; check the name and the tag, because tasks can start \
             only on nodes that already have the image",
            listed(missing, ", ")
        ));
    }
    if let Some((image, cause)) = failures.first() {
        let others = match failures.len() - 1 {
            0 => String::new(),
            1 => " and 1 other image".to_owned(),
            count => format!(" and {count} other images"),
        };
        texts.push(format!(
            "cannot look up the digest of {image}{others}: {cause}; a new version may go \
             unnoticed, and nodes may run different versions"
        ));
    }
    (!texts.is_empty()).then(|| texts.join("; "))
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::task_spec::Runtime;
    use std::{
        net::TcpListener,
        time::{Duration, Instant},
    };

    use skep_registry::RegistryError;

    use super::{lookup::LookupError, *};

    fn spec(image: String) -> ServiceSpec {
        let mut spec = ServiceSpec::default();
        let container = ContainerSpec { image, ..ContainerSpec::default() };
        spec.task.get_or_insert_default().runtime = Some(Runtime::Container(container));
        spec
    }

    #[tokio::test]
    async fn silent_registries_cost_one_timeout_however_many_images_they_have() {
        let silent = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let image = |n: usize| format!("{}/app-{}", silent[n % 3].local_addr().unwrap(), n % 600);
        let before = Vec::from_iter((0..5000).map(|n| spec(image(n))));
        let (mut specs, start) = (before.clone(), Instant::now());
        resolve_images(&mut specs, &Requester::Owner).await;
        // One timeout for each batch of images would take two minutes.
        assert!(start.elapsed() < Duration::from_secs(20), "{:?}", start.elapsed());
        assert!(specs == before);
    }

    #[test]
    fn failures_share_one_warning_that_omits_images_with_a_digest() {
        let cause = RegistryError::Invalid { host: "r".into(), why: "no route".into() };
        let error = LookupError::Registry(cause.into());
        let failed = |images: &[&str]| {
            warning(&images.iter().map(|&image| (image.into(), Err(error.clone()))).collect())
        };
        assert_eq!(failed(&["a@sha256:0"]), None);
        let warning = failed(&["a", "b", "c", "d@sha256:0"]).unwrap();
        assert!(
            warning.starts_with("cannot look up the digest of a and 2 other images: r: no route;")
        );
    }

    #[test]
    fn a_pinned_image_is_recognized_in_every_spelling_of_its_tag() {
        let running = format!("nginx:latest@sha256:{}", "0".repeat(64));
        for name in ["nginx", "nginx:latest", "docker.io/library/nginx"] {
            assert!(is_pinned_from(&running, name), "{name}");
        }
        for name in ["nginx:1", "r.example.com/nginx", &running.replace('0', "1")] {
            assert!(!is_pinned_from(&running, name), "{name}");
        }
        assert!(!is_pinned_from("nginx:latest", "nginx"));
    }
}
