//! The two directions of a call to a container. Clients and nodes use the same ones, and the
//! manager between them passes frames on.

use bytes::{Bytes, BytesMut};
use futures::{Stream, stream};
use skep_proto::{
    containers::Method,
    skep::{ContainerCall, ContainerFrame, ContainerHead, container_frame::Kind},
};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    sync::mpsc,
};
use tonic::{Code, Status, Streaming};

use crate::backend::Backend;

/// The most data in a frame.
pub const CHUNK_BYTES: usize = 64 << 10;
/// The keys that detach from an exec. An exec always has some, and the default ones would hold back
/// Ctrl-P, which shells need.
pub const DETACH_KEYS: &str = "ctrl-@,ctrl-_,ctrl-@,ctrl-_";
/// With this query, the operation `State` returns `ImageEntrypoint` and `ImageCmd` instead.
pub const IMAGE_COMMAND_QUERY: &str = "image-command";
/// With this query, the operation `State` returns `Listeners`: the addresses on which the container
/// accepts TCP.
pub const LISTENERS_QUERY: &str = "listeners";
/// The most frames that are queued for the connection.
const QUEUED_FRAMES: usize = 4;
/// The largest response that is read whole.
const BODY_BYTES_MAX: usize = 16 << 20;

/// Starts a call. It ends when both halves are dropped. Dropping only the sender does not signal
/// the end of the input.
pub async fn open(
    backend: &Backend,
    call: ContainerCall,
) -> Result<(FrameSender, FrameReceiver), Status> {
    let (method, mut client) = (call.operation().method(), backend.containers());
    let (sender, frames) = FrameSender::new(Kind::Call(call));
    let response = match method {
        Method::Exec => client.exec(frames).await,
        Method::Copy => client.copy(frames).await,
        Method::Forward => client.forward(frames).await,
        Method::GetStream => client.get_stream(frames).await,
    };
    Ok((sender, response?.into_inner().into()))
}

/// Makes a call without input, and returns the response body. An error of the engine becomes a
/// status.
pub async fn ask(backend: &Backend, call: ContainerCall) -> Result<Vec<u8>, Status> {
    let (_sender, mut receiver) = open(backend, call).await?;
    receiver.success().await?;
    receiver.body().await
}

/// The sending half. When the other side no longer reads, frames are dropped: the receiving half
/// tells why.
#[derive(Clone)]
pub struct FrameSender(mpsc::Sender<ContainerFrame>);

impl FrameSender {
    /// Returns a sender, and a stream that yields `first` and then every frame that is sent.
    pub fn new(first: Kind) -> (FrameSender, impl Stream<Item = ContainerFrame> + Send + 'static) {
        let (sender, mut receiver) = mpsc::channel(QUEUED_FRAMES);
        let mut first = Some(first.into());
        let frames = stream::poll_fn(move |cx| match first.take() {
            Some(first) => Some(first).into(),
            None => receiver.poll_recv(cx),
        });
        (FrameSender(sender), frames)
    }

    /// Sends a frame. Returns whether the other side still reads.
    pub async fn send(&self, kind: Kind) -> bool {
        self.0.send(kind.into()).await.is_ok()
    }

    /// Sends a frame from a thread outside of the runtime.
    pub fn blocking_send(&self, kind: Kind) -> bool {
        self.0.blocking_send(kind.into()).is_ok()
    }

    /// Sends data of any length.
    pub async fn send_data(&self, mut data: Bytes) -> bool {
        while !data.is_empty() {
            if !self.send(Kind::Data(data.split_to(data.len().min(CHUNK_BYTES)))).await {
                return false;
            }
        }
        true
    }

    /// Sends everything that `source` yields, and then an end frame.
    pub async fn copy_from(&self, mut source: impl AsyncRead + Unpin) -> std::io::Result<()> {
        let mut buffer = BytesMut::new();
        loop {
            if buffer.capacity() < CHUNK_BYTES / 2 {
                buffer.reserve(CHUNK_BYTES);
            }
            if source.read_buf(&mut buffer).await? == 0 {
                self.send(Kind::End(true)).await;
                return Ok(());
            }
            if !self.send_data(buffer.split().freeze()).await {
                return Ok(());
            }
        }
    }
}

/// The receiving half.
pub struct FrameReceiver(Streaming<ContainerFrame>);

impl From<Streaming<ContainerFrame>> for FrameReceiver {
    fn from(frames: Streaming<ContainerFrame>) -> FrameReceiver {
        FrameReceiver(frames)
    }
}

impl FrameReceiver {
    /// Reads the response header.
    pub async fn head(&mut self) -> Result<ContainerHead, Status> {
        match self.next().await? {
            Kind::Head(head) => Ok(head),
            _ => Err(Status::internal("the node's response has no head")),
        }
    }

    /// Reads the response header. Turns an HTTP status of 400 or above into an error with the
    /// engine's message.
    pub async fn success(&mut self) -> Result<ContainerHead, Status> {
        #[derive(Default, serde::Deserialize)]
        struct EngineError {
            message: String,
        }
        let head = self.head().await?;
        let code = match head.status {
            ..400 => return Ok(head),
            404 => Code::NotFound,
            _ => Code::InvalidArgument,
        };
        let error =
            skep_docker_json::json::read::<EngineError>(&self.body().await?).unwrap_or_default();
        Err(Status::new(
            code,
            if error.message.is_empty() {
                format!("the engine answered with status {}", head.status)
            } else {
                error.message
            },
        ))
    }

    /// Reads the next piece of data; `None` at the end.
    pub async fn data(&mut self) -> Result<Option<Bytes>, Status> {
        match self.next().await? {
            Kind::Data(data) => Ok(Some(data)),
            Kind::End(_) => Ok(None),
            _ => Err(Status::internal("unexpected frame in the data of a container")),
        }
    }

    /// Reads all remaining data.
    pub async fn body(&mut self) -> Result<Vec<u8>, Status> {
        let mut body = Vec::new();
        while let Some(data) = self.data().await? {
            if body.len() + data.len() > BODY_BYTES_MAX {
                return Err(Status::resource_exhausted(format!(
                    "the node's response is larger than {BODY_BYTES_MAX} bytes"
                )));
            }
            body.extend_from_slice(&data);
        }
        Ok(body)
    }

    /// Turns the remaining data into a stream, which fails if the end frame is missing.
    pub fn into_stream(self) -> impl Stream<Item = Result<Bytes, Status>> + Send + 'static {
        stream::try_unfold(self, |mut receiver| async {
            Ok(receiver.data().await?.map(|data| (data, receiver)))
        })
    }

    /// Writes the remaining data, and at its end closes the writing side of `target`.
    pub async fn copy_to(&mut self, mut target: impl AsyncWrite + Unpin) -> Result<(), Status> {
        while let Some(data) = self.data().await? {
            target.write_all(&data).await?;
            target.flush().await?;
        }
        Ok(target.shutdown().await?)
    }

    async fn next(&mut self) -> Result<Kind, Status> {
        let kind = self.0.message().await?.and_then(|frame| frame.kind);
        kind.ok_or_else(|| Status::unavailable("the connection to the container ended early"))
    }
}
