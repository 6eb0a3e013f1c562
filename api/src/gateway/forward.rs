//! Forwards a call to the leader. Frames, trailers and status pass through unchanged in both
//! directions.
//!
//! **At most once.** A unary call is retried only if the first attempt was certainly not executed,
//! or if repeating it is harmless ([`Route::repeatable`]). It was not executed if there was no
//! connection, if it was not sent, or if the manager refused it because it does not lead (which can
//! be this manager too). Otherwise the caller is told that the call may or may not have been
//! executed. SwarmKit retries every unary call whose connection broke, and may create a service
//! twice. A call with a streaming response is retried only for a short time
//! ([`STREAM_RETRY_TIMEOUT`]), and never after the stream was opened, because its callers know how
//! to start over. A call with a streaming request is never retried.
//!
//! **Stock leaders** do not support Skep's own services. Most answer from the cluster's state, so
//! this manager answers the call itself.
//!
//! **A leader that stops responding** is waited for until another manager leads. Streams from it
//! end then too.
//!
//! **Cancellation.** Dropping the future or the response body resets the stream to the leader. If
//! the leader ends the call, it ends for the caller. A broken connection is reported as
//! `UNAVAILABLE` in the trailers.

use std::{error::Error, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::FutureExt as _;
use http::{HeaderMap, Method, Request, Response, Uri, Version};
use http_body_util::{BodyExt as _, Full, Limited};
use skep_proto::reason::{MAY_HAVE_HAPPENED, Reason};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status, body::Body, transport::Channel};
use tower::{Service, ServiceExt as _};

use super::{
    GatewayState,
    await_leader::await_leader,
    forwarded_body::ForwardedBody,
    leader_change::{leader_replaced, refused_for_leadership},
    serve,
};
use crate::{
    caller::Caller,
    deadline,
    leader::Leader,
    metadata::{self, redirects},
    routes::{Exposure, Route},
};

/// Maximum size of a forwarded unary request including its frame header; SwarmKit's limit.
pub const MAX_UNARY_BYTES: usize = super::MAX_MESSAGE_BYTES + 5;

/// Total time for finding a leader and retrying a call without a deadline: two elections of a stock
/// cluster and the response. The same as SwarmKit's timeout for raft requests.
pub const FORWARD_TIMEOUT: Duration = Duration::from_secs(25);

/// How long a call with a streaming response is retried while the leader is unreachable. Workers
/// open their sessions with such a call and a timeout of 5 s. If it failed at once after a leader's
/// death, workers would back off for longer than the next election takes.
pub const STREAM_RETRY_TIMEOUT: Duration = Duration::from_secs(2);

/// Delay between attempts, unless a leader change is announced sooner. SwarmKit uses the same.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The first delay after a refusal; it doubles up to [`RETRY_INTERVAL`]. A new leader refuses
/// writes until its first entry is committed, and its followers are not notified of that.
const REFUSED_RETRY_DELAY: Duration = Duration::from_millis(5);

const REDIRECTED: &str = "more than one redirect to leader from: ";

/// Why an attempt to forward a call got no response.
enum Failure {
    /// The call was certainly not executed.
    NotSent(Status),
    /// The call may have been executed.
    Unknown(Status),
    /// The caller's deadline has passed.
    Deadline,
}

/// Handles a call to a method that only the leader serves.
pub(super) async fn forward<S>(
    context: Arc<GatewayState>,
    route: &'static Route,
    request: Request<Body>,
    services: S,
) -> Response<Body>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = std::convert::Infallible>
        + Clone
        + Send,
    S::Future: Send,
{
    match try_forward(&context, route, request, services).await {
        Ok(response) => response,
        Err(status) => status.into_http(),
    }
}

async fn try_forward<S>(
    context: &GatewayState,
    route: &'static Route,
    request: Request<Body>,
    services: S,
) -> Result<Response<Body>, Status>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = std::convert::Infallible>
        + Clone
        + Send,
    S::Future: Send,
{
    let deadline = deadline::deadline(request.headers(), Instant::now());
    let until = deadline.unwrap_or_else(|| Instant::now() + FORWARD_TIMEOUT);
    let (parts, body) = request.into_parts();
    let caller = parts
        .extensions
        .get::<Caller>()
        .ok_or_else(|| Status::internal("the gateway did not set the caller"))?;

    if route.method.client_streaming {
        return match await_leader(&*context.leader, until).await? {
            Leader::Remote { addr, .. } => {
                refuse_second_redirect(&parts.headers)?;
                let headers = outgoing(&parts.headers, caller, deadline);
                attempt(context, route, &addr, headers, body, deadline).await.map_err(Status::from)
            }
            _ => answer(serve(route, services, Request::from_parts(parts, body)).await),
        };
    }

    // Buffer the request body, so that it can be sent again.
    let soon = until.min(Instant::now() + STREAM_RETRY_TIMEOUT);
    let mut again_until = if route.is_unary() { until } else { soon };
    let body = tokio::time::timeout_at(until, collect(body))
        .await
        .map_err(|_| Status::deadline_exceeded("the request did not arrive in time"))??;
    let mut refused_delay = REFUSED_RETRY_DELAY;

    loop {
        let leader = await_leader(&*context.leader, until).await?;
        let again = Body::new(Full::new(body.clone()));
        let asked = match &leader {
            Leader::Remote { addr, .. } => {
                refuse_second_redirect(&parts.headers)?;
                let headers = outgoing(&parts.headers, caller, deadline);
                attempt(context, route, addr, headers, again, deadline).await
            }
            _ => answer(
                serve(route, services.clone(), Request::from_parts(parts.clone(), again)).await,
            )
            .map_err(Failure::Unknown),
        };

        // A response is retried only if it is a refusal, and those use exponential backoff.
        let mut delay = RETRY_INTERVAL;
        if asked.is_ok() {
            (delay, refused_delay) = (refused_delay, RETRY_INTERVAL.min(2 * refused_delay));
        }

        // Return the final result, or keep the error of an attempt that is safe to retry.
        let status = match asked {
            Ok(response) if was_redirected_again(&response) => Status::unavailable(match &leader {
                Leader::Remote { addr, node_id } => {
                    format!("manager {node_id} at {addr} does not lead any more")
                }
                _ => "this manager does not lead any more".to_owned(),
            }),
            Ok(response) if leader != Leader::Local && is_unknown_to_leader(route, &response) => {
                let request = Request::from_parts(parts, Body::new(Full::new(body)));
                return answer(serve(route, services, request).await);
            }
            Ok(response) => match refused_for_leadership(&response) {
                Some(status) => status,
                None => return Ok(response),
            },
            Err(Failure::NotSent(status)) => status,
            Err(Failure::Unknown(status)) if route.repeatable => status,
            Err(failure) => return Err(failure.into()),
        };

        let next = Instant::now() + delay;
        // A stopping manager waits for its successor, but not for one that may never come.
        if context.stop.as_ref().is_some_and(CancellationToken::is_cancelled) {
            again_until = soon;
        }
        if next >= again_until {
            return Err(status);
        }

        tracing::debug!(
            method = route.method.path,
            ?leader,
            "call to the leader failed and is made again: {status}"
        );
        // Subscribe before checking, so that no change is missed.
        let changed = context.leader.changed();
        if context.leader.leader() == leader {
            let _ = tokio::time::timeout_at(next, changed).await;
        }
    }
}

fn answer(
    response: Result<Response<Body>, std::convert::Infallible>,
) -> Result<Response<Body>, Status> {
    match response {
        Ok(response) => Ok(response),
        Err(never) => match never {},
    }
}

/// Rejects a call that has already been forwarded once. If two managers each considered the other
/// the leader, the call would otherwise loop for ever.
fn refuse_second_redirect(headers: &HeaderMap) -> Result<(), Status> {
    match redirects(headers) {
        Some(from) => Err(Reason::SecondRedirect
            .attach(Status::resource_exhausted(format!("{REDIRECTED}{from}")))),
        None => Ok(()),
    }
}

/// Returns whether the receiving manager refused to forward the call again, which means that no
/// manager has executed it.
fn was_redirected_again(response: &Response<Body>) -> bool {
    Status::from_header_map(response.headers())
        .is_some_and(|status| Reason::SecondRedirect.is_in(&status))
}

/// Returns whether the leader is a stock manager that does not implement the service, and any
/// manager may answer the call instead.
fn is_unknown_to_leader(route: &Route, response: &Response<Body>) -> bool {
    route.is_ours()
        && route.remote == Exposure::Here
        && Status::from_header_map(response.headers())
            .is_some_and(|status| status.code() == Code::Unimplemented)
}

/// Builds the headers of a forwarded call, with the caller's identity and the remaining timeout.
fn outgoing(incoming: &HeaderMap, caller: &Caller, deadline: Option<Instant>) -> HeaderMap {
    let mut headers = metadata::outgoing(incoming, caller);
    deadline::write(&mut headers, deadline, Instant::now());
    headers
}

/// Buffers a request body of at most `MAX_UNARY_BYTES`.
async fn collect(body: Body) -> Result<Bytes, Status> {
    match Limited::new(body, MAX_UNARY_BYTES).collect().await {
        Ok(collected) => Ok(collected.to_bytes()),
        Err(error) if error.is::<http_body_util::LengthLimitError>() => {
            Err(Status::resource_exhausted(format!(
                "the request is larger than the {MAX_UNARY_BYTES} bytes that the leader takes"
            )))
        }
        Err(error) => Err(match error.downcast::<Status>() {
            Ok(refused) if refused.code() == Code::ResourceExhausted => *refused,
            Ok(broken) => Status::cancelled(format!("the request was not sent whole: {broken}")),
            Err(error) => Status::cancelled(format!("the request was not sent whole: {error}")),
        }),
    }
}

/// Sends the call once to the manager at `addr`. Gives up at the deadline, or when that manager
/// stops responding and another one leads.
async fn attempt(
    context: &GatewayState,
    route: &Route,
    addr: &str,
    headers: HeaderMap,
    body: Body,
    deadline: Option<Instant>,
) -> Result<Response<Body>, Failure> {
    let path = route.method.path;
    let channel: Channel = context.pool.get(addr).map_err(|error| {
        Failure::NotSent(Status::unavailable(format!("connection error: {error}")))
    })?;

    let mut request = Request::new(body);
    *request.method_mut() = Method::POST;
    *request.uri_mut() = Uri::from_static(route.method.path);
    *request.version_mut() = Version::HTTP_2;
    *request.headers_mut() = headers;

    let call = channel.oneshot(request).boxed();
    let late = async {
        match deadline {
            Some(deadline) => tokio::time::sleep_until(deadline).await,
            None => std::future::pending().await,
        }
    };
    let outcome = tokio::select! {
        biased;
        outcome = call => outcome,
        () = late => return Err(Failure::Deadline),
        () = leader_replaced(context.leader.clone(), context.probe.clone(), addr.to_owned()) => {
            // The next call to this manager must not use the broken connection.
            context.pool.forget(addr);
            return Err(Failure::Unknown(Status::unavailable(format!(
                "the manager at {addr} stopped responding and is no longer the leader; {path} {MAY_HAVE_HAPPENED}"
            ))));
        }
    };

    match outcome {
        Ok(response) => {
            let ended = (!route.is_unary()).then(|| ended(context, addr).boxed());
            Ok(response.map(|body| Body::new(ForwardedBody::new(body, path, ended))))
        }
        Err(error) if is_timeout(&error) => Err(Failure::Deadline),
        Err(error) => {
            let text = full_text(&error);
            if was_not_sent(&error) {
                Err(Failure::NotSent(Status::unavailable(format!(
                    "connection error: the leader at {addr} cannot be reached: {text}"
                ))))
            } else {
                Err(Failure::Unknown(Status::unavailable(format!(
                    "connection error: the connection to the leader at {addr} broke during {path}, \
                     which {MAY_HAVE_HAPPENED}: {text}"
                ))))
            }
        }
    }
}

/// Resolves when a forwarded stream must be closed, because this manager is stopping or the leader
/// was replaced. The stream would not end by itself.
fn ended(context: &GatewayState, addr: &str) -> impl Future<Output = Status> + Send + use<> {
    let stop = context.stop.clone();
    let replaced = leader_replaced(context.leader.clone(), context.probe.clone(), addr.to_owned());
    async move {
        let stopped = async {
            match stop {
                Some(stop) => stop.cancelled_owned().await,
                None => std::future::pending().await,
            }
        };
        let why = tokio::select! {
            () = stopped => "this manager is stopping; call another one",
            () = replaced => "another manager leads now; call again",
        };
        Status::unavailable(format!("connection error: {why}"))
    }
}

impl From<Failure> for Status {
    fn from(failure: Failure) -> Status {
        match failure {
            Failure::NotSent(status) => status,
            Failure::Unknown(status) => Reason::OutcomeUnknown.attach(status),
            Failure::Deadline => Reason::OutcomeUnknown.attach(Status::deadline_exceeded(format!(
                "the leader did not answer before the caller's deadline; \
                 the call {MAY_HAVE_HAPPENED}"
            ))),
        }
    }
}

fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |error| (*error).source())
}

fn full_text(error: &(dyn Error + 'static)) -> String {
    causes(error).map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

/// Returns whether the request was never sent: the connection failed, or was closed first.
fn was_not_sent(error: &(dyn Error + 'static)) -> bool {
    causes(error).any(|cause| {
        cause.is::<tonic::ConnectError>()
            || cause.downcast_ref::<hyper::Error>().is_some_and(hyper::Error::is_canceled)
            || cause.downcast_ref::<h2::Error>().is_some_and(is_after_goaway)
    })
}

/// Returns whether the call came after the leader's graceful HTTP/2 GOAWAY. That frame names the
/// last stream that the leader handles, and only later streams get this error.
fn is_after_goaway(error: &h2::Error) -> bool {
    error.is_go_away() && error.is_remote() && error.reason() == Some(h2::Reason::NO_ERROR)
}

fn is_timeout(error: &(dyn Error + 'static)) -> bool {
    causes(error).any(|cause| cause.is::<tonic::TimeoutExpired>())
}
