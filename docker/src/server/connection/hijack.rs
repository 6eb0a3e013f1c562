//! Connections that carry raw bytes after the response head, as for `docker exec` and
//! `docker attach`.

use std::{future::pending, io, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{header::CONTENT_LENGTH, response::Parts};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use skep_client::containers::{FrameReceiver, FrameSender};
use tokio::{
    io::{AsyncWriteExt as _, copy_bidirectional},
    time::sleep,
};
use tonic::Status;
use tracing::debug;

use super::stream::ClientStream;

/// docker-py loses output that arrives together with the response head.
const OUTPUT_DELAY: Duration = Duration::from_millis(10);

/// A response extension: the other side of a hijacked connection.
#[derive(Clone)]
pub enum Hijacked {
    /// The paired engine.
    Engine(OnUpgrade),
    /// The container of a task, through its node.
    Container(Arc<Mutex<Option<ContainerStreams>>>),
}

/// A call to the container of a task.
pub struct ContainerStreams {
    pub sender: FrameSender,
    pub receiver: FrameReceiver,
    /// Called if the output breaks off, before the client sees its end.
    pub on_broken: Box<dyn FnOnce(&Status) + Send>,
}

impl Hijacked {
    /// Sends the response head, then copies in both directions. `input` is what was read beyond the
    /// request.
    pub(super) async fn tunnel(self, head: Parts, input: Bytes, mut client: ClientStream) {
        client.unread(&input);
        let head = encode(&head);
        let copied = async {
            client.write_all(&head).await?;
            client.flush().await?;
            sleep(OUTPUT_DELAY).await;
            match self {
                Hijacked::Engine(upgrade) => {
                    let mut engine = TokioIo::new(upgrade.await.map_err(io::Error::other)?);
                    copy_bidirectional(&mut client, &mut engine).await.map(drop)
                }
                Hijacked::Container(call) => {
                    let call = call.lock().take();
                    copy_frames(call.ok_or(io::ErrorKind::NotConnected)?, client).await
                }
            }
        };
        if let Err(error) = copied.await {
            debug!(%error, "a hijacked connection broke");
        }
    }
}

/// Ends with the output, or when the client is gone.
async fn copy_frames(
    ContainerStreams { sender, mut receiver, on_broken }: ContainerStreams,
    client: ClientStream,
) -> io::Result<()> {
    let input = async {
        sender.copy_from(client.clone()).await?;
        pending().await
    };
    let output = async {
        let mut client = client.clone();
        loop {
            match receiver.data().await {
                Ok(Some(data)) => client.write_all(&data).await?,
                Ok(None) => return client.shutdown().await,
                Err(status) => {
                    on_broken(&status);
                    return Err(io::Error::other(status));
                }
            }
            client.flush().await?;
        }
    };
    tokio::select! {
        copied = output => copied,
        failed = input => failed,
        () = client.closed() => Ok(()),
    }
}

fn encode(head: &Parts) -> Vec<u8> {
    let mut bytes = if head.status.is_informational() {
        // Some clients match on Docker's reason phrase.
        b"HTTP/1.1 101 UPGRADED\r\n".to_vec()
    } else {
        format!("HTTP/1.1 {}\r\n", head.status).into_bytes()
    };
    // The router adds the length of the empty body, which would hide the stream from clients.
    for (name, value) in head.headers.iter().filter(|(name, _)| *name != CONTENT_LENGTH) {
        bytes.extend([name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"].concat());
    }
    bytes.extend(b"\r\n");
    bytes
}
