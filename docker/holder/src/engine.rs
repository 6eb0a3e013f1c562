//! Blocking requests to the engine. They use HTTP/1.0, so each body ends with its connection.

use std::{
    io::{self, BufRead as _, BufReader, ErrorKind, Read as _, Write as _},
    os::unix::net::UnixStream,
    path::Path,
    thread,
    time::Duration,
};

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use crate::text;

/// A connection that is closed for being idle would look like the end of the engine.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(60);
const PING_TIMEOUT: Duration = Duration::from_secs(1);
/// With HTTP/1.1, the connection stays open.
const PING: &[u8] = b"HEAD /_ping HTTP/1.1\r\nHost: engine\r\n\r\n";

/// The body of a response.
pub type Body = BufReader<UnixStream>;

#[derive(Clone, Copy)]
pub struct Engine<'s>(pub &'s Path);

impl Engine<'_> {
    /// Sends a request such as `GET /info`, and returns when the head of the response has arrived.
    /// The status 404 becomes the error `NotFound`.
    pub fn open(self, request: &str, body: &Value) -> io::Result<Body> {
        let unreachable = |error| io::Error::other(format!("cannot reach the engine: {error}"));
        let mut stream = UnixStream::connect(self.0).map_err(unreachable)?;
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let head = format!("Content-Type: application/json\r\nContent-Length: {}", body.len());
        stream.write_all(format!("{request} HTTP/1.0\r\n{head}\r\n\r\n{body}").as_bytes())?;

        let (mut response, mut head) = (BufReader::new(stream), String::new());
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
        let error: Value = serde_json::from_reader(response)?;
        Err(io::Error::new(kind, text(&error["message"])))
    }

    /// Sends a request, and parses the response.
    pub fn ask(self, request: &str, body: &Value) -> io::Result<Value> {
        Ok(serde_json::from_reader(self.open(request, body)?)?)
    }

    /// Sends a request whose response has no body.
    pub fn act(self, request: &str) -> io::Result<()> {
        self.open(request, &Value::Null).map(drop)
    }

    /// Whether the engine takes new requests. With socket activation, one that is shutting down
    /// still accepts connections, and never answers.
    pub fn answers(self) -> bool {
        let answer = self.ping(PING_TIMEOUT).and_then(|mut stream| stream.read_exact(&mut [0]));
        answer.is_ok()
    }

    /// Calls `then` on another thread when the engine has ended, or begins to shut down. A
    /// current engine closes idle connections before it signals any container.
    pub fn on_end(self, then: impl FnOnce() + Send + 'static) -> io::Result<()> {
        let mut stream = self.ping(KEEPALIVE_INTERVAL)?;
        thread::spawn(move || {
            // The copy ends with an error if the connection has been idle for the interval.
            while io::copy(&mut stream, &mut io::sink())
                .is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
                && stream.write_all(PING).is_ok()
            {}
            then();
        });
        Ok(())
    }

    fn ping(self, read_timeout: Duration) -> io::Result<UnixStream> {
        let mut stream = UnixStream::connect(self.0)?;
        stream.set_read_timeout(Some(read_timeout))?;
        stream.write_all(PING)?;
        Ok(stream)
    }

    pub fn inspect(self, id: &str) -> io::Result<Value> {
        self.ask(&format!("GET /containers/{id}/json"), &Value::Null)
    }

    /// Lists the containers that pass these filters, in any state.
    pub fn containers(self, filters: &Value) -> io::Result<Value> {
        self.ask(&format!("GET /containers/json?all=1&filters={}", encoded(filters)), &Value::Null)
    }
}

/// Encodes filters for a query.
pub fn encoded(filters: &Value) -> String {
    utf8_percent_encode(&filters.to_string(), NON_ALPHANUMERIC).to_string()
}

#[cfg(test)]
mod tests {
    use std::{os::unix::net::UnixListener, sync::mpsc::channel};

    use super::*;

    #[test]
    fn a_shutdown_is_noticed_although_systemd_keeps_the_socket_open() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("engine.sock");
        let listener = UnixListener::bind(&path).unwrap();
        let (sender, ended) = channel();
        Engine(&path).on_end(move || sender.send(()).unwrap()).unwrap();
        let (mut idle, _) = listener.accept().unwrap();
        idle.write_all(b"HTTP/1.1 200 OK\r\n\r\n").unwrap();

        assert!(!Engine(&path).answers());
        assert!(ended.try_recv().is_err());

        drop(idle);
        ended.recv().unwrap();
    }
}
