//! A cluster to measure: its name, and the control sockets and processes of its managers.

use std::{path::PathBuf, str::FromStr};

/// A cluster to measure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// Name in the report.
    pub name: String,
    /// The control sockets that writers use, in turn.
    pub sockets: Vec<PathBuf>,
    /// Processes of the managers, for CPU time and memory.
    pub pids: Vec<u32>,
}

/// An invalid `--target`.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid target '{text}': {why}; write NAME=unix:///PATH[,unix:///PATH…][,pid=PID…]")]
pub struct TargetError {
    text: String,
    why: &'static str,
}

impl FromStr for Target {
    type Err = TargetError;

    fn from_str(text: &str) -> Result<Target, TargetError> {
        let invalid = |why| TargetError { text: text.to_owned(), why };
        let (name, rest) = text.split_once('=').ok_or_else(|| invalid("the name is missing"))?;
        let mut target = Target { name: name.to_owned(), sockets: Vec::new(), pids: Vec::new() };
        for part in rest.split(',') {
            if let Some(path) = part.strip_prefix("unix://") {
                target.sockets.push(path.into());
            } else if let Some(pid) = part.strip_prefix("pid=") {
                target.pids.push(pid.parse().map_err(|_| invalid("a pid must be a number"))?);
            } else {
                return Err(invalid("expected unix:// or pid="));
            }
        }
        if target.name.is_empty() || target.sockets.is_empty() {
            return Err(invalid("a name and a socket are required"));
        }
        Ok(target)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_has_a_name_sockets_and_processes() {
        let target: Target = "skep=unix:///a,unix:///b,pid=7,pid=8".parse().unwrap();
        assert_eq!(target.name, "skep");
        assert_eq!(target.sockets, [PathBuf::from("/a"), PathBuf::from("/b")]);
        assert_eq!(target.pids, [7, 8]);
    }

    #[test]
    fn invalid_targets_are_refused() {
        for text in
            ["", "skep", "skep=", "=unix:///a", "skep=pid=7", "skep=unix:///a,pid=x", "a=tcp://b"]
        {
            assert!(text.parse::<Target>().is_err(), "{text}");
        }
    }
}
