//! Builds the images of a Compose project with `docker compose build`, and sends them.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::Write as _,
    path::PathBuf,
    time::Duration,
};

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
};
use skep_docker_client::Image;
use skep_objects::{
    images::swarm_images::{HOST, UNSENT_HOST, is_component, namespace, pinned, repository},
    node::constraint::Constraints,
};
use skep_oci::digest;
use skep_proto::{skep::PutSwarmImageRequest, swarmkit::Node};

use crate::{
    docker::{self, Compose},
    local_engine::local_engine,
    no_temporary_file,
    platforms::{self, Platforms},
    send::{Sending, Source},
    temporary_tags,
};

const TAG: &str = "latest";

/// The builds of one deployment.
pub struct Builds<'a> {
    pub connection: &'a Connection,
    pub stack: &'a str,
    /// The text of a Compose file without variables, and the base of its relative paths.
    pub file: String,
    pub folder: PathBuf,
    /// The variables that are the content of its secrets.
    pub env: BTreeMap<String, String>,
    pub services: Vec<Service>,
    /// Build, but send nothing.
    pub is_dry_run: bool,
    pub is_quiet: bool,
}

/// A service with `build`.
pub struct Service {
    /// The service's key in the Compose file.
    pub key: String,
    pub constraints: Vec<String>,
    /// The service's `platform` field, if it has one.
    pub platform: Option<String>,
    /// Whether `build` has `platforms`.
    pub lists_platforms: bool,
    /// The ID of an image of the local engine that is sent in place of a build.
    pub existing_image: Option<String>,
}

/// The image of a service.
pub struct Built {
    /// The image name to use in service specs.
    pub name: String,
    /// The start period of its health check; `None` if it has no check.
    pub start_period: Option<Duration>,
}

/// Returns the image name that the managers resolve to the last build of a service.
pub fn last_image(stack: &str, key: &str) -> String {
    format!("{HOST}/{}:{TAG}", repository(stack, &image_name(key)))
}

impl Builds<'_> {
    /// Builds all images before it sends the first. Returns them by the keys of their services.
    pub async fn run(&self) -> Result<BTreeMap<String, Built>, Failure> {
        // A user who may not send images learns that before a long build.
        if !self.is_dry_run {
            crate::list::images(self.connection).await?;
            crate::upload::Uploader::new(self.connection, self.stack).missing(&[]).await?;
        }
        let nodes = platforms::nodes(self.connection).await?;
        let needs = Vec::from_iter(self.services.iter().map(|it| (it, it.platforms(&nodes))));
        let mut tags = Vec::new();
        // The engine is then known when the build ends.
        let (built, _) = tokio::join!(self.build_and_send(&needs, &mut tags), local_engine());
        futures::future::join_all(tags.iter().map(|tag| untag(tag))).await;
        built
    }

    async fn build_and_send(
        &self,
        needs: &[(&Service, BTreeSet<String>)],
        tags: &mut Vec<String>,
    ) -> Result<BTreeMap<String, Built>, Failure> {
        let mut images: BTreeMap<&str, Vec<Image>> = BTreeMap::new();
        let mut to_build = Vec::new();
        for need @ (service, _) in needs {
            match &service.existing_image {
                Some(id) => images.entry(&service.key).or_default().push(inspect(id).await?),
                None => to_build.push(need),
            }
        }

        for platform in BTreeSet::from_iter(to_build.iter().flat_map(|(_, platforms)| platforms)) {
            let services = to_build.iter().filter(|(_, platforms)| platforms.contains(platform));
            // Another build on the same engine may move the usual tag.
            let tagged =
                services.map(|(it, _)| (*it, format!("skep-build:{}", temporary_tags::unique())));
            let tagged = Vec::from_iter(tagged);
            tags.extend(tagged.iter().map(|(_, tag)| tag.clone()));
            self.build(platform, &tagged).await?;
            for (service, tag) in tagged {
                images.entry(&service.key).or_default().push(inspect(&tag).await?);
            }
        }
        let mut built = BTreeMap::new();
        for (service, platforms) in needs {
            let images = images.remove(service.key.as_str()).unwrap_or_default();
            let start_period = images.first().and_then(docker::start_period);
            let name = self.send(service, Source::Engine(images), platforms).await?;
            built.insert(service.key.clone(), Built { name, start_period });
        }
        Ok(built)
    }

    async fn build(&self, platform: &str, services: &[(&Service, String)]) -> Result<(), Failure> {
        let Compose { mut command, reads_documents } = Compose::find().await.ok_or_else(|| {
            Failure::Invalid("the file has 'build', which needs Docker with Compose 2 or newer on this machine; install it, or use images of a registry, as 'skep up --no-build' does".into())
        })?;
        let texts = [self.file.clone(), self.override_file(platform, services)];
        let mut files = Vec::new();
        if reads_documents {
            // Docker's snap has a /tmp of its own, so it gets no names of temporary files.
            let input = temporary(&texts.join("\n---\n"))?.reopen().map_err(no_temporary_file)?;
            command.args(["--file", "-"]).stdin(input);
        } else {
            files = texts.iter().map(|text| temporary(text)).collect::<Result<_, _>>()?;
        }
        command.args(["--project-name", &self.stack.to_lowercase(), "--env-file", "/dev/null"]);
        command.arg("--project-directory").arg(&self.folder).envs(&self.env);
        for file in &files {
            command.arg("--file").arg(file.path());
        }
        if self.is_quiet {
            command.args(["--progress", "quiet"]);
        }
        command.args(["build", "--"]).args(services.iter().map(|(service, _)| &service.key));
        // Attestations have the time of the build, so the ID would change each time.
        command.env("BUILDX_NO_DEFAULT_ATTESTATIONS", "1").env_remove("DOCKER_DEFAULT_PLATFORM");
        let status =
            command.stdout(std::io::stderr()).status().await.map_err(docker::cannot_run)?;
        if !status.success() {
            let why =
                format!("the build for {} has failed; nothing was deployed", one_line(platform));
            return Err(Failure::Invalid(why));
        }
        Ok(())
    }

    fn override_file(&self, platform: &str, services: &[(&Service, String)]) -> String {
        let quoted = |text: &str| serde_json::Value::from(text.replace('$', "$$")).to_string();
        let mut text = "services:\n".to_owned();
        for (service, tag) in services {
            let (key, platform_text) = (quoted(&service.key), quoted(platform));
            text += &format!("  {key}:\n    platform: {platform_text}\n");
            if without_variant(platform) != format!("linux/{}", own_architecture()) {
                // The image that `docker compose up` runs here must stay.
                let name =
                    format!("skep-build/{}/{}", namespace(self.stack), image_name(&service.key));
                text += &format!(
                    "    image: {}\n",
                    quoted(&format!("{name}:{}", platform.replace('/', "-")))
                );
            }
            text += &format!("    build:\n      tags: [{}]\n", quoted(tag));
            if service.lists_platforms {
                text += &format!("      platforms: !override [{platform_text}]\n");
            }
        }
        text
    }

    async fn send(
        &self,
        service: &Service,
        source: Source,
        platforms: &BTreeSet<String>,
    ) -> Result<String, Failure> {
        let request = PutSwarmImageRequest {
            stack: self.stack.to_owned(),
            name: image_name(&service.key),
            tag: TAG.to_owned(),
            is_for_deployment: true,
            ..Default::default()
        };
        let platforms = Platforms(platforms.iter().map(|name| without_variant(name)).collect());
        let (connection, is_quiet) = (self.connection, self.is_quiet);
        let sending = Sending { connection, request, source, platforms, is_quiet };
        let image =
            if self.is_dry_run { sending.known().await? } else { Some(sending.run().await?) };
        let unsent = || {
            format!("{UNSENT_HOST}/{}:new-build", repository(self.stack, &image_name(&service.key)))
        };
        Ok(image.map_or_else(unsent, |image| pinned(&image, TAG)))
    }
}

impl Service {
    /// Returns the platforms to build for: the one in the Compose file, or else those of the Linux
    /// nodes that the constraints allow.
    fn platforms(&self, nodes: &[Node]) -> BTreeSet<String> {
        if let Some(platform) = &self.platform {
            return [if platform.contains('/') {
                platform.clone()
            } else {
                format!("linux/{platform}")
            }]
            .into();
        }
        if self.existing_image.is_some() {
            return [format!("linux/{}", own_architecture())].into();
        }
        let constraints = Constraints::parse(&self.constraints).unwrap_or_default();
        let allowed = Platforms::of(nodes.iter().filter(|node| constraints.matches(node)));
        let mut platforms = if allowed.0.is_empty() { Platforms::of(nodes).0 } else { allowed.0 };
        platforms.retain(|platform| platform.starts_with("linux/"));
        if platforms.is_empty() {
            platforms.insert(format!("linux/{}", own_architecture()));
        }
        platforms
    }
}

async fn inspect(tag: &str) -> Result<Image, Failure> {
    match local_engine().await {
        Some(engine) => Ok(engine.image(tag).await?),
        None => docker::inspect(tag).await,
    }
}

async fn untag(tag: &str) {
    match local_engine().await {
        Some(engine) => drop(engine.untag(tag).await),
        None => docker::untag(tag).await,
    }
}

/// Writes `text` to a temporary YAML file that only the user can read.
fn temporary(text: &str) -> Result<tempfile::NamedTempFile, Failure> {
    let mut file =
        tempfile::Builder::new().suffix(".yaml").tempfile().map_err(no_temporary_file)?;
    file.write_all(text.as_bytes()).map_err(no_temporary_file).map(|()| file)
}

fn image_name(key: &str) -> String {
    let hashed = || format!("service-{}", digest::short(&digest::of(key.as_bytes())));
    if is_component(key) { key.to_owned() } else { hashed() }
}

fn without_variant(platform: &str) -> String {
    let parts = Vec::from_iter(platform.split('/').take(2).map(skep_objects::node::architecture));
    parts.join("/")
}

fn own_architecture() -> &'static str {
    skep_objects::node::architecture(std::env::consts::ARCH)
}
