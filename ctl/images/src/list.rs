//! `skep image ls`, `rm` and `token`.

use std::{cmp::Reverse, collections::BTreeMap};

use serde_json::{Value, json};
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    output::{Column, ListOptions, bytes, column},
    session::Session,
    stored::all_done,
};
use skep_ctl_operations::dry_run::DryRun;
use skep_docker_json::time::ago;
use skep_objects::images::swarm_images::{HOST, Name, shown, size_bytes};
use skep_oci::digest::short;
use skep_proto::{
    ids::matches_prefix,
    prost_types::Timestamp,
    skep::{
        ListSwarmImagesRequest, ListSwarmImagesResponse, SwarmImage, SwarmImageRequest,
        SwarmImageSummary,
    },
};

const COLUMNS: &[Column] = &[
    column("Name", "NAME"),
    column("Tags", "TAGS"),
    column("ID", "ID"),
    column("Size", "SIZE"),
    column("Pushed", "PUSHED"),
    column("Copies", "COPIES"),
    column("UsedBy", "USED BY"),
];

/// List the images that the managers keep
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  skep image ls --stack shop")]
pub struct List {
    /// Only those of this stack
    #[arg(long, value_name = "STACK")]
    stack: Option<String>,
    #[command(flatten)]
    options: ListOptions,
}

/// Remove images that no service, revision or deployment names
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  skep image rm shop/web:1.4")]
pub struct Remove {
    #[command(flatten)]
    dry_run: DryRun,
    /// Names with their tags, or IDs
    #[arg(required = true)]
    images: Vec<String>,
}

/// Print the password with which an image can be pulled on a node
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep image token shop/web:1.4 | docker login --username skep --password-stdin 127.0.0.1:377")]
pub struct Token {
    /// A name with its tag, or an ID
    image: String,
}

pub async fn images(connection: &Connection) -> Result<ListSwarmImagesResponse, Failure> {
    let request = connection.request(ListSwarmImagesRequest {});
    let listed = connection.swarm_images().list_swarm_images(request).await;
    Ok(listed.map_err(Failure::call("list the images"))?.into_inner())
}

/// Fetches the paths that these images in the swarm declare with `VOLUME`. Unknown images are left
/// out.
pub async fn declared_volumes(
    connection: &Connection,
    names: &[&str],
) -> Result<BTreeMap<String, Vec<String>>, Failure> {
    if names.is_empty() {
        return Ok(BTreeMap::new());
    }
    let listed = images(connection).await?;
    let volumes =
        |name: &&str| Some((name.to_string(), find(&listed, name).ok()?.1.volumes.clone()));
    Ok(names.iter().filter_map(volumes).collect())
}

impl List {
    pub(super) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let ListSwarmImagesResponse { images, managers } = images(&session.connection).await?;
        let mut images =
            Vec::from_iter(images.iter().filter_map(|it| Some((it, it.image.as_ref()?))));
        images.retain(|(_, image)| self.stack.as_ref().is_none_or(|stack| *stack == image.stack));
        images.sort_by_key(|(_, image)| (&image.repository, Reverse(image.pushed_at)));
        let rows = Vec::from_iter(images.iter().map(|(it, image)| row(it, image, managers)));
        session.output.list(COLUMNS, &rows, &self.options)?;
        Ok(())
    }
}

fn row(summary: &SwarmImageSummary, image: &SwarmImage, managers: u32) -> Value {
    let used_by = match summary.service_names.join(", ") {
        names if names.is_empty() && summary.is_named => "history".to_owned(),
        names => names,
    };
    let platforms = image.platforms.iter().map(|it| format!("{}/{}", it.os, it.architecture));
    json!({
        "ID": short(&image.digest),
        "Name": format!("{HOST}/{}", image.repository),
        "Tags": image.tags.join(", "),
        "Digest": image.digest,
        "Stack": image.stack,
        "Platforms": Vec::from_iter(platforms).join(", "),
        "Size": bytes(size_bytes(image)),
        "Pushed": ago(&Timestamp { seconds: image.pushed_at, nanos: 0 }),
        "Copies": format!("{}/{managers}", image.keepers.len()),
        "UsedBy": used_by,
    })
}

impl Remove {
    pub(super) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let (listed, mut failures) = (images(&session.connection).await?, Vec::new());
        for given in &self.images {
            match self.remove(&session.connection, &listed, given).await {
                Ok(line) => session.output.line(line)?,
                Err(failure) => failures.push(failure),
            }
        }
        all_done(failures)
    }

    async fn remove(
        &self,
        connection: &Connection,
        listed: &ListSwarmImagesResponse,
        given: &str,
    ) -> Result<String, Failure> {
        let (summary, image) = find(listed, given)?;
        // The leader gives the reason for refusing one that is named.
        if self.dry_run.is_asked() {
            if summary.is_named {
                let why = format!("image {} is in use, or needed for a rollback", shown(image));
                return Err(Failure::Invalid(why));
            }
            return Ok(format!("Would remove {}", shown(image)));
        }
        let mut client = connection.swarm_images();
        let removed = client.remove_swarm_image(connection.request(request(image))).await;
        removed.map_err(Failure::call(format!("remove image {}", shown(image))))?;
        Ok(shown(image))
    }
}

impl Token {
    pub(super) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let listed = images(&session.connection).await?;
        let request = session.connection.request(request(find(&listed, &self.image)?.1));
        let image = session.connection.swarm_images().reveal_swarm_image(request).await;
        session.output.line(image.map_err(Failure::call("read the token"))?.into_inner().token)?;
        Ok(())
    }
}

fn request(image: &SwarmImage) -> SwarmImageRequest {
    SwarmImageRequest { repository: image.repository.clone(), digest: image.digest.clone() }
}

/// Whether the image's digest begins with `given`, which may lack the algorithm.
fn has_id(image: &SwarmImage, given: &str) -> bool {
    let [digest, given] =
        [image.digest.as_str(), given].map(|text| text.trim_start_matches("sha256:"));
    matches_prefix(digest, given)
}

fn find<'l>(
    listed: &'l ListSwarmImagesResponse,
    given: &str,
) -> Result<(&'l SwarmImageSummary, &'l SwarmImage), Failure> {
    let name = Name::of(given).unwrap_or_else(|| Name::without_host(given));
    let all =
        || listed.images.iter().filter_map(|summary| Some((summary, summary.image.as_ref()?)));
    let has_name = |image: &SwarmImage| {
        let has_tag = || image.tags.iter().any(|tag| tag == name.tag);
        image.repository == name.repository
            && name.digest.map_or_else(has_tag, |digest| has_id(image, digest))
    };
    let mut found = Vec::from_iter(all().filter(|(_, image)| has_name(image)));
    if found.is_empty() {
        found.extend(all().filter(|(_, image)| has_id(image, given)));
    }
    match found[..] {
        [one] => Ok(one),
        [] => Err(Failure::NotFound { noun: "image", name: one_line(given) }),
        _ => Err(Failure::Ambiguous { noun: "image", name: one_line(given), count: found.len() }),
    }
}
