//! Blocking requests to the engine. They use HTTP/1.0, so each body ends with its connection.

use std::{
    io::{self, BufRead, BufReader, ErrorKind, Read, Write as _},
    os::unix::net::UnixStream,
    path::{Path, PathBuf},
    sync::LazyLock,
};

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::Value;
use skep_docker_types::{
    ContainerSummary, Message,
    holder::{FILES, MOUNT_FOLDER},
};

/// The body of a response.
pub type Body = BufReader<UnixStream>;

#[derive(Clone, Copy)]
pub struct Engine<'s>(pub &'s Path);

impl Engine<'_> {
    /// The engine, as a holder reaches it.
    pub fn mounted() -> Engine<'static> {
        static SOCKET: LazyLock<PathBuf> = LazyLock::new(|| Path::new(MOUNT_FOLDER).join(FILES[1]));
        Engine(&SOCKET)
    }

    /// Sends a request such as `GET /info`, and returns when the head of the response has arrived.
    /// The status 404 becomes the error `NotFound`.
    pub fn open(self, request: &str, body: &Value) -> io::Result<Body> {
        let unreachable = |error| io::Error::other(format!("cannot reach the engine: {error}"));
        let mut stream = UnixStream::connect(self.0).map_err(unreachable)?;
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let head = format!("Content-Type: application/json\r\nContent-Length: {}", body.len());
        stream.write_all(format!("{request} HTTP/1.0\r\n{head}\r\n\r\n{body}").as_bytes())?;
        skip_head(BufReader::new(stream))
    }

    /// Sends a request, and parses the response.
    pub fn ask<T: DeserializeOwned>(self, request: &str, body: &Value) -> io::Result<T> {
        parse(self.open(request, body)?)
    }

    /// Sends a request whose response has no body.
    pub fn act(self, request: &str) -> io::Result<()> {
        self.open(request, &Value::Null).map(drop)
    }

    pub fn inspect<T: DeserializeOwned>(self, id: &str) -> io::Result<T> {
        self.ask(&format!("GET /containers/{id}/json"), &Value::Null)
    }

    /// Lists the containers that pass these filters, in any state.
    pub fn containers(self, filters: &Value) -> io::Result<Vec<ContainerSummary>> {
        self.ask(&format!("GET /containers/json?all=1&filters={}", encoded(filters)), &Value::Null)
    }
}

/// Reads the head of a response, and returns its body. An error status becomes an error with the
/// engine's message.
fn skip_head<R: BufRead>(mut response: R) -> io::Result<R> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if response.read_line(&mut head)? == 0 {
            return Err(io::Error::other("the engine has closed the connection"));
        }
    }
    let kind = match head.split(' ').nth(1).and_then(|status| status.parse().ok()) {
        Some(..400u16) => return Ok(response),
        Some(404) => ErrorKind::NotFound,
        _ => ErrorKind::Other,
    };
    Err(io::Error::new(kind, parse::<Message>(response)?.message))
}

/// Parses JSON by way of a `Value`, so that the program has only one parser for each type.
pub fn parse<T: DeserializeOwned>(mut json: impl Read) -> io::Result<T> {
    let value: Value = serde_json::from_reader(&mut json as &mut dyn Read)?;
    Ok(T::deserialize(&value)?)
}

/// Encodes filters for a query.
pub fn encoded(filters: &Value) -> String {
    utf8_percent_encode(&filters.to_string(), NON_ALPHANUMERIC).to_string()
}

#[cfg(test)]
mod tests {
    use std::{sync::mpsc::channel, thread, time::Duration};

    use super::*;

    #[test]
    fn a_response_gives_its_body_or_the_message_of_the_engine() {
        for (status, expected) in [
            ("200 OK", Ok(r#"{"message":"why"}"#.as_bytes())),
            ("304 Not Modified", Ok(r#"{"message":"why"}"#.as_bytes())),
            ("404 Not Found", Err((ErrorKind::NotFound, "why".to_owned()))),
            ("409 Conflict", Err((ErrorKind::Other, "why".to_owned()))),
        ] {
            let response = format!("HTTP/1.0 {status}\r\nA: b\r\n\r\n{{\"message\":\"why\"}}");
            let body = skip_head(response.as_bytes());
            assert_eq!(body.map_err(|error| (error.kind(), error.to_string())), expected);
        }
    }

    #[test]
    fn a_request_fails_if_the_engine_stops_before_it_has_answered() {
        for response in ["", "HTTP/1.0 200 OK\r\n"] {
            let (sender, results) = channel();
            thread::spawn(move || sender.send(skip_head(response.as_bytes())).is_ok());

            let result = results.recv_timeout(Duration::from_secs(10)).expect("the request hangs");
            assert_eq!(result.unwrap_err().to_string(), "the engine has closed the connection");
        }
    }
}
