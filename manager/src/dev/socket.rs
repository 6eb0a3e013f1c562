//! The socket through which `skepd dev ACTION` reaches the running `skepd dev`. The client sends
//! the action as JSON and closes its side; the reply is JSON too.

use std::{env, io, path::PathBuf, time::Duration};

use anyhow::{Context as _, bail};
use serde::{Deserialize, Serialize};
use skep_agent::fleet::Fleet;
use skep_host::outln;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{UnixListener, UnixStream},
    time::timeout,
};
use tonic::Status;

use super::{actions, folder::Folder, group::Group};
use crate::options::DevAction;

const SOCKET_NAME: &str = "dev.sock";
/// The maximum size of a request. An action is only a few words.
const REQUEST_BYTES_MAX: u64 = 4096;
/// Actions run one at a time, so a silent client must not keep the others waiting.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// How soon clients get another manager after the user has killed theirs by hand.
const PROCESS_CHECK_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Deserialize, Serialize)]
enum Reply {
    Done(String),
    Failed(String),
}

pub fn bind(folder: &Folder) -> io::Result<UnixListener> {
    UnixListener::bind(folder.path().join(SOCKET_NAME))
}

/// Runs the actions that arrive. Returns only after an error.
pub async fn serve(
    listener: &UnixListener,
    group: &mut Group,
    fleets: &[Fleet],
) -> anyhow::Result<()> {
    loop {
        let accepted = timeout(PROCESS_CHECK_INTERVAL, listener.accept()).await;
        group.keep_clients_connected()?;
        let Ok(accepted) = accepted else { continue };
        let (mut stream, _) = accepted?;
        let reply = match answer(&mut stream, group, fleets).await {
            Ok(text) => Reply::Done(text),
            Err(error) => Reply::Failed(error_text(&error)),
        };
        group.keep_clients_connected()?;
        // The client may have been interrupted.
        let _ = stream.write_all(&serde_json::to_vec(&reply)?).await;
    }
}

async fn answer(
    stream: &mut UnixStream,
    group: &mut Group,
    fleets: &[Fleet],
) -> anyhow::Result<String> {
    let mut request = Vec::new();
    timeout(REQUEST_TIMEOUT, stream.take(REQUEST_BYTES_MAX).read_to_end(&mut request)).await??;
    actions::run(serde_json::from_slice(&request)?, group, fleets).await
}

/// Formats the error with its causes. Of a gRPC status only the message is used, without its code
/// and metadata.
fn error_text(error: &anyhow::Error) -> String {
    let causes = error.chain().map(|cause| match cause.downcast_ref::<Status>() {
        Some(status) => status.message().to_owned(),
        None => cause.to_string(),
    });
    causes.collect::<Vec<_>>().join(": ")
}

/// Has the swarm of `SKEP_SOCKET` run the action, and prints the result.
pub async fn request(action: &DevAction) -> anyhow::Result<()> {
    const ADVICE: &str = "start 'skepd dev' in another terminal, and run the lines that it prints";
    // The variable may also name the socket of one manager, which is a folder deeper.
    let control = PathBuf::from(env::var_os("SKEP_SOCKET").unwrap_or_default());
    let mut candidates = control.ancestors().skip(1).map(|folder| folder.join(SOCKET_NAME));
    let Some(path) = candidates.find(|path| path.exists()) else {
        bail!("SKEP_SOCKET names no simulated swarm; {ADVICE}");
    };
    let has_ended = || format!("the simulated swarm has ended; {ADVICE}");
    let mut stream = UnixStream::connect(path).await.with_context(has_ended)?;
    stream.write_all(&serde_json::to_vec(action)?).await?;
    stream.shutdown().await?;
    let mut reply = Vec::new();
    stream.read_to_end(&mut reply).await?;
    match serde_json::from_slice(&reply).with_context(has_ended)? {
        Reply::Done(text) => outln!("{text}"),
        Reply::Failed(text) => bail!(text),
    }
    Ok(())
}
