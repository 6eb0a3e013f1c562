//! Makes the head of a request of its fields (RFC 9113, sections 8.2 and 8.3). Pure.

use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Request, Uri, Version,
    uri::{self, Authority, PathAndQuery, Scheme},
};

/// The fields so far.
#[derive(Default)]
pub struct Head {
    method: Option<Method>,
    uri: uri::Parts,
    headers: HeaderMap,
    is_malformed: bool,
}

impl Head {
    /// Adds the next field.
    pub fn add(&mut self, name: &[u8], value: &[u8]) {
        self.is_malformed |= self.try_add(name, value).is_none();
    }

    fn try_add(&mut self, name: &[u8], value: &[u8]) -> Option<()> {
        match name {
            [b':', ..] if !self.headers.is_empty() => None,
            b":method" => once(&mut self.method, Method::from_bytes(value).ok()?),
            b":scheme" => once(&mut self.uri.scheme, Scheme::try_from(value).ok()?),
            b":authority" => once(&mut self.uri.authority, Authority::try_from(value).ok()?),
            b":path" if value.starts_with(b"/") => {
                once(&mut self.uri.path_and_query, PathAndQuery::try_from(value).ok()?)
            }
            b"connection" | b"keep-alive" | b"proxy-connection" | b"transfer-encoding"
            | b"upgrade" => None,
            b"te" if value != b"trailers" => None,
            _ => {
                let name = HeaderName::from_lowercase(name).ok()?;
                self.headers.try_append(name, HeaderValue::from_bytes(value).ok()?).ok().map(drop)
            }
        }
    }

    /// Builds the request from the received header fields. Returns `None` if it is malformed.
    pub fn finish(mut self) -> Option<Request<()>> {
        if self.is_malformed || self.uri.scheme.is_none() || self.uri.path_and_query.is_none() {
            return None;
        }
        if self.uri.authority.is_none() {
            self.uri.scheme = None;
        }
        let mut request = Request::new(());
        *request.method_mut() = self.method?;
        *request.uri_mut() = Uri::from_parts(self.uri).ok()?;
        *request.version_mut() = Version::HTTP_2;
        *request.headers_mut() = self.headers;
        Some(request)
    }
}

/// Sets a field that may appear only once.
fn once<T>(field: &mut Option<T>, value: T) -> Option<()> {
    field.replace(value).is_none().then_some(())
}
