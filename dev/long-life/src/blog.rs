//! The project `blog`, for `skep up`: one web task with a built image and a secret. Its updates
//! start the new task first, and the old one stops slowly.

use std::{fs, io, path::Path};

use serde_json::json;

use crate::workload::{IMAGE, Service, WEB_SERVER, reporting_shell};

pub const SITE: &str = "blog.example.org";
/// A second host name of the blog, which only [`BlogRevision::WrongPort`] has.
pub const SECOND_SITE: &str = "admin.example.org";

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum BlogRevision {
    Good,
    /// A revision that exits after a second, and keeps the secret of the previous revision.
    Crashing,
    /// A revision that works, but has a second host name with a wrong port.
    WrongPort,
}

impl BlogRevision {
    pub fn name(self) -> &'static str {
        match self {
            BlogRevision::Good => "good",
            BlogRevision::Crashing => "crashing",
            BlogRevision::WrongPort => "second name with a wrong port",
        }
    }
}

/// Writes the project's files. The image and the secret each contain `number`.
pub fn write(
    folder: &Path,
    number: u64,
    revision: BlogRevision,
    observer_url: &str,
) -> io::Result<()> {
    let script = if revision == BlogRevision::Crashing { "sleep 1; exit 1" } else { WEB_SERVER };
    let names = match revision {
        BlogRevision::WrongPort => format!("{SITE}:8080,{SECOND_SITE}:9090"),
        BlogRevision::Good | BlogRevision::Crashing => format!("{SITE}:8080"),
    };
    let version = "$(cat /revision)/$(cat /run/secrets/key)";
    let web = json!({
        "build": ".",
        "command": reporting_shell(Service::Blog, version, script, observer_url),
        // As the first process, the server ignores SIGTERM.
        "stop_grace_period": "4s",
        "restart": "always",
        "secrets": ["key"],
        "labels": { "skep.https": names, "skep.drain-delay": "1s" },
        "deploy": { "update_config": { "order": "start-first" } },
    });
    let project = json!({
        "name": "blog",
        "services": { "web": web },
        "secrets": { "key": { "file": "./key" } },
    });
    fs::create_dir_all(folder)?;
    fs::write(folder.join("compose.yaml"), project.to_string())?;
    fs::write(folder.join("Dockerfile"), format!("FROM {IMAGE}\nCOPY revision /\n"))?;
    fs::write(folder.join("revision"), number.to_string())?;
    if revision != BlogRevision::Crashing {
        fs::write(folder.join("key"), number.to_string())?;
    }
    Ok(())
}
