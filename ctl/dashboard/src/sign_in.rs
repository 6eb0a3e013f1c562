//! `/api/session`: signing in and out, and the cookie of a session.

use std::{net::IpAddr, sync::Arc, time::Instant};

use axum::{
    Extension, Json,
    extract::State,
    response::{IntoResponse as _, Response},
};
use http::{HeaderMap, HeaderValue, StatusCode, header, uri::Authority};
use serde::Deserialize;
use serde_json::json;
use skep_ca::users::{TOKEN_PREFIX, UserToken};
use skep_client::{
    channel::{Channel, OnBehalfOf},
    sign_in::Attempt,
};
use skep_proto::{
    roles::Permission,
    skep::{
        GetSignInOptionsRequest, Grant, RecordSignInRequest, Role, SignOutRequest,
        authentication_client::AuthenticationClient,
    },
};
use tokio::time::timeout;
use tonic::{Code, Status};
use zeroize::Zeroizing;

use crate::{
    access::SignInError,
    routes::{Context, Inner},
    user::{self, CALL_TIMEOUT, User},
};

/// Seconds until a browser forgets its session; the server forgets one that is idle long before.
const SESSION_SECONDS: u32 = 365 * 24 * 3600;

/// How long the user may take to sign in at the identity provider.
const ATTEMPT_SECONDS: u32 = 600;

/// The ends of the names of the two cookies.
const SESSION_COOKIE: &str = "";
const ATTEMPT_COOKIE: &str = "-attempt";

/// The sender of a request. It is an extension of every request that has passed the guard.
#[derive(Clone)]
pub struct Browser {
    host: Authority,
    addr: Option<IpAddr>,
    /// The secret of its session, if it has one.
    session: Option<Zeroizing<String>>,
    /// `None` also for a session of the link or the password.
    pub user: Option<Arc<User>>,
}

impl Browser {
    pub fn new(
        context: &Inner,
        host: Authority,
        addr: Option<IpAddr>,
        headers: &HeaderMap,
    ) -> Browser {
        let mut browser = Browser { host, addr, session: None, user: None };
        if let Some(secret) = browser.cookie(headers, SESSION_COOKIE)
            && let Some(user) = context.sessions.find(secret, Instant::now())
        {
            (browser.session, browser.user) = (Some(Zeroizing::new(secret.to_owned())), user);
        }
        browser
    }

    pub fn is_signed_in(&self) -> bool {
        self.session.is_some()
    }

    /// Returns the user on whose behalf this browser's calls are made.
    pub fn on_behalf_of(&self) -> OnBehalfOf {
        OnBehalfOf { token: self.user.as_ref().map(|user| user.token.clone()), browser: self.addr }
    }

    fn client(&self, context: &Inner, token: Option<UserToken>) -> AuthenticationClient<Channel> {
        AuthenticationClient::new(
            context.channel.on_behalf_of(&OnBehalfOf { token, browser: self.addr }),
        )
    }

    /// Browsers send cookies to all ports of a host, and each dashboard needs its own.
    fn cookie_name(&self, end: &str) -> String {
        format!("skep-{}{end}", self.host.port_u16().unwrap_or_default())
    }

    fn cookie<'h>(&self, headers: &'h HeaderMap, end: &str) -> Option<&'h str> {
        let name = self.cookie_name(end);
        let cookies =
            headers.get_all(header::COOKIE).iter().filter_map(|value| value.to_str().ok());
        let mut pairs =
            cookies.flat_map(|cookies| cookies.split(';')).filter_map(|pair| pair.split_once('='));
        pairs.find(|(key, _)| key.trim() == name).map(|(_, value)| value)
    }

    /// A cookie that is sent with requests of our own pages only, and that scripts cannot read.
    /// `value` is our own text.
    fn set_cookie(
        &self,
        context: &Inner,
        end: &str,
        value: &str,
        seconds: u32,
    ) -> [(header::HeaderName, HeaderValue); 1] {
        let secure = if context.hosts.scheme() == "https" { "; Secure" } else { "" };
        let text = format!(
            "{}={value}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}",
            self.cookie_name(end)
        );
        [(
            header::SET_COOKIE,
            HeaderValue::from_str(&text).unwrap_or_else(|_| HeaderValue::from_static("")),
        )]
    }

    fn redirect_uri(&self, context: &Inner) -> String {
        format!("{}/signin", context.hosts.origin(self.host.as_str()))
    }
}

/// A sign-in that has failed.
pub struct Failed(Status);

impl From<Status> for Failed {
    fn from(status: Status) -> Failed {
        Failed(status)
    }
}

impl axum::response::IntoResponse for Failed {
    fn into_response(self) -> Response {
        let status = match self.0.code() {
            Code::Unauthenticated => StatusCode::UNAUTHORIZED,
            Code::PermissionDenied => StatusCode::FORBIDDEN,
            Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        (status, Json(json!({ "error": self.0.message() }))).into_response()
    }
}

/// Returns the details that a page needs about its session, or to start one.
pub async fn describe(
    State(context): State<Context>,
    Extension(browser): Extension<Browser>,
) -> Response {
    let grants = match &browser.user {
        Some(user) => {
            user.refresh().await;
            user.grants()
        }
        // Without users, and without a daemon, the link and the password are root's.
        None if browser.is_signed_in() => user::grants(context.channel.clone())
            .await
            .unwrap_or_else(|_| vec![Grant::new(Role::Admin, "")]),
        None => Vec::new(),
    };
    let options = timeout(
        CALL_TIMEOUT,
        browser.client(&context, None).get_sign_in_options(GetSignInOptionsRequest {}),
    )
    .await;
    let options =
        options.ok().and_then(Result::ok).map(tonic::Response::into_inner).unwrap_or_default();
    let permissions = grants.iter().flat_map(|grant| {
        let granted = Permission::ALL.into_iter().filter(|permission| grant.has(*permission));
        granted.map(|permission| [permission.to_string(), grant.stack.clone()])
    });
    Json(json!({
        "signedIn": browser.is_signed_in() && !browser.user.as_ref().is_some_and(|user| user.is_revoked()),
        "user": browser.user.as_ref().map_or("", |user| user.name()),
        "permissions": permissions.collect::<Vec<_>>(),
        "password": context.sessions.has_password(),
        "links": context.sessions.has_links(),
        "hasUsers": !options.ca_digest.is_empty(),
        "providers": options.providers,
        "readOnly": context.read_only,
        "version": env!("CARGO_PKG_VERSION"),
    }))
    .into_response()
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Proof {
    /// The password, the secret of a link, or a user's token.
    Secret(String),
    /// The query with which a provider has sent the browser back.
    ProviderAnswer(String),
}

pub async fn sign_in(
    State(context): State<Context>,
    Extension(browser): Extension<Browser>,
    headers: HeaderMap,
    Json(proof): Json<Proof>,
) -> Result<Response, Failed> {
    let secret = match proof {
        Proof::Secret(text) if text.trim().starts_with(TOKEN_PREFIX) => {
            let token: UserToken = text.parse().map_err(Status::unauthenticated)?;
            browser
                .client(&context, Some(token.clone()))
                .record_sign_in(RecordSignInRequest::default())
                .await?;
            start_for_user(&context, token).await?
        }
        Proof::Secret(secret) => with_shared_secret(&context, &browser, &secret)?,
        Proof::ProviderAnswer(query) => {
            let attempt =
                browser.cookie(&headers, ATTEMPT_COOKIE).and_then(|value| value.rsplit_once(':'));
            let (provider, secret) = attempt
                .ok_or_else(|| Status::unauthenticated("the sign-in took too long; try again"))?;
            let attempt = Attempt {
                provider: provider.to_owned(),
                redirect_uri: browser.redirect_uri(&context),
                secret: secret.to_owned(),
            };

            let request = attempt
                .sign_in_request(&query)
                .map_err(|error| Status::unauthenticated(error.to_string()))?;
            let token = browser.client(&context, None).sign_in(request).await?.into_inner().token;
            start_for_user(&context, token.parse().map_err(Status::internal)?).await?
        }
    };

    Ok((
        StatusCode::NO_CONTENT,
        browser.set_cookie(&context, SESSION_COOKIE, &secret, SESSION_SECONDS),
    )
        .into_response())
}

async fn start_for_user(context: &Inner, token: UserToken) -> Result<Zeroizing<String>, Status> {
    let user = User::new(&context.channel, token).await?;
    if !user.grants().iter().any(|grant| grant.has(Permission::View)) {
        return Err(Status::permission_denied(format!(
            "user {} lacks the permission 'view'; the role viewer has it",
            user.name()
        )));
    }
    Ok(context.sessions.start(Some(Arc::new(user)), Instant::now()))
}

fn with_shared_secret(
    context: &Inner,
    browser: &Browser,
    secret: &str,
) -> Result<Zeroizing<String>, Status> {
    let session = match context.sessions.sign_in(secret, browser.addr, Instant::now()) {
        Err(SignInError::TooSoon(why)) => return Err(Status::resource_exhausted(why)),
        session => session,
    };
    // The dashboard must also work while the daemon does not.
    let (mut client, is_refused) = (browser.client(context, None), session.is_err());
    tokio::spawn(async move {
        timeout(CALL_TIMEOUT, client.record_sign_in(RecordSignInRequest { is_refused })).await
    });
    session.map_err(|error| Status::unauthenticated(error.to_string()))
}

/// Begins a sign-in with a provider, and answers with the address of its page.
pub async fn begin(
    State(context): State<Context>,
    Extension(browser): Extension<Browser>,
    Json(provider): Json<String>,
) -> Result<Response, Failed> {
    let attempt = Attempt::new(provider, browser.redirect_uri(&context));
    // From here on the name is that of a provider.
    let url = browser
        .client(&context, None)
        .get_sign_in_url(attempt.url_request())
        .await?
        .into_inner()
        .url;
    let cookie = browser.set_cookie(
        &context,
        ATTEMPT_COOKIE,
        &format!("{}:{}", attempt.provider, attempt.secret),
        ATTEMPT_SECONDS,
    );
    Ok((cookie, Json(json!({ "url": url }))).into_response())
}

pub async fn sign_out(
    State(context): State<Context>,
    Extension(browser): Extension<Browser>,
) -> Response {
    if let Some(secret) = &browser.session {
        context.sessions.sign_out(secret);
    }
    if let Some(user) = &browser.user {
        // Only this session has the token of a provider's sign-in, and the token expires anyway.
        let _ = timeout(
            CALL_TIMEOUT,
            browser.client(&context, Some(user.token.clone())).sign_out(SignOutRequest {}),
        )
        .await;
    }
    (StatusCode::NO_CONTENT, browser.set_cookie(&context, SESSION_COOKIE, "", 0)).into_response()
}
