//! The calls of a generated client.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use tonic::{
    GrpcMethod, Request, Response, Status, Streaming,
    body::Body,
    client::{Grpc, GrpcService},
    codegen::{
        StdError,
        http::uri::PathAndQuery,
        tokio_stream::{Stream, StreamExt as _},
    },
    metadata::MetadataValue,
    transport::Channel,
};

use super::message::{Encoded, Outgoing, Wire, WireCodec, decode};
use crate::version;

/// Makes calls over the connection `T`. Each takes the path of its method: `/SERVICE/METHOD`.
#[derive(Clone, Debug)]
pub struct Caller<T>(pub Grpc<T>);

impl<T> Caller<T>
where
    T: GrpcService<Body>,
    T::Error: Into<StdError>,
    T::ResponseBody: http_body::Body<Data = Bytes> + Send + 'static,
    <T::ResponseBody as http_body::Body>::Error: Into<StdError> + Send,
{
    pub async fn unary<R: Wire>(
        &mut self,
        path: &'static str,
        request: Request<impl Wire>,
    ) -> Result<Response<R>, Status> {
        decoded(self.unary_bytes(path, request.map(Wire::into_outgoing)).await?)
    }

    pub async fn client_streaming<R: Wire>(
        &mut self,
        path: &'static str,
        request: Request<Requests>,
    ) -> Result<Response<R>, Status> {
        let request = self.prepare(path, request).await?;
        let path = PathAndQuery::from_static(path);
        decoded(self.0.client_streaming(request, path, WireCodec::raw()).await?)
    }

    pub async fn server_streaming<R: Wire>(
        &mut self,
        path: &'static str,
        request: Request<impl Wire>,
    ) -> Result<Response<Streaming<R>>, Status> {
        let request = self.prepare(path, request.map(Wire::into_outgoing)).await?;
        self.0.server_streaming(request, PathAndQuery::from_static(path), WireCodec::typed()).await
    }

    pub async fn streaming<R: Wire>(
        &mut self,
        path: &'static str,
        request: Request<Requests>,
    ) -> Result<Response<Streaming<R>>, Status> {
        let request = self.prepare(path, request).await?;
        self.0.streaming(request, PathAndQuery::from_static(path), WireCodec::typed()).await
    }

    async fn unary_bytes(
        &mut self,
        path: &'static str,
        request: Request<Outgoing>,
    ) -> Result<Response<Bytes>, Status> {
        let request = self.prepare(path, request).await?;
        self.0.unary(request, PathAndQuery::from_static(path), WireCodec::raw()).await
    }

    /// Waits until the connection takes a call, names the method for interceptors, and adds this
    /// program's version.
    async fn prepare<M>(
        &mut self,
        path: &'static str,
        mut request: Request<M>,
    ) -> Result<Request<M>, Status> {
        if let Err(error) = self.0.ready().await {
            return Err(Status::unknown(format!("Service was not ready: {}", error.into())));
        }
        let (service, method) = path.trim_start_matches('/').split_once('/').unwrap_or_default();
        request.extensions_mut().insert(GrpcMethod::new(service, method));
        let current = MetadataValue::from_static(version::CURRENT);
        request.metadata_mut().insert(version::HEADER, current);
        Ok(request)
    }
}

/// Makes a unary call whose messages the caller encodes and decodes.
pub async fn call_encoded(
    client: Grpc<Channel>,
    path: &'static str,
    request: Bytes,
) -> Result<Bytes, Status> {
    let request = Request::new(Encoded(request).into());
    Ok(Caller(client).unary_bytes(path, request).await?.into_inner())
}

fn decoded<R: Wire>(response: Response<Bytes>) -> Result<Response<R>, Status> {
    let (metadata, bytes, extensions) = response.into_parts();
    Ok(Response::from_parts(metadata, decode(bytes)?, extensions))
}

/// A stream of requests of any type.
pub struct Requests(Pin<Box<dyn Stream<Item = Outgoing> + Send>>);

impl Requests {
    pub fn new(messages: impl Stream<Item: Wire> + Send + 'static) -> Requests {
        Requests(Box::pin(messages.map(Wire::into_outgoing)))
    }
}

impl Stream for Requests {
    type Item = Outgoing;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Outgoing>> {
        self.0.as_mut().poll_next(context)
    }
}

/// Defines the client's constructors and options, which are those of tonic's clients.
macro_rules! impl_client {
    ($name:ident) => {
        impl $name<tonic::transport::Channel> {
            /// Connects to an endpoint.
            pub async fn connect<D>(endpoint: D) -> Result<Self, tonic::transport::Error>
            where
                D: TryInto<tonic::transport::Endpoint>,
                D::Error: Into<StdError>,
            {
                Ok(Self::new(tonic::transport::Endpoint::new(endpoint)?.connect().await?))
            }
        }

        impl<T> $name<T>
        where
            T: tonic::client::GrpcService<tonic::body::Body>,
            T::Error: Into<StdError>,
            T::ResponseBody: Body<Data = Bytes> + Send + 'static,
            <T::ResponseBody as Body>::Error: Into<StdError> + Send,
        {
            pub fn new(connection: T) -> Self {
                Self::of(tonic::client::Grpc::new(connection))
            }

            pub fn with_origin(connection: T, origin: http::Uri) -> Self {
                Self::of(tonic::client::Grpc::with_origin(connection, origin))
            }

            pub fn with_interceptor<F>(
                connection: T,
                interceptor: F,
            ) -> $name<InterceptedService<T, F>>
            where
                F: tonic::service::Interceptor,
                T::ResponseBody: Default,
                T: Service<
                        http::Request<tonic::body::Body>,
                        Response = http::Response<
                            <T as tonic::client::GrpcService<tonic::body::Body>>::ResponseBody,
                        >,
                    >,
                <T as Service<http::Request<tonic::body::Body>>>::Error:
                    Into<StdError> + Send + Sync,
            {
                $name::new(InterceptedService::new(connection, interceptor))
            }

            /// Compresses requests. The server must support the encoding.
            #[must_use]
            pub fn send_compressed(self, encoding: CompressionEncoding) -> Self {
                Self::of(self.caller.0.send_compressed(encoding))
            }

            /// Accepts compressed responses.
            #[must_use]
            pub fn accept_compressed(self, encoding: CompressionEncoding) -> Self {
                Self::of(self.caller.0.accept_compressed(encoding))
            }

            /// Limits the bytes of a response; 4 MiB by default.
            #[must_use]
            pub fn max_decoding_message_size(self, limit: usize) -> Self {
                Self::of(self.caller.0.max_decoding_message_size(limit))
            }

            /// Limits the bytes of a request; by default there is no limit.
            #[must_use]
            pub fn max_encoding_message_size(self, limit: usize) -> Self {
                Self::of(self.caller.0.max_encoding_message_size(limit))
            }

            fn of(grpc: tonic::client::Grpc<T>) -> Self {
                Self { caller: crate::grpc::client::Caller(grpc) }
            }
        }
    };
}
pub(crate) use impl_client;
