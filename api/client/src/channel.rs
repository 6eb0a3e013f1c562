//! A connection to a daemon whose calls can carry a user's token.

use std::{
    net::IpAddr,
    task::{Context, Poll},
};

use http::{HeaderName, HeaderValue, Request, header::AUTHORIZATION};
use skep_ca::users::UserToken;
use tonic::{body::Body, transport};
use tower::Service;

/// The address of the browser for which the dashboard calls. Only root on the control socket can
/// claim one.
pub const BROWSER_ADDR: HeaderName = HeaderName::from_static("skep-browser-addr");

/// Says that the caller accepts an answer that was just computed for somebody else.
pub const ACCEPTS_RECENT: &str = "skep-accepts-recent";

/// Returns a request with [`ACCEPTS_RECENT`], for a list that is repeated.
pub fn accepting_recent<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert(ACCEPTS_RECENT, 1.into());
    request
}

/// The user on whose behalf calls are made.
#[derive(Clone, Debug, Default)]
pub struct OnBehalfOf {
    /// The user's token. Without one, calls have the rights of the connection.
    pub token: Option<UserToken>,
    /// The browser's address, for the audit log.
    pub browser: Option<IpAddr>,
}

/// A connection to a daemon. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Channel {
    transport: transport::Channel,
    authorization: Option<HeaderValue>,
    browser: Option<HeaderValue>,
}

impl Channel {
    /// Returns a channel on the same connection whose calls are made on behalf of `user`.
    #[must_use]
    pub fn on_behalf_of(&self, user: &OnBehalfOf) -> Channel {
        // An invalid value is replaced, not dropped: without the header, the call would have the
        // rights of the connection.
        let value = |text: String| {
            HeaderValue::try_from(text).unwrap_or(HeaderValue::from_static("invalid"))
        };
        let mut authorization =
            user.token.as_ref().map(|token| value(format!("Bearer {}", token.expose())));
        authorization.iter_mut().for_each(|value| value.set_sensitive(true));
        Channel {
            transport: self.transport.clone(),
            authorization: authorization.or_else(|| self.authorization.clone()),
            browser: user.browser.map(|addr| value(addr.to_string())),
        }
    }
}

impl From<transport::Channel> for Channel {
    fn from(transport: transport::Channel) -> Channel {
        Channel { transport, authorization: None, browser: None }
    }
}

impl Service<Request<Body>> for Channel {
    type Response = http::Response<Body>;
    type Error = transport::Error;
    type Future = <transport::Channel as Service<Request<Body>>>::Future;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), transport::Error>> {
        self.transport.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        request
            .headers_mut()
            .extend(self.authorization.clone().map(|value| (AUTHORIZATION, value)));
        request.headers_mut().extend(self.browser.clone().map(|value| (BROWSER_ADDR, value)));
        self.transport.call(request)
    }
}
