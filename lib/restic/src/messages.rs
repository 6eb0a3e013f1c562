//! Turns restic's standard error into one cause. Versions before 0.17 have the same exit code for
//! all causes, so the text decides.

use std::{io, path::PathBuf, process::ExitStatus, sync::Arc, time::Duration};

use serde_json::Value;
use skep_proto::skep::ResticAccess;

use crate::{ResticError, access::redact, error::Done};

/// The first lines have the cause, and later ones its consequences.
const LINES_MAX: usize = 16;
const CAUSE_CHARS_MAX: usize = 400;
/// restic's attempts to open a repository that is down. Four take about 8 s.
const OPEN_ATTEMPTS_MAX: u32 = 4;
/// The exit code of a backup that has left out files.
const INCOMPLETE: i32 = 3;
const RETRY: &str = " returned error, retrying after ";

// Parts of messages, in lower case.
const WRONG_PASSWORD: &[&str] = &["wrong password or no key found", "maximum number of keys"];
const DENIED: &[&str] = &[
    "access denied",
    "access key id",
    "signature we calculated",
    "permission denied",
    "read-only file system",
    "unauthorized",
    "forbidden",
    "response (401)",
    "response (403)",
];
const FULL: &[&str] = &[
    "no space left",
    "quota exceeded",
    "minimum free drive threshold",
    "insufficient storage",
    "cap exceeded",
];
const DAMAGED: &[&str] = &[
    "ciphertext verification failed",
    "invalid data returned",
    "pack id does not match",
    "unexpected pack id",
    "unexpected file size",
    "packs from index missing",
    "not found in index",
    "not found in repository",
    "not found in the repository index",
    "repository could be damaged",
];
const UNREACHABLE: &[&str] = &[
    "dial tcp",
    "connection refused",
    "connection reset",
    "connection lost",
    "connect to host",
    "could not resolve hostname",
    "i/o timeout",
    "handshake timeout",
    "http response to https client",
];
const MISSING: &[&str] = &[
    "no such file or directory",
    "file does not exist",
    "> does not exist",
    "specified key does not exist",
    "specified bucket does not exist",
    "repository does not exist",
    "no matching id found",
    "object not found",
    "b2_download_file_by_name: 404",
    "blobnotfound",
    "object doesn't exist",
];
const OPENING: &[&str] = &["unable to open config file", "stat(<config/>)"];
const FOUND_ERRORS: &[&str] = &["repository contains errors", "loadindex returned errors"];

pub struct Messages {
    access: Arc<ResticAccess>,
    /// The working directory, if files below it may vanish.
    live_folder: Option<PathBuf>,
    has_vanished_files: bool,
    /// Whether SELinux has kept the label that it has given to a restored file.
    has_kept_labels: bool,
    /// The first thing that restic has left out, after which it continued.
    skipped: Option<String>,
    /// The reason that restic gave for exiting.
    fatal: Option<String>,
    last_retry: Option<String>,
    open_attempts: u32,
    awaits_removed_lock: bool,
    others: Vec<String>,
}

impl Messages {
    pub fn new(access: Arc<ResticAccess>, live_folder: Option<PathBuf>) -> Messages {
        Messages {
            access,
            live_folder,
            has_vanished_files: false,
            has_kept_labels: false,
            skipped: None,
            fatal: None,
            last_retry: None,
            open_attempts: 0,
            awaits_removed_lock: false,
            others: Vec::new(),
        }
    }

    /// Takes a line. Fails if it is not worth waiting for restic's further attempts.
    pub fn add(&mut self, line: &str) -> Done {
        if line.contains("xattr.") && line.contains(" security.selinux: ") {
            self.has_kept_labels = true;
        } else if let Ok(json @ Value::Object(_)) = serde_json::from_str::<Value>(line) {
            self.add_json(&json);
        } else if line.contains(RETRY) {
            return self.add_retry(line);
        } else if line.starts_with("Fatal: ") || line.starts_with("unable to create lock") {
            self.fatal = Some(line.to_owned());
        } else if let Some(file) = line.strip_prefix("ignoring error for ") {
            self.skipped.get_or_insert_with(|| file.to_owned());
        } else if has_skipped_snapshot(line) {
            self.skipped.get_or_insert_with(|| line.to_owned());
        } else if !line.is_empty() && self.others.len() < LINES_MAX {
            self.others.push(line.to_owned());
        }
        Ok(())
    }

    /// Derives the result of a finished restic process from its exit status and its messages.
    pub fn result(&self, status: ExitStatus) -> Done {
        let is_incomplete = status.code() == Some(INCOMPLETE);
        let fatal = self.fatal.as_deref().unwrap_or_default();
        match &self.skipped {
            Some(skipped) if status.success() || is_incomplete || fatal.contains("There were") => {
                // Other causes, such as a full disk, are about the files and not the repository.
                Err(match self.classify(skipped) {
                    Some(error @ (ResticError::Damaged(_) | ResticError::Unreachable(_))) => error,
                    _ if is_undeleted(skipped) => ResticError::AppendOnly(self.cause(skipped)),
                    _ => self.failed(skipped),
                })
            }
            _ if status.success() || is_incomplete && self.has_vanished_files => Ok(()),
            None if self.has_kept_labels && fatal.contains("There were") => Ok(()),
            _ => Err(self.failure(status)),
        }
    }

    pub fn timed_out(&self, limit: Duration) -> ResticError {
        match &self.last_retry {
            Some(retry) => self.classify(retry).unwrap_or_else(|| self.failed(retry)),
            None => ResticError::Unreachable(format!("no answer within {} s", limit.as_secs())),
        }
    }

    /// Whether restic has listed a lock that another process has removed since. Version 0.14 then
    /// retries for about a minute, and continues.
    pub fn awaits_removed_lock(&self) -> bool {
        self.awaits_removed_lock
    }

    fn add_retry(&mut self, line: &str) -> Done {
        self.awaits_removed_lock = line.starts_with("Load(<lock/") && has(line, MISSING);
        if self.awaits_removed_lock {
            return Ok(());
        }
        self.last_retry = Some(line.to_owned());
        self.open_attempts += u32::from(has(line, OPENING));
        let is_removal = line.starts_with("Remove(<") && !line.starts_with("Remove(<lock/");
        match self.classify(line) {
            Some(ResticError::Denied(cause)) if is_removal => Err(ResticError::AppendOnly(cause)),
            Some(
                error @ (ResticError::NoRepository | ResticError::Denied(_) | ResticError::Full(_)),
            ) => Err(error),
            error if self.open_attempts >= OPEN_ATTEMPTS_MAX => {
                Err(error.unwrap_or_else(|| ResticError::Unreachable(self.cause(line))))
            }
            _ => Ok(()),
        }
    }

    fn add_json(&mut self, json: &Value) {
        if json["message_type"] == "exit_error" {
            self.fatal =
                json["message"].as_str().and_then(|text| text.lines().next()).map(Into::into);
        } else if json["message_type"] == "error" && json["during"] != "scan" {
            let item = json["item"].as_str().unwrap_or_default();
            let cause = file_error(&json["error"]);
            if self.has_vanished(item, cause.as_deref()) {
                self.has_vanished_files = true;
            } else {
                let cause = cause.as_deref().unwrap_or("cannot read it");
                self.skipped.get_or_insert_with(|| format!("{item}: {cause}"));
            }
        }
    }

    fn has_vanished(&self, item: &str, cause: Option<&str>) -> bool {
        let Some(folder) = &self.live_folder else { return false };
        match cause {
            Some(cause) => has(cause, &["no such file or directory"]),
            None => {
                let found = folder.join(item).symlink_metadata();
                found.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
            }
        }
    }

    fn failure(&self, status: ExitStatus) -> ResticError {
        let lines = || self.fatal.iter().chain(&self.others);
        if let Some(error) = lines().find_map(|line| self.classify(line)) {
            return error;
        }
        let Some(line) = lines().next() else {
            return ResticError::Failed(format!("restic has ended without a message ({status})"));
        };
        if has(line, FOUND_ERRORS) {
            // A check also counts what it could not download.
            match &self.last_retry {
                Some(retry) => self.classify(retry).unwrap_or_else(|| self.failed(retry)),
                None => ResticError::Damaged(self.cause(self.others.first().unwrap_or(line))),
            }
        } else if has(line, &["unable to start the sftp session"]) {
            // Version 0.14 sometimes loses the message of ssh.
            self.advise(line, "check the SSH key, and that the server is among the known hosts")
        } else if status.code().is_none() {
            ResticError::Failed(format!("restic was killed ({status}); check the free memory"))
        } else {
            self.failed(line)
        }
    }

    fn classify(&self, line: &str) -> Option<ResticError> {
        let is_missing_pack = line.starts_with("pack ") && line.ends_with(": does not exist")
            || line.contains("<data/") && has(line, MISSING);
        Some(if has(line, WRONG_PASSWORD) {
            ResticError::WrongPassword
        } else if let Some((_, owner)) = line.split_once("repository is already locked ") {
            ResticError::Locked(self.cause(owner))
        } else if has(line, &["host key"]) {
            self.advise(line, "add the server's key to the known hosts; ssh-keyscan prints it")
        } else if has(line, &["x509:"]) {
            self.advise(line, "check the server's certificate, or name its CA with --cacert")
        } else if has(line, &["restic-temp-pack"]) {
            self.advise(line, "restic needs some free space in /tmp, or in TMPDIR")
        } else if has(line, DENIED) {
            ResticError::Denied(self.cause(line))
        } else if has(line, FULL) {
            ResticError::Full(self.cause(line))
        } else if has(line, UNREACHABLE) {
            ResticError::Unreachable(self.cause(line))
        } else if has(line, DAMAGED) || is_missing_pack {
            ResticError::Damaged(self.cause(line))
        } else if has(line, MISSING) && has(line, OPENING) {
            ResticError::NoRepository
        } else if has(line, MISSING) && has(line, &["failed to load snapshot", "no matching id"]) {
            ResticError::NoSnapshot
        } else {
            return None;
        })
    }

    fn failed(&self, line: &str) -> ResticError {
        ResticError::Failed(format!("restic has failed: {}", self.cause(line)))
    }

    fn advise(&self, line: &str, advice: &str) -> ResticError {
        ResticError::Failed(format!("{}; {advice}", self.failed(line)))
    }

    /// Extracts the cause from an error line: removes secrets, and the prefixes that most lines
    /// begin with.
    fn cause(&self, line: &str) -> String {
        let retried = line.split_once(RETRY).and_then(|(_, delay)| delay.split_once(": "));
        let mut cause = retried.map_or(line, |(_, cause)| cause);
        for prefix in ["Fatal: ", "unable to open config file: ", "Stat: ", "subprocess ssh: "] {
            cause = cause.trim_start_matches(prefix);
        }
        let cause = redact(&self.access, cause.trim_end_matches('.'));
        cause.chars().filter(|c| !c.is_control()).take(CAUSE_CHARS_MAX).collect()
    }
}

fn has(line: &str, parts: &[&str]) -> bool {
    let line = line.to_ascii_lowercase();
    parts.iter().any(|part| line.contains(part))
}

/// restic exits with 0 after these. A list without a receipt that could not be downloaded would
/// make a backup look incomplete. Snapshots that are gone or damaged must not block the others.
fn has_skipped_snapshot(line: &str) -> bool {
    let is_unread = line.starts_with("could not load snapshot") || line.starts_with("Ignoring ");
    is_undeleted(line) || is_unread && !has(line, MISSING) && !has(line, DAMAGED)
}

fn is_undeleted(line: &str) -> bool {
    line.starts_with("unable to remove") && line.contains("from the repository")
}

/// Older versions print the fields of Go's error instead of a message, or nothing.
fn file_error(error: &Value) -> Option<String> {
    match error["Err"].as_i64() {
        Some(code) => Some(io::Error::from_raw_os_error(code.try_into().ok()?).to_string()),
        None => error["message"].as_str().map(Into::into),
    }
}
