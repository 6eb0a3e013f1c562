//! Writes the clients and servers. They have the interface of tonic's, and call `crate::grpc`.

use std::collections::HashSet;

use prost_build::{Comments, Method, Service, ServiceGenerator};

/// The generator for the services of all packages.
#[derive(Default)]
pub struct Generator {
    /// The full names of the messages that already implement `Wire`.
    wire_messages: HashSet<String>,
}

impl ServiceGenerator for Generator {
    fn generate(&mut self, service: Service, out: &mut String) {
        for method in &service.methods {
            let input = (&method.input_proto_type, &method.input_type);
            let output = (&method.output_proto_type, &method.output_type);
            for (full_name, path) in [input, output] {
                if self.wire_messages.insert(full_name.clone()) {
                    *out += &format!("crate::grpc::impl_wire!({path});\n");
                }
            }
        }
        *out += &client(&service);
        *out += &server(&service);
    }
}

fn client(service: &Service) -> String {
    let (name, module, doc) = (&service.name, snake_case(&service.name), doc(&service.comments));
    let methods: String = service.methods.iter().map(|one| client_method(service, one)).collect();
    format!(
        "/// The client of `{name}`.
        pub mod {module}_client {{
            use tonic::codegen::*;
            {doc}
            #[derive(Clone, Debug)]
            pub struct {name}Client<T> {{ caller: crate::grpc::client::Caller<T> }}
            crate::grpc::client::impl_client!({name}Client);
            impl<T> {name}Client<T>
            where
                T: tonic::client::GrpcService<tonic::body::Body>,
                T::Error: Into<StdError>,
                T::ResponseBody: Body<Data = Bytes> + Send + 'static,
                <T::ResponseBody as Body>::Error: Into<StdError> + Send,
            {{ {methods} }}
        }}"
    )
}

fn client_method(service: &Service, method: &Method) -> String {
    let Method { name, input_type, output_type, .. } = method;
    let (doc, kind, path) = (doc(&method.comments), kind(method), path(service, method));
    let (parameter, request) = if method.client_streaming {
        (
            format!("IntoStreamingRequest<Message = super::{input_type}>"),
            "request.into_streaming_request().map(crate::grpc::client::Requests::new)",
        )
    } else {
        (format!("IntoRequest<super::{input_type}>"), "request.into_request()")
    };
    let response = maybe_stream(output_type, method.server_streaming);
    format!(
        "{doc}
        pub async fn {name}(&mut self, request: impl tonic::{parameter})
            -> Result<tonic::Response<{response}>, tonic::Status>
        {{
            self.caller.{kind}({path:?}, {request}).await
        }}"
    )
}

fn server(service: &Service) -> String {
    let (name, module, doc) = (&service.name, snake_case(&service.name), doc(&service.comments));
    let full_name = full_name(service);
    let methods: String = service.methods.iter().map(server_method).collect();
    let route = |method: &Method| {
        let (path, kind, name) = (path(service, method), kind(method), &method.name);
        format!("{path:?} => self.0.{kind}(request, |service, call| T::{name}(service, call)),")
    };
    let routes: String = service.methods.iter().map(route).collect();
    format!(
        "/// The server of `{name}`.
        pub mod {module}_server {{
            use tonic::codegen::*;
            /// The full name of the service.
            pub const SERVICE_NAME: &str = {full_name:?};
            /// The methods that a [`{name}Server`] calls.
            #[async_trait]
            pub trait {name}: Send + Sync + 'static {{ {methods} }}
            {doc}
            #[derive(Debug)]
            pub struct {name}Server<T>(crate::grpc::server::Responder<T>);
            crate::grpc::server::impl_server!({name}Server);
            impl<T, B> Service<http::Request<B>> for {name}Server<T>
            where
                T: {name},
                B: Body + Send + 'static,
                B::Error: Into<StdError> + Send + 'static,
            {{
                type Response = http::Response<tonic::body::Body>;
                type Error = std::convert::Infallible;
                type Future = crate::grpc::server::Answer;
                fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {{
                    Poll::Ready(Ok(()))
                }}
                fn call(&mut self, request: http::Request<B>) -> Self::Future {{
                    let request = request.map(crate::grpc::server::any_body);
                    match request.uri().path() {{
                        {routes}
                        _ => crate::grpc::server::unimplemented(),
                    }}
                }}
            }}
        }}"
    )
}

fn server_method(method: &Method) -> String {
    let Method { name, proto_name, input_type, output_type, .. } = method;
    let (doc, request) = (doc(&method.comments), maybe_stream(input_type, method.client_streaming));
    let (stream_type, response) = if method.server_streaming {
        let stream_type = format!(
            "/// The responses of `{name}`.
            type {proto_name}Stream:
                tokio_stream::Stream<Item = Result<super::{output_type}, tonic::Status>>
                + Send + 'static;"
        );
        (stream_type, format!("Self::{proto_name}Stream"))
    } else {
        (String::new(), format!("super::{output_type}"))
    };
    format!(
        "{stream_type}
        {doc}
        async fn {name}(&self, request: tonic::Request<{request}>)
            -> Result<tonic::Response<{response}>, tonic::Status>;"
    )
}

/// The function of `Caller` and `Responder` for this method.
fn kind(method: &Method) -> &'static str {
    match (method.client_streaming, method.server_streaming) {
        (false, false) => "unary",
        (false, true) => "server_streaming",
        (true, false) => "client_streaming",
        (true, true) => "streaming",
    }
}

fn maybe_stream(message: &str, is_stream: bool) -> String {
    if is_stream {
        format!("tonic::Streaming<super::{message}>")
    } else {
        format!("super::{message}")
    }
}

fn full_name(service: &Service) -> String {
    format!("{}.{}", service.package, service.proto_name)
}

fn path(service: &Service, method: &Method) -> String {
    format!("/{}/{}", full_name(service), method.proto_name)
}

fn doc(comments: &Comments) -> String {
    let mut text = String::new();
    comments.append_with_indent(0, &mut text);
    text
}

fn snake_case(name: &str) -> String {
    let mut text = String::new();
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && !text.is_empty() {
            text.push('_');
        }
        text.push(letter.to_ascii_lowercase());
    }
    text
}
