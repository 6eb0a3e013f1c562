//! The command with which restic reaches an SFTP server. restic's own would ask questions, and
//! version 0.14 cannot add options to it.

use skep_input::InvalidValue;

/// The last two end a connection to a server that has vanished.
const SSH: &str = "ssh -o BatchMode=yes -o StrictHostKeyChecking=yes -o ConnectTimeout=20 -o ServerAliveInterval=15";

/// No part has a character with a meaning for ssh's options, or for restic's splitting of them.
#[derive(Debug, PartialEq, Eq)]
pub struct Server<'u> {
    user: Option<&'u str>,
    host: &'u str,
    port: Option<u16>,
}

impl<'u> Server<'u> {
    /// Parses `sftp:USER@HOST:PATH` or `sftp://USER@HOST:PORT/PATH`.
    pub fn of(url: &'u str) -> Result<Server<'u>, InvalidValue> {
        Server::parse(url).ok_or_else(|| {
            InvalidValue::new(
                "write the URL as sftp:USER@HOST:/PATH or sftp://USER@HOST:PORT//PATH, without a password",
            )
        })
    }

    fn parse(url: &'u str) -> Option<Server<'u>> {
        let (login, path) = match url.strip_prefix("sftp://") {
            Some(address) => address.split_once('/')?,
            None => url.strip_prefix("sftp:")?.split_once(':')?,
        };
        let (user, address) = match login.rsplit_once('@') {
            Some((user, address)) => (Some(user), address),
            None => (None, login),
        };
        let (host, port) = match address.rsplit_once(':') {
            Some((host, port)) if !address.ends_with(']') => (host, Some(port.parse().ok()?)),
            _ => (address, None),
        };
        let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        // In sftp:USER:PASSWORD@HOST:PATH, the path would begin with the password.
        let has_password = user.is_none() && path.contains('@');
        let is_valid = is_plain(host, ":") && user.is_none_or(|user| is_plain(user, "@"));
        (is_valid && !has_password && !path.is_empty()).then_some(Server { user, host, port })
    }

    /// Builds the value of restic's option `sftp.command`. The paths must be [plain](is_plain).
    pub fn command(&self, key: Option<&str>, known_hosts: Option<&str>) -> String {
        let options = [
            key.map(|path| format!(" -o IdentitiesOnly=yes -i {path}")),
            known_hosts.map(|path| format!(" -o UserKnownHostsFile={path}")),
            self.port.map(|port| format!(" -p {port}")),
            self.user.map(|user| format!(" -l {user}")),
        ];
        let options: String = options.into_iter().flatten().collect();
        format!("{SSH}{options} -s -- {} sftp", self.host)
    }
}

/// Whether a word needs no quotes, and is no option. It may also have the `others`.
pub fn is_plain(word: &str, others: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c) || others.contains(c);
    !word.is_empty() && !word.starts_with('-') && word.chars().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_of_the_url_name_the_server() {
        for (url, end) in [
            ("sftp:host:path", " -s -- host sftp"),
            ("sftp:me@example.com@host:/a:b", " -l me@example.com -s -- host sftp"),
            ("sftp://me@host:2222//srv", " -p 2222 -l me -s -- host sftp"),
            ("sftp://[::1]/srv", " -s -- ::1 sftp"),
            ("sftp://[::1]:22/srv", " -p 22 -s -- ::1 sftp"),
        ] {
            assert_eq!(Server::of(url).unwrap().command(None, None), format!("{SSH}{end}"));
        }
    }

    #[test]
    fn a_url_has_neither_options_nor_a_password() {
        for url in [
            "sftp:-oProxyCommand=x:path",
            "sftp:host -v:path",
            "sftp:-v@host:path",
            "sftp:me:secret@host:path",
            "sftp://me:secret@host/path",
            "sftp:host",
        ] {
            assert!(Server::of(url).is_err(), "{url}");
        }
    }
}
