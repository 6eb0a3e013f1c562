//! One request and its answer, as bytes on a connection of their own: a client library would mend
//! what is wrong.

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::{IpAddr, Shutdown},
    os::unix::net::UnixStream,
    path::{Path, PathBuf},
    time::Duration,
};

use serde_json::Value;

use crate::docker::api::{ERROR, blank::blank};

/// The version that the stock engine has, for paths without one.
const VERSION: &str = "/v1.41";
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

/// A manager's Docker API.
pub struct Side {
    socket: PathBuf,
    /// Names of this side, and what stands for them.
    names: Vec<(String, &'static str)>,
    addr: String,
}

impl Side {
    pub fn new(socket: &Path, name: &str, addr: impl Into<IpAddr>) -> Side {
        let addr = addr.into().to_string();
        let names = vec![(name.to_owned(), "<manager>"), (addr.clone(), "<address>")];
        Side { socket: socket.to_owned(), names, addr }
    }

    /// Sends a line such as `POST /services/create (Content-Type: text/plain) {}`: a method, a
    /// path, headers in brackets, and a body. Gives the status and the body, in lines.
    pub fn ask(&self, line: &str) -> Vec<String> {
        let (method, rest) = line.split_once(' ').unwrap();
        let (path, mut rest) = rest.split_once(' ').unwrap_or((rest, ""));
        let mut headers = Vec::new();
        while let Some((header, more)) = rest.strip_prefix('(').and_then(|r| r.split_once(')')) {
            headers.push(header);
            rest = more.trim_start();
        }
        // Clients encode quotes, which HTTP does not allow there.
        let path = path.replace("$INDEX", &self.index(path)).replace('"', "%22");
        self.lines(self.exchange(
            method,
            &path,
            &headers,
            rest.replace("$ADDR", &self.addr).as_bytes(),
        ))
    }

    /// The version of the object that an update is for.
    fn index(&self, path: &str) -> String {
        let Some((object, _)) = path.split_once("/update?version=$INDEX") else {
            return String::new();
        };
        let (_, answer) = self.exchange("GET", object, &[], &[]);
        let object: Value = serde_json::from_slice(&answer).unwrap_or_default();
        object["Version"]["Index"].to_string()
    }

    /// Gives the status line, and the body.
    fn exchange(
        &self,
        method: &str,
        path: &str,
        headers: &[&str],
        body: &[u8],
    ) -> (String, Vec<u8>) {
        let version = if path.starts_with("/v") { "" } else { VERSION };
        let mut head =
            format!("{method} {version}{path} HTTP/1.1\r\nHost: docker\r\nConnection: close\r\n");
        let given = |name: &str| headers.iter().any(|header| header.starts_with(name));
        if !body.is_empty() && !given("Content-Type") {
            head += "Content-Type: application/json\r\n";
        }
        if !given("Content-Length") && !given("Transfer-Encoding") {
            head += &format!("Content-Length: {}\r\n", body.len());
        }
        // Without a value, a header is left out.
        for header in headers.iter().filter(|header| !header.ends_with(':')) {
            head += &format!("{header}\r\n");
        }
        head += "\r\n";
        let mut stream = UnixStream::connect(&self.socket).unwrap();
        stream.set_read_timeout(Some(ANSWER_TIMEOUT)).unwrap();
        stream.set_write_timeout(Some(ANSWER_TIMEOUT)).unwrap();
        // A server may answer before it has read everything.
        let _ = stream.write_all(head.as_bytes()).and_then(|()| stream.write_all(body));
        if given("Content-Length") {
            // Else a server would wait for the rest.
            let _ = stream.shutdown(Shutdown::Write);
        }
        answer(BufReader::new(stream))
    }

    fn lines(&self, (status, body): (String, Vec<u8>)) -> Vec<String> {
        let text = String::from_utf8_lossy(&body).into_owned();
        let text = match serde_json::from_str::<Value>(&text) {
            // As `docker` prints it: ours may go on.
            Ok(value) if value["message"].is_string() => {
                format!("{ERROR}{}", value["message"].as_str().unwrap_or_default())
            }
            Ok(value) => serde_json::to_string_pretty(&value).unwrap(),
            Err(_) => text,
        };
        let text = blank(&text, &self.names);
        [status].into_iter().chain(text.lines().map(str::to_owned)).collect()
    }
}

fn answer(mut stream: BufReader<UnixStream>) -> (String, Vec<u8>) {
    let mut line = || {
        let mut line = String::new();
        let read = stream.read_line(&mut line).map(|_| line.trim_end().to_owned());
        read.unwrap_or_else(|error| format!("no answer: {error}"))
    };

    let status = line();
    let mut headers = Vec::new();
    loop {
        let header = line().to_ascii_lowercase();
        if header.is_empty() || header.starts_with("no answer") {
            break;
        }
        headers.push(header);
    }

    let is_chunked = headers.iter().any(|header| header == "transfer-encoding: chunked");
    let mut body = Vec::new();
    if !is_chunked {
        let _ = stream.read_to_end(&mut body);
        return (status, body);
    }

    loop {
        let mut size = String::new();
        let _ = stream.read_line(&mut size);
        let size = usize::from_str_radix(size.trim(), 16).unwrap_or_default();
        let mut chunk = vec![0; size + "\r\n".len()];
        if size == 0 || stream.read_exact(&mut chunk).is_err() {
            return (status, body);
        }
        body.extend(&chunk[..size]);
    }
}
