//! Reaches the control socket of another machine through the system's `ssh`.
//!
//! `ssh` runs `skep dial-stdio` there, which copies between its standard streams and the socket.
//! A user who may not open that socket goes through `sudo`. The user's settings of SSH apply, and
//! `ssh` prints its own questions and errors.

use std::{io, path::Path, time::Duration};

use hyper_util::rt::TokioIo;
use skep_proto::version::OLDEST_SUPPORTED;
use tokio::{io::AsyncWriteExt as _, net::UnixStream};

use super::ssh_start::{self, StartError};
use crate::{
    connect::{Connection, endpoint},
    errors::{Failure, one_line},
};

const SCHEME: &str = "ssh://";
/// `dial-stdio` prints this when it is connected.
const GREETING: &str = "skep dial-stdio 1\n";
/// The control socket of a daemon, unless it is told another.
pub const DEFAULT_SOCKET: &str = "/run/skep/control.sock";
/// Options that override the user's settings for the host.
const OPTIONS: [&str; 5] = [
    // A terminal would change the bytes.
    "-T",
    // By default, `ssh` waits for minutes for a machine that is down.
    "-oConnectTimeout=30",
    // Nor would it notice a connection that has been cut.
    "-oServerAliveInterval=20",
    // `ssh` refuses a command beside a configured one.
    "-oRemoteCommand=none",
    // The user's own session may have the forwarded ports already.
    "-oClearAllForwardings=yes",
];

/// An address of the form `ssh://[USER@]HOST[:PORT][/SOCKET]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SshHost {
    pub url: String,
    user: Option<String>,
    pub host: String,
    port: Option<u16>,
    socket: Option<String>,
}

impl SshHost {
    /// Parses an `ssh://` address. Returns `None` for an address of another kind.
    pub fn parse(address: &str) -> Result<Option<SshHost>, Failure> {
        let url = address.trim();
        let Some((scheme, rest)) = url.split_at_checked(SCHEME.len()) else { return Ok(None) };
        if !scheme.eq_ignore_ascii_case(SCHEME) {
            return Ok(None);
        }

        let invalid = |cause: &str| {
            Failure::Usage(one_line(&format!(
                "{cause}; write the address as ssh://[USER@]HOST[:PORT][/SOCKET]"
            )))
        };

        let (authority, socket) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let (user, host_and_port) = match authority.rsplit_once('@') {
            Some((user, rest)) => (Some(user), rest),
            None => (None, authority),
        };
        if user.is_some_and(|user| user.contains(':')) {
            return Err(invalid("ssh takes no password in an address"));
        }

        let (host, port) = match host_and_port.rsplit_once(':') {
            Some((host, port)) if !host_and_port.ends_with(']') => {
                (host, Some(port.parse().map_err(|_| invalid("the port is not valid"))?))
            }
            _ => (host_and_port, None),
        };
        let host = host.trim_start_matches('[').trim_end_matches(']');
        if !is_name(host) || user.is_some_and(|user| !is_name(user)) {
            return Err(invalid("the user or the host is not valid"));
        }

        Ok(Some(SshHost {
            url: url.to_owned(),
            user: user.map(str::to_owned),
            host: host.to_owned(),
            port,
            socket: (socket.len() > 1).then(|| socket.to_owned()),
        }))
    }

    /// Connects. Every call then gets `timeout` as its deadline, unless the call says otherwise.
    pub async fn open(
        &self,
        user_agent: &'static str,
        timeout: Duration,
    ) -> Result<Connection, Failure> {
        let unreachable = |why: &dyn std::fmt::Display| {
            Failure::NoManager(one_line(&format!("{}: {why}", self.url)))
        };
        // Opened by hand: the transport would hide why it failed.
        let mut first = Some(self.dial().await.map_err(|error| unreachable(&error))?);
        let host = self.clone();
        let connector = tower::service_fn(move |_| {
            let (opened, host) = (first.take(), host.clone());
            async move {
                match opened {
                    Some(stream) => Ok(TokioIo::new(stream)),
                    // The transport dials again when the connection was lost.
                    None => host.dial().await.map(TokioIo::new),
                }
            }
        });
        let endpoint = endpoint().user_agent(user_agent).map_err(|error| unreachable(&error))?;
        let channel = endpoint.connect_with_connector(connector).await;
        Ok(Connection::new(channel.map_err(|error| unreachable(&error))?, timeout))
    }

    /// Returns the address of another machine, for the same user and port.
    pub fn with_host(&self, host: &str) -> Result<Option<SshHost>, Failure> {
        let user = self.user.as_ref().map(|user| format!("{user}@")).unwrap_or_default();
        let port = self.port.map(|port| format!(":{port}")).unwrap_or_default();
        SshHost::parse(&format!("{SCHEME}{user}{host}{port}"))
    }

    /// Returns the path of the control socket on that machine.
    pub(super) fn socket(&self) -> &str {
        self.socket.as_deref().unwrap_or(DEFAULT_SOCKET)
    }

    async fn dial(&self) -> io::Result<UnixStream> {
        let started = ssh_start::start(self, self.dial_line(), GREETING).await;
        started.map_err(|error| match error {
            StartError::Failed(line) => io::Error::other(format!(
                "{line}; check that Skep {OLDEST_SUPPORTED} or newer runs there"
            )),
            error => io::Error::other(error),
        })
    }

    fn dial_line(&self) -> String {
        let mut words = vec!["skep", "dial-stdio"];
        words.extend(self.socket.iter().flat_map(|socket| ["--socket", socket]));
        let socket = shlex::Quoter::new().allow_nul(true).quote(self.socket()).unwrap_or_default();
        ssh_start::command_line(&format!("[ -e {socket} ] && [ ! -w {socket} ]"), &words)
    }

    /// Returns the arguments with which `ssh` passes this line to the user's shell there.
    pub(super) fn arguments(&self, line: String) -> Vec<String> {
        let mut words = Vec::from(OPTIONS.map(str::to_owned));
        if let Some(user) = &self.user {
            words.extend(["-l".to_owned(), user.clone()]);
        }
        if let Some(port) = self.port {
            words.extend(["-p".to_owned(), port.to_string()]);
        }
        words.extend(["--".to_owned(), self.host.clone(), line]);
        words
    }
}

/// Whether neither `ssh` nor a `ProxyCommand` can take the text for an option or a command.
fn is_name(text: &str) -> bool {
    let is_allowed = |c: char| c.is_alphanumeric() || "-_.:@".contains(c);
    !text.is_empty() && !text.starts_with('-') && text.chars().all(is_allowed)
}

/// `skep dial-stdio`: the end of the connection on the machine of the daemon.
pub async fn dial_stdio(socket: &Path) -> Result<(), Failure> {
    let unreachable = |source| Failure::unreachable(socket, source);
    let (mut replies, mut requests) =
        UnixStream::connect(socket).await.map_err(unreachable)?.into_split();
    let (mut input, mut output) = (tokio::io::stdin(), tokio::io::stdout());
    output.write_all(GREETING.as_bytes()).await.map_err(unreachable)?;
    output.flush().await.map_err(unreachable)?;
    // The client reports a connection that has ended, whichever side has ended it.
    tokio::select! {
        _ = tokio::io::copy(&mut input, &mut requests) => {}
        _ = tokio::io::copy(&mut replies, &mut output) => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_becomes_the_arguments_of_ssh() {
        for (address, expected) in [
            ("ssh://host", "-- host true"),
            (" SSH://root@host:2222/\n", "-l root -p 2222 -- host true"),
            ("ssh://a@corp@[2001:db8::1]", "-l a@corp -- 2001:db8::1 true"),
        ] {
            let arguments = SshHost::parse(address).unwrap().unwrap().arguments("true".into());
            assert_eq!(arguments[OPTIONS.len()..].join(" "), expected);
        }
        assert_eq!(SshHost::parse("manager-1:2377").unwrap(), None);
    }

    #[test]
    fn an_address_cannot_add_options_or_commands() {
        for rest in ["", "-oProxyCommand=x", "-x@host", "`id`", "a b", "root:secret@host", "h:x"] {
            let error = SshHost::parse(&format!("ssh://{rest}")).unwrap_err().to_string();
            assert!(error.contains("ssh://[USER@]HOST") && !error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn the_path_of_a_socket_stays_one_word() {
        let line = SshHost::parse("ssh://[::1]:22/a b;c").unwrap().unwrap().dial_line();

        let words = shlex::split(&line).unwrap();

        assert_eq!(words[4..], ["skep", "dial-stdio", "--socket", "/a b;c"]);
        assert!(words[2].contains("[ ! -w '/a b;c' ]"), "{line}");
    }
}
