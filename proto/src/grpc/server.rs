//! The calls of a generated server.

use std::{
    any::Any,
    convert::Infallible,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::{Buf as _, Bytes};
use http_body_util::BodyExt as _;
use tonic::{
    Request, Response, Status, Streaming,
    body::Body,
    codec::EnabledCompressionEncodings,
    codegen::{
        BoxFuture, Service, StdError, http,
        tokio_stream::{Stream, StreamExt as _},
    },
    metadata::GRPC_CONTENT_TYPE,
    server::Grpc,
};

use super::message::{Outgoing, Wire, WireCodec, decode};

/// The HTTP response to a call.
pub type Answer = BoxFuture<http::Response<Body>, Infallible>;

/// A method of the service `T`, as `async_trait` defines it.
type Method<T, I, O> =
    for<'a> fn(
        &'a T,
        Request<I>,
    ) -> Pin<Box<dyn Future<Output = Result<Response<O>, Status>> + Send + 'a>>;

/// A stream of responses of any type.
type Responses = Pin<Box<dyn Stream<Item = Result<Outgoing, Status>> + Send>>;

/// A server's compression and limits.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    pub accepted_encodings: EnabledCompressionEncodings,
    pub sent_encodings: EnabledCompressionEncodings,
    pub request_bytes_max: Option<usize>,
    pub response_bytes_max: Option<usize>,
}

impl Options {
    fn grpc<M: Send + 'static>(self, codec: WireCodec<M>) -> Grpc<WireCodec<M>> {
        Grpc::new(codec)
            .apply_compression_config(self.accepted_encodings, self.sent_encodings)
            .apply_max_message_size_config(self.request_bytes_max, self.response_bytes_max)
    }
}

/// Answers calls with the methods of the service `T`.
#[derive(Debug)]
pub struct Responder<T> {
    pub service: Arc<T>,
    pub options: Options,
}

impl<T: Send + Sync + 'static> Responder<T> {
    pub fn unary<I: Wire, O: Wire>(
        &self,
        request: http::Request<Body>,
        method: Method<T, I, O>,
    ) -> Answer {
        answer_unary(self.options, request, self.handler(decoded, method, O::into_outgoing))
    }

    pub fn server_streaming<I: Wire, O: Wire, S>(
        &self,
        request: http::Request<Body>,
        method: Method<T, I, S>,
    ) -> Answer
    where
        S: Stream<Item = Result<O, Status>> + Send + 'static,
    {
        answer_with_stream(self.options, request, self.handler(decoded, method, responses))
    }

    pub fn client_streaming<I: Wire, O: Wire>(
        &self,
        request: http::Request<Body>,
        method: Method<T, Streaming<I>, O>,
    ) -> Answer {
        let handler = self.handler(Ok, method, O::into_outgoing);
        let mut grpc = self.options.grpc(WireCodec::typed());
        Box::pin(async move { Ok(grpc.client_streaming(handler, request).await) })
    }

    pub fn streaming<I: Wire, O: Wire, S>(
        &self,
        request: http::Request<Body>,
        method: Method<T, Streaming<I>, S>,
    ) -> Answer
    where
        S: Stream<Item = Result<O, Status>> + Send + 'static,
    {
        let handler = self.handler(Ok, method, responses);
        let mut grpc = self.options.grpc(WireCodec::typed());
        Box::pin(async move { Ok(grpc.streaming(handler, request).await) })
    }

    /// Puts a method between the conversions from what tonic received, and to what it sends.
    fn handler<Received: Send + 'static, I: 'static, O: 'static, Sent: 'static>(
        &self,
        from_received: fn(Request<Received>) -> Result<Request<I>, Status>,
        method: Method<T, I, O>,
        to_sent: fn(O) -> Sent,
    ) -> Handler<Received, Sent> {
        let service = self.service.clone();
        Handler(Box::new(move |request| {
            let service = service.clone();
            Box::pin(async move {
                let call = method(&service, from_received(request)?);
                Ok(call.await?.map(to_sent))
            })
        }))
    }
}

fn answer_unary(
    options: Options,
    request: http::Request<Body>,
    handler: Handler<Bytes, Outgoing>,
) -> Answer {
    Box::pin(async move { Ok(options.grpc(WireCodec::raw()).unary(handler, request).await) })
}

fn answer_with_stream(
    options: Options,
    request: http::Request<Body>,
    handler: Handler<Bytes, Responses>,
) -> Answer {
    let mut grpc = options.grpc(WireCodec::raw());
    Box::pin(async move { Ok(grpc.server_streaming(handler, request).await) })
}

/// Builds the response to a method that the service does not have.
pub fn unimplemented() -> Answer {
    let mut response = http::Response::new(Body::default());
    let headers = response.headers_mut();
    headers.insert(Status::GRPC_STATUS, (tonic::Code::Unimplemented as i32).into());
    headers.insert(http::header::CONTENT_TYPE, GRPC_CONTENT_TYPE);
    Box::pin(std::future::ready(Ok(response)))
}

/// Converts any body to tonic's. One that already has that type is not boxed again.
pub fn any_body<B>(body: B) -> Body
where
    B: http_body::Body<Error: Into<StdError>> + Send + 'static,
{
    let mut body = Some(body);
    if let Some(same) = (&mut body as &mut dyn Any).downcast_mut::<Option<Body>>() {
        return same.take().unwrap_or_default();
    }
    body.map_or_else(Body::default, |body| {
        Body::new(
            body.map_frame(|frame| frame.map_data(|mut data| data.copy_to_bytes(data.remaining()))),
        )
    })
}

fn decoded<I: Wire>(request: Request<Bytes>) -> Result<Request<I>, Status> {
    let (metadata, extensions, bytes) = request.into_parts();
    Ok(Request::from_parts(metadata, extensions, decode(bytes)?))
}

fn responses<O: Wire>(stream: impl Stream<Item = Result<O, Status>> + Send + 'static) -> Responses {
    Box::pin(stream.map(|response| response.map(O::into_outgoing)))
}

type Reply<O> = BoxFuture<Response<O>, Status>;

/// A method without the type of its service.
struct Handler<I, O>(Box<dyn Fn(Request<I>) -> Reply<O> + Send>);

impl<I, O> Service<Request<I>> for Handler<I, O> {
    type Response = Response<O>;
    type Error = Status;
    type Future = Reply<O>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<I>) -> Reply<O> {
        (self.0)(request)
    }
}

/// Defines the server's constructors and options, which are those of tonic's servers.
macro_rules! impl_server {
    ($name:ident) => {
        impl<T> $name<T> {
            pub fn new(service: T) -> Self {
                Self::from_arc(Arc::new(service))
            }

            pub fn from_arc(service: Arc<T>) -> Self {
                Self(crate::grpc::server::Responder { service, options: Default::default() })
            }

            pub fn with_interceptor<F>(service: T, interceptor: F) -> InterceptedService<Self, F>
            where
                F: tonic::service::Interceptor,
            {
                InterceptedService::new(Self::new(service), interceptor)
            }

            /// Accepts compressed requests.
            #[must_use]
            pub fn accept_compressed(mut self, encoding: CompressionEncoding) -> Self {
                self.0.options.accepted_encodings.enable(encoding);
                self
            }

            /// Compresses responses for clients that support the encoding.
            #[must_use]
            pub fn send_compressed(mut self, encoding: CompressionEncoding) -> Self {
                self.0.options.sent_encodings.enable(encoding);
                self
            }

            /// Limits the bytes of a request; 4 MiB by default.
            #[must_use]
            pub fn max_decoding_message_size(mut self, limit: usize) -> Self {
                self.0.options.request_bytes_max = Some(limit);
                self
            }

            /// Limits the bytes of a response; by default there is no limit.
            #[must_use]
            pub fn max_encoding_message_size(mut self, limit: usize) -> Self {
                self.0.options.response_bytes_max = Some(limit);
                self
            }
        }

        impl<T> Clone for $name<T> {
            fn clone(&self) -> Self {
                let (service, options) = (self.0.service.clone(), self.0.options);
                Self(crate::grpc::server::Responder { service, options })
            }
        }

        impl<T> tonic::server::NamedService for $name<T> {
            const NAME: &'static str = SERVICE_NAME;
        }
    };
}
pub(crate) use impl_server;
