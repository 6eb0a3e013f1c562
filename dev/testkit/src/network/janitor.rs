//! Cleans up with a shell that waits for the end of its standard input, which this process holds
//! open. So the hosts are removed when they are dropped, and also when this process panics, is
//! interrupted or is killed.

use std::{
    os::unix::process::CommandExt as _,
    path::Path,
    process::{Child, Command, Stdio},
};

use super::NetworkError;
use crate::command::CommandError;

/// Kills all processes in the namespaces of the set, then removes the namespaces, control groups
/// and files. Arguments: the prefix of the namespaces, and the folder if there is one. The
/// namespaces were created for the set, so all their processes belong to it. Containers end with
/// the first process of their host.
const SCRIPT: &str = r#"
trap '' HUP INT TERM
cat > /dev/null
namespaces() { ip netns list | cut -d' ' -f1 | grep "^$1-"; }
for attempt in 1 2 3 4 5 6 7 8 9 10; do
    left=$(for name in $(namespaces "$1"); do ip netns pids "$name"; done)
    test -z "$left" && break
    kill -9 $left
    sleep 0.2
done
for name in $(namespaces "$1"); do ip netns delete "$name"; done
find /sys/fs/cgroup -depth -type d -path "*/$1/*" -exec rmdir {} \;
find /sys/fs/cgroup -depth -type d -name "$1" -exec rmdir {} \;
[ -z "$2" ] || rm -rf "$2"
test -z "$(namespaces "$1")"
"#;

/// The waiting shell.
pub struct Janitor(Option<Child>);

impl Janitor {
    /// Starts the shell for the namespaces that begin with `prefix` and a dash, and for `dir`.
    pub fn hire(prefix: &str, dir: Option<&Path>) -> Result<Janitor, NetworkError> {
        let child = Command::new("sh")
            .args(["-c", SCRIPT, "janitor", prefix])
            .args(dir)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            // An interrupt from the terminal must not reach the shell.
            .process_group(0)
            .spawn()
            .map_err(|source| CommandError::Run { program: "sh".into(), source })?;
        Ok(Janitor(Some(child)))
    }

    /// Starts the cleanup, and waits for its end.
    pub fn finish(&mut self) -> Result<(), NetworkError> {
        let Some(mut child) = self.0.take() else { return Ok(()) };
        // Waiting closes the standard input first.
        let ended = child.wait();
        let ended = ended.map_err(|source| CommandError::Run { program: "sh".into(), source })?;
        if ended.success() {
            return Ok(());
        }
        Err(CommandError::Failed {
            command: "clean up".into(),
            output: "namespaces are left; see 'ip netns list'".into(),
        }
        .into())
    }
}

impl Drop for Janitor {
    fn drop(&mut self) {
        if let Err(error) = self.finish() {
            eprintln!("network namespaces: {error}");
        }
    }
}
