//! The environment, the options and the files that give restic access to a repository.

use std::{
    fs::{OpenOptions, Permissions},
    io::{self, Write as _},
    os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _},
};

use tempfile::TempDir;
use tokio::process::Command;

use crate::{
    Restic, ResticError,
    access::{PROXY_VARIABLES, validate},
    error::Done,
    sftp::{Server, is_plain},
};

/// ssh and the clients of storages find their defaults through `HOME`.
const INHERITED_VARIABLES: [&str; 5] = ["PATH", "HOME", "TMPDIR", "SSL_CERT_FILE", "SSL_CERT_DIR"];

/// Keys and certificates that restic and ssh only take from files. Dropping it deletes them.
#[derive(Default)]
pub struct PrivateFiles(Option<TempDir>);

impl Restic {
    /// restic without a subcommand, and the files that must exist until it has ended.
    pub(crate) fn command(&self) -> Done<(Command, PrivateFiles)> {
        let access = &*self.access;
        validate(access).map_err(cannot_start)?;
        let (mut command, mut files) = (Command::new("restic"), PrivateFiles::default());
        let inherited = INHERITED_VARIABLES.into_iter().chain(PROXY_VARIABLES);
        command
            .env_clear()
            .envs(inherited.filter_map(|name| Some((name, std::env::var_os(name)?))))
            .envs(&access.environment)
            .env("RESTIC_REPOSITORY", &access.url)
            .env("RESTIC_PASSWORD", &access.password)
            .env("RESTIC_KEY_HINT", &access.key_id)
            .env("RESTIC_PROGRESS_FPS", "1");
        match &self.cache {
            Some(folder) => command.arg("--cache-dir").arg(folder),
            None => command.arg("--no-cache"),
        };
        if let Some(path) = files.add("ca.pem", &access.ca_certificates).map_err(cannot_start)? {
            command.arg("--cacert").arg(path);
        }
        if let Ok(server) = Server::of(&access.url) {
            let key = files.add("key", &access.ssh_key).map_err(cannot_start)?;
            let hosts = files.add("known_hosts", &access.ssh_known_hosts).map_err(cannot_start)?;
            let ssh = server.command(key.as_deref(), hosts.as_deref());
            command.arg(format!("--option=sftp.command={ssh}"));
        }
        Ok((command, files))
    }
}

impl PrivateFiles {
    /// Returns the path of the new file, unless the text is empty.
    fn add(&mut self, name: &str, text: &str) -> io::Result<Option<String>> {
        if text.is_empty() {
            return Ok(None);
        }
        let folder = match self.0.take() {
            Some(folder) => folder,
            None => tempfile::Builder::new()
                .prefix("skep-restic-")
                .permissions(Permissions::from_mode(0o700))
                .tempdir()?,
        };
        let path = self.0.insert(folder).path().join(name).display().to_string();
        if !is_plain(&path, "/") {
            return Err(io::Error::other("set TMPDIR to a path without special characters"));
        }
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
        // ssh refuses a key with carriage returns, or without a line feed at its end.
        text.lines().try_for_each(|line| writeln!(file, "{line}"))?;
        Ok(Some(path))
    }
}

pub fn cannot_start(why: impl std::fmt::Display) -> ResticError {
    ResticError::Failed(format!("cannot start restic: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_path_of_a_private_file_cannot_add_an_option_of_ssh() {
        for (prefix, is_valid) in [("a", true), ("a -v", false)] {
            let mut files = PrivateFiles(Some(TempDir::with_prefix(prefix).unwrap()));
            assert_eq!(files.add("key", "key").is_ok(), is_valid);
        }
    }
}
