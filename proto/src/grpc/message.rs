//! Requests and responses behind one type, and their codec.

use bytes::{Buf as _, BufMut as _, Bytes};
use prost::{DecodeError, Message};
use tonic::{
    Status,
    codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
};

use crate::codec::{buffers, encode, run};

/// The request or response of an rpc.
pub trait Wire: Sized + Send + Sync + 'static {
    /// Decodes a whole message.
    fn from_bytes(bytes: Bytes) -> Result<Self, DecodeError>;

    /// Hides the message's type. It is encoded when it is sent.
    fn into_outgoing(self) -> Outgoing;
}

/// Implements [`Wire`]. A generic implementation would be compiled in each crate that uses it.
macro_rules! impl_wire {
    ($message:ty) => {
        impl crate::grpc::Wire for $message {
            #[inline(never)]
            fn from_bytes(bytes: ::bytes::Bytes) -> Result<Self, ::prost::DecodeError> {
                ::prost::Message::decode(bytes)
            }

            #[inline(never)]
            fn into_outgoing(self) -> crate::grpc::Outgoing {
                crate::grpc::Outgoing::new(self)
            }
        }
    };
}
pub(crate) use impl_wire;

/// A message of any type that is about to be sent.
pub struct Outgoing(Box<dyn Encode>);

impl Outgoing {
    pub(crate) fn new(message: impl Message + 'static) -> Outgoing {
        Outgoing(Box::new(message))
    }
}

trait Encode: Send + Sync {
    fn encode_into(&mut self, buffer: &mut EncodeBuf<'_>);
}

impl<M: Message> Encode for M {
    fn encode_into(&mut self, buffer: &mut EncodeBuf<'_>) {
        encode(self, buffer);
    }
}

/// A message that passes unchanged.
pub(crate) struct Encoded(pub Bytes);

impl Encode for Encoded {
    fn encode_into(&mut self, buffer: &mut EncodeBuf<'_>) {
        buffer.put_slice(&self.0);
    }
}

impl From<Encoded> for Outgoing {
    fn from(message: Encoded) -> Outgoing {
        Outgoing(Box::new(message))
    }
}

/// Decodes a message, a long one without blocking other tasks.
pub(super) fn decode<M: Wire>(mut bytes: Bytes) -> Result<M, Status> {
    let mut decoded = None;
    run(bytes.len(), &mut || decoded = Some(M::from_bytes(std::mem::take(&mut bytes))));
    match decoded {
        Some(Ok(message)) => Ok(message),
        Some(Err(error)) => Err(Status::internal(error.to_string())),
        None => Err(Status::internal("the message was not decoded")),
    }
}

/// Sends [`Outgoing`] messages, and receives messages of type `M`.
pub(super) struct WireCodec<M> {
    decode: fn(Bytes) -> Result<M, Status>,
}

impl WireCodec<Bytes> {
    /// Leaves the decoding to the caller, so that all methods can share one codec.
    pub(super) fn raw() -> Self {
        WireCodec { decode: Ok }
    }
}

impl<M: Wire> WireCodec<M> {
    /// Creates the codec for a stream of messages, whose type the receiver sees.
    pub(super) fn typed() -> Self {
        WireCodec { decode }
    }
}

impl<M: Send + 'static> Codec for WireCodec<M> {
    type Encode = Outgoing;
    type Decode = M;
    type Encoder = OutgoingEncoder;
    type Decoder = Self;

    fn encoder(&mut self) -> OutgoingEncoder {
        OutgoingEncoder
    }

    fn decoder(&mut self) -> Self {
        WireCodec { decode: self.decode }
    }
}

impl<M> Decoder for WireCodec<M> {
    type Item = M;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<M>, Status> {
        (self.decode)(buffer.copy_to_bytes(buffer.remaining())).map(Some)
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffers()
    }
}

pub(super) struct OutgoingEncoder;

impl Encoder for OutgoingEncoder {
    type Item = Outgoing;
    type Error = Status;

    fn encode(&mut self, mut message: Outgoing, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.0.encode_into(buffer);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffers()
    }
}
