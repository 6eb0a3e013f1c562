//! Finds the socket of the user's engine, if that runs on this machine. A call takes a few
//! milliseconds, and a start of `docker` ten times as long.

use std::{path::Path, time::Duration};

use skep_docker_client::Engine;
use tokio::sync::OnceCell;

use crate::docker;

/// Returns the engine of Docker's current context, unless it is on another machine. Its calls have
/// no timeout. The result is cached.
pub async fn local_engine() -> Option<&'static Engine> {
    static ENGINE: OnceCell<Option<Engine>> = OnceCell::const_new();
    ENGINE.get_or_init(locate).await.as_ref()
}

async fn locate() -> Option<Engine> {
    let arguments = ["context", "inspect", "--format", "{{.Endpoints.docker.Host}}"];
    let host = docker::output(&arguments).await.ok()?;
    let engine = Engine::new(Path::new(host.strip_prefix("unix://")?)).within(Duration::MAX);
    // A socket may lead to a virtual machine, or through a tunnel.
    (hostname::get().ok()? == *engine.info().await.ok()?.name).then_some(engine)
}
