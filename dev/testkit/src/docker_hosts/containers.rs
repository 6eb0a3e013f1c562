//! Lists containers by the engine's API. Tests poll for them, and each `docker` process would cost
//! far more CPU time than the answer.

use std::{
    io::{self, Read as _, Write as _},
    os::unix::net::UnixStream,
    path::Path,
    time::Duration,
};

use serde_json::Value;

/// Timeout of an answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(20);

/// The containers with this label, `KEY` or `KEY=VALUE`; `all` includes those that do not run.
pub fn list(socket: &Path, label: &str, all: bool) -> io::Result<Vec<Container>> {
    let mut stream = UnixStream::connect(socket)?;
    stream.set_read_timeout(Some(ANSWER_LIMIT))?;
    // {"label":["…"]}
    let filters = format!("%7B%22label%22%3A%5B%22{label}%22%5D%7D");
    write!(stream, "GET /containers/json?all={all}&filters={filters} HTTP/1.0\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let body = answer.split_once("\r\n\r\n").map_or("", |(_, body)| body);
    let containers = serde_json::from_str::<Vec<Value>>(body);
    let containers = containers.map_err(|error| io::Error::other(format!("{error}: {answer}")))?;
    Ok(containers.into_iter().map(Container).collect())
}

/// A container in a list.
#[derive(Debug)]
pub struct Container(Value);

impl Container {
    /// The ID.
    pub fn id(&self) -> &str {
        self.0["Id"].as_str().unwrap_or_default()
    }

    /// The value of a label; empty if it has none.
    pub fn label(&self, key: &str) -> &str {
        self.0["Labels"][key].as_str().unwrap_or_default()
    }
}
