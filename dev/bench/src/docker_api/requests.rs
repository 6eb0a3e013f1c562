//! The requests that the benchmark's clients send.

use std::time::Duration;

use serde::Serialize;

/// The newest version of the API that both kinds of managers have.
const VERSION: &str = "/v1.41";
/// How long `docker service create` waits before it asks again.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A kind of load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Requests {
    /// The requests with which `docker service create` polls until the service runs, without its
    /// pauses.
    Progress,
    /// The requests of `Progress`, with the pauses that `docker service create` makes.
    PacedProgress,
    /// All tasks
    Tasks,
    /// All services with the numbers of their tasks
    Services,
}

impl Requests {
    /// The paths that a client asks for one after the other. Each client follows a service of its
    /// own.
    pub fn paths(self, service: &str) -> Vec<String> {
        match self {
            Requests::Progress | Requests::PacedProgress => {
                // {"_up-to-date":{"true":true},"service":{ID:true}}
                let filters = format!(
                    "%7B%22_up-to-date%22%3A%7B%22true%22%3Atrue%7D%2C%22service%22%3A%7B%22{service}%22%3Atrue%7D%7D"
                );
                vec![
                    format!("{VERSION}/services/{service}?insertDefaults=false"),
                    format!("{VERSION}/tasks?filters={filters}"),
                    format!("{VERSION}/nodes"),
                ]
            }
            Requests::Tasks => vec![format!("{VERSION}/tasks")],
            Requests::Services => vec![format!("{VERSION}/services?status=true")],
        }
    }

    /// The pause after the last path.
    pub fn pause(self) -> Duration {
        match self {
            Requests::PacedProgress => POLL_INTERVAL,
            _ => Duration::ZERO,
        }
    }
}
