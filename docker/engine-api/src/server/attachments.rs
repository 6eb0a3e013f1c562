//! The exit code of `docker run`, which must not overtake its output.
//!
//! The client gets the two on separate connections, and takes the end of the output for its
//! completion. If the daemon stopped after it had passed on only the exit code, cut output would
//! look like a success.

use std::{collections::HashMap, sync::Arc};

use axum::{body::Body, extract::Request, response::Response};
use futures::FutureExt as _;
use parking_lot::Mutex;
use tokio_util::sync::{CancellationToken, DropGuard};

/// The end of each attached output, by the name or ID with which its container was requested.
#[derive(Clone, Debug, Default)]
pub struct Attachments(Arc<Mutex<HashMap<String, CancellationToken>>>);

/// An extension of a hijacking response. Dropping it ends the output too.
#[derive(Clone)]
pub struct OpenOutput {
    ended: CancellationToken,
    _guard: Arc<DropGuard>,
}

/// A request that concerns the output of a container.
pub enum Call {
    Attach(String),
    /// Clients that wait before they start the container read its output meanwhile. Others may read
    /// it afterwards, and are not delayed.
    WaitForNextExit(String),
}

impl Call {
    pub fn of(request: &Request) -> Option<Call> {
        let path: Vec<&str> = request.uri().path().split('/').collect();
        let mut query = request.uri().query().unwrap_or_default().split('&');
        let is_next = |pair| matches!(pair, "condition=next-exit" | "condition=removed");
        match path[..] {
            [.., "containers", id, "attach"] => Some(Call::Attach(id.to_owned())),
            [.., "containers", id, "wait"] if query.any(is_next) => {
                Some(Call::WaitForNextExit(id.to_owned()))
            }
            _ => None,
        }
    }
}

impl Attachments {
    /// Records an attached output, or delays the body of a wait until that has been passed on.
    pub fn order(&self, call: Call, mut response: Response) -> Response {
        let mut outputs = self.0.lock();
        outputs.retain(|_, ended| !ended.is_cancelled());
        match call {
            Call::Attach(id) => {
                let ended = CancellationToken::new();
                outputs.insert(id, ended.clone());
                let guard = Arc::new(ended.clone().drop_guard());
                response.extensions_mut().insert(OpenOutput { ended, _guard: guard });
                response
            }
            Call::WaitForNextExit(id) => match outputs.get(&id).cloned() {
                Some(ended) if response.status().is_success() => response.map(|body| {
                    let delayed = ended.cancelled_owned().map(|()| body.into_data_stream());
                    Body::from_stream(delayed.flatten_stream())
                }),
                _ => response,
            },
        }
    }
}

impl OpenOutput {
    /// Signals that all of the output has been written to the client's socket.
    pub fn end(&self) {
        self.ended.cancel();
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use axum::body::to_bytes;

    use super::*;
    use crate::server::engine::get;

    #[tokio::test]
    async fn the_exit_code_of_a_run_follows_its_output() {
        let attachments = Attachments::default();
        let answer = |path: &str| {
            let response = Response::new(Body::from("0"));
            match Call::of(&get(path)) {
                Some(call) => attachments.order(call, response),
                None => response,
            }
        };
        let read = |path| to_bytes(answer(path).into_body(), 1);
        let attached = answer("/v1.47/containers/a/attach?stream=1");
        for other in ["/containers/a/wait", "/containers/b/wait?condition=removed"] {
            assert!(read(other).now_or_never().is_some(), "{other}");
        }
        let mut code = pin!(read("/v1.47/containers/a/wait?condition=removed"));
        assert!(code.as_mut().now_or_never().is_none());
        attached.extensions().get::<OpenOutput>().unwrap().end();
        assert_eq!(code.await.unwrap(), "0");
    }
}
