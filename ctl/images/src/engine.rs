//! Gets an image out of the user's engine: by a push if the engine can reach this process, and
//! otherwise by `docker save`.

use std::{collections::BTreeMap, convert::Infallible, net::Ipv4Addr, sync::Arc, time::Duration};

use skep_ctl_base::errors::Failure;
use skep_docker_client::{Engine, Image};
use skep_oci::{Config, manifest};
use tokio::{net::TcpListener, time::sleep};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use crate::{
    archive::Archive,
    blocking, docker, invalid,
    local_engine::local_engine,
    no_temporary_file,
    platforms::Platforms,
    receiver::{Receiver, State},
    send::send_archive,
    temporary_file, temporary_tags,
    upload::Uploader,
};

/// The classic store remembers the layers that it has pushed by the registry's address, so the
/// port stays the same if it is free.
const PREFERRED_PORT: u16 = 23770;
/// An engine that has not connected by then is in another network namespace.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The first push brings the manifests, and the next ones the configurations and the layers.
/// The classic store may need another if it knows several digests of a layer.
const PUSHES_MAX: usize = 5;

/// Sends what the swarm lacks, and returns the texts of the configurations.
pub async fn send_image(
    uploader: &Uploader,
    image: &Image,
    platforms: &Platforms,
) -> Result<Vec<Vec<u8>>, Failure> {
    // A remote engine would push to whatever listens on its own loopback address.
    if let Some(engine) = local_engine().await
        && let Some(configs) = push(engine, uploader, image, platforms).await?
    {
        return Ok(configs);
    }
    let file = temporary_file()?;
    let arguments = ["image", "save", &image.id];
    let output = file.try_clone().map_err(no_temporary_file)?;
    docker::finish(docker::command("docker").args(arguments).stdout(output), &arguments).await?;
    send_archive(uploader, &blocking(|| Archive::open(file)).await?, platforms).await
}

/// An image under a temporary name in the receiver's registry.
struct Tagged<'e> {
    engine: &'e Engine,
    repository: String,
    tag: String,
}

/// `None` if the engine cannot push here.
async fn push(
    engine: &Engine,
    uploader: &Uploader,
    image: &Image,
    platforms: &Platforms,
) -> Result<Option<Vec<Vec<u8>>>, Failure> {
    let Some((listener, port)) = listen().await else { return Ok(None) };
    let missing = uploader.missing(&image.root.layers).await?;
    let receiver = Arc::new(Receiver {
        uploader: uploader.clone(),
        wants_all: image.descriptor.is_none()
            && image.root.layers.iter().all(|it| missing.contains(it)),
        missing,
        state: Default::default(),
        failed: Default::default(),
    });
    if image.descriptor.is_none() {
        // There the ID is the digest of the configuration.
        receiver.state.lock().wanted.insert(image.id.clone(), String::new());
    }
    let served = receiver.clone();
    let answer = move |request| {
        let receiver = served.clone();
        async move { Ok::<_, Infallible>(receiver.answer(request).await) }
    };
    let serving = skep_listener::serve_with(answer, listener, CancellationToken::new());
    let _serving = AbortOnDropHandle::new(tokio::spawn(serving));
    let repository = format!("{}:{port}/skep", Ipv4Addr::LOCALHOST);
    let tagged = Tagged { engine, repository, tag: temporary_tags::unique() };
    engine.tag(&image.id, &tagged.repository, &tagged.tag).await?;
    let push = push_until_complete(&receiver, &tagged, image, platforms);
    let (pushed, ()) = tokio::join!(push, temporary_tags::remove_stale(engine));
    let _ = engine.untag(&format!("{}:{}", tagged.repository, tagged.tag)).await;
    pushed
}

async fn listen() -> Option<(TcpListener, u16)> {
    let listener = match TcpListener::bind((Ipv4Addr::LOCALHOST, PREFERRED_PORT)).await {
        Ok(listener) => listener,
        Err(_) => TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.ok()?,
    };
    let port = listener.local_addr().ok()?.port();
    Some((listener, port))
}

async fn push_until_complete(
    receiver: &Receiver,
    tagged: &Tagged<'_>,
    image: &Image,
    platforms: &Platforms,
) -> Result<Option<Vec<Vec<u8>>>, Failure> {
    for _ in 0..PUSHES_MAX {
        if !push_once(receiver, tagged).await? {
            break;
        }
        let documents = receiver.state.lock().documents.clone();
        let manifests = manifests_of(image, &documents);
        if manifests.is_empty() {
            break;
        }
        let mut wanted = BTreeMap::new();
        let mut variants = Vec::new();
        for manifest in &manifests {
            match documents.get(&manifest.config) {
                Some(text) => {
                    variants.push((Config::parse(text).map_err(invalid)?, (text, manifest)))
                }
                None => wanted.extend([(manifest.config.clone(), String::new())]),
            }
        }
        // Docker has told the layers of an image with one platform, which saves a push.
        if let ([only], false) = (&manifests[..], wanted.is_empty()) {
            let missing = receiver.uploader.missing(&image.root.layers).await?;
            let layers = only.layers.iter().cloned().zip(image.root.layers.iter().cloned());
            wanted.extend(layers.filter(|(_, layer)| missing.contains(layer)));
        }
        if wanted.is_empty() {
            variants = platforms.select(variants)?;
            for (config, (_, manifest)) in &variants {
                let missing = receiver.uploader.missing(&config.layers).await?;
                let layers = manifest.layers.iter().cloned().zip(config.layers.iter().cloned());
                wanted.extend(layers.filter(|(_, layer)| missing.contains(layer)));
            }
        }
        if wanted.is_empty() {
            return Ok(Some(variants.into_iter().map(|(_, (text, _))| text.clone()).collect()));
        }
        let State { wanted: earlier, .. } = &mut *receiver.state.lock();
        earlier.retain(|_, layer| wanted.values().any(|still| still == layer));
        earlier.extend(wanted);
    }
    Ok(None)
}

/// Returns whether the engine has done its part.
async fn push_once(receiver: &Receiver, tagged: &Tagged<'_>) -> Result<bool, Failure> {
    receiver.state.lock().received.clear();
    let unreached = async {
        sleep(CONNECT_TIMEOUT).await;
        if receiver.state.lock().is_reached {
            receiver.failed.notified().await;
        }
    };
    let has_pushed = tokio::select! {
        pushed = tagged.engine.push(&tagged.repository, &tagged.tag) => pushed.is_ok(),
        () = unreached => false,
    };
    let State { failure, .. } = &mut *receiver.state.lock();
    failure.take().map_or(Ok(has_pushed), Err)
}

/// Any user of this machine can reach the receiver, so only what the image's ID leads to counts.
/// It is the digest of the top manifest, or in the classic store that of the configuration.
fn manifests_of(image: &Image, documents: &BTreeMap<String, Vec<u8>>) -> Vec<manifest::Manifest> {
    let read = |text: &Vec<u8>| manifest::read(text, &|digest| documents.get(digest).cloned()).ok();
    documents.get(&image.id).and_then(read).unwrap_or_else(|| {
        let all = documents.values().filter_map(read).flatten();
        all.filter(|manifest| manifest.config == image.id).take(1).collect()
    })
}
