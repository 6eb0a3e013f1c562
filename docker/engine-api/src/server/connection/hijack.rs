//! Connections that carry raw bytes after the response head, as for `docker exec` and
//! `docker attach`.

use std::{future::pending, io, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{header::CONTENT_LENGTH, response::Parts};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use skep_client::containers::{CHUNK_BYTES, FrameReceiver, FrameSender};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, copy, sink, split},
    time::{sleep, timeout},
};
use tracing::debug;

use super::stream::ClientStream;
use crate::server::{attachments::OpenOutput, execs::OpenExec};

/// docker-py loses output that arrives together with the response head.
const OUTPUT_DELAY: Duration = Duration::from_millis(10);
/// How long a client may send input that the command no longer reads.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(60);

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
}

impl Hijacked {
    /// Sends the response head, then copies in both directions. `input` is what was read beyond the
    /// request.
    pub(super) async fn tunnel(self, head: Parts, input: Bytes, mut client: ClientStream) {
        client.unread(&input);
        let exec = head.extensions.get::<OpenExec>();
        let attached = head.extensions.get::<OpenOutput>();
        let head = encode(&head);
        let copied = async {
            client.write_all(&head).await?;
            client.flush().await?;
            sleep(OUTPUT_DELAY).await;
            match self {
                Hijacked::Engine(upgrade) => copy_bytes(upgrade, client, exec, attached).await,
                Hijacked::Container(call) => {
                    let call = call.lock().take();
                    copy_frames(call.ok_or(io::ErrorKind::NotConnected)?, client, exec).await
                }
            }
        };
        if let Err(error) = copied.await {
            debug!(%error, "a hijacked connection broke");
            exec.into_iter().for_each(OpenExec::end);
        }
    }
}

/// Ends when both directions have. An engine that stops reading may still write, and the reverse.
async fn copy_bytes(
    engine: OnUpgrade,
    client: ClientStream,
    exec: Option<&OpenExec>,
    attached: Option<&OpenOutput>,
) -> io::Result<()> {
    let (mut reader, mut writer) = split(TokioIo::new(engine.await.map_err(io::Error::other)?));
    let input = async {
        let _ = copy(&mut client.clone(), &mut writer).await;
        let _ = writer.shutdown().await;
        discard_input(client.clone()).await;
        Ok(())
    };
    let output = async {
        let (mut client, mut buffer) = (client.clone(), vec![0; CHUNK_BYTES]);
        // The engine resets the connection if the command has left input unread.
        while let Ok(length @ 1..) = reader.read(&mut buffer).await {
            client.write_all(&buffer[..length]).await?;
            client.flush().await?;
        }
        exec.into_iter().for_each(OpenExec::end);
        attached.into_iter().for_each(OpenOutput::end);
        client.shutdown().await
    };
    tokio::try_join!(input, output).map(drop)
}

/// Ends with the output, or when the client is gone.
async fn copy_frames(
    ContainerStreams { sender, mut receiver }: ContainerStreams,
    client: ClientStream,
    exec: Option<&OpenExec>,
) -> io::Result<()> {
    let input = async {
        sender.copy_from(client.clone()).await?;
        pending::<io::Result<()>>().await
    };

    let output = async {
        let mut client = client.clone();
        let ended = loop {
            match receiver.data().await {
                Ok(Some(data)) => client.write_all(&data).await?,
                ended => break ended,
            }
            client.flush().await?;
        };
        match (exec, ended) {
            (Some(exec), Ok(_)) => exec.end(),
            (Some(exec), Err(status)) => exec.fail(status.message()),
            (None, _) => {}
        }
        client.shutdown().await
    };

    // The output decides when the session ends. The end of the input alone does not end it.
    tokio::select! {
        copied = output => copied?,
        failed = input => failed?,
        () = client.closed() => return Err(io::ErrorKind::BrokenPipe.into()),
    }

    drop((sender, receiver));
    discard_input(client).await;
    Ok(())
}

/// Closing a socket with unread input resets the connection, which the client reports as an error.
async fn discard_input(mut client: ClientStream) {
    let _ = timeout(DISCARD_TIMEOUT, copy(&mut client, &mut sink())).await;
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
