//! Removes comments after the values of `SKEP_` environment variables. systemd treats them as a
//! part of the value.
//!
//! They are removed with a warning, because an error would keep a daemon from starting after an
//! unattended upgrade. No message quotes a value or its comment, because either may be a secret.

use std::{env, io, os::unix::process::CommandExt as _, path::Path, process::Command};

use skep_host::errln;

const PREFIX: &str = "SKEP_";
const ADVICE: &str = "in /etc/default/skepd, put each comment on a line of its own";

struct Commented {
    name: String,
    bare_value: String,
    /// Whether the whole value, with its comment, is an existing path. Then the `#` may be
    /// intended, or an earlier version has put the node's state there.
    exists: bool,
}

/// Replaces this process with one whose variables have no comments. Returns at once if none has
/// one. Safe code cannot change the environment in another way.
pub fn restart_without_comments() -> io::Result<()> {
    let mut found = commented();
    found.retain(|variable| !variable.exists);
    if found.is_empty() {
        return Ok(());
    }
    let mut command = Command::new(env::current_exe()?);
    for Commented { name, bare_value, .. } in found {
        errln!("skepd: warning: ignoring the comment behind the value of {name}; {ADVICE}");
        command.env(name, bare_value);
    }
    Err(command.args(env::args_os().skip(1)).exec())
}

/// Returns a warning for each variable that has kept its comment.
pub fn kept_comments() -> Vec<String> {
    let warning = |Commented { name, .. }: Commented| {
        format!(
            "{name} seems to end in a comment, but is used with it, because that path exists; if it is a comment, move the files to the path without it, and {ADVICE}"
        )
    };
    commented().into_iter().map(warning).collect()
}

fn commented() -> Vec<Commented> {
    let variables = env::vars_os().filter_map(|(name, value)| {
        let name = name.into_string().ok().filter(|name| name.starts_with(PREFIX))?;
        let bare_value = without_comment(value.to_str()?)?.to_owned();
        Some(Commented { name, bare_value, exists: Path::new(&value).exists() })
    });
    variables.collect()
}

/// Returns the value without its comment, or `None` if it has none. systemd drops the space after a
/// closing quote, so white space on either side of the `#` starts a comment.
fn without_comment(value: &str) -> Option<&str> {
    let mut splits = value.match_indices('#').map(|(at, _)| (&value[..at], &value[at + 1..]));
    let (before, _) = splits.find(|(before, after)| {
        before.chars().next_back().is_none_or(char::is_whitespace)
            || after.starts_with(char::is_whitespace)
    })?;
    Some(before.trim_end())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hash_starts_a_comment_only_next_to_white_space() {
        for (value, expected) in [
            ("/var/backups # NFS # old", Some("/var/backups")),
            ("json\t#for Loki", Some("json")),
            ("was quoted# NFS", Some("was quoted")),
            ("#unset", Some("")),
            ("/mnt/disk#2", None),
            ("/mnt/my disk", None),
        ] {
            assert_eq!(without_comment(value), expected, "{value}");
        }
    }
}
