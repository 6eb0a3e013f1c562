//! Deletes the VXLAN interfaces that the engine leaves behind.
//!
//! The engine creates the interface of an overlay network in the machine's network namespace, and
//! moves it to the network's own. To remove it, it moves it back first. If the engine exits at that
//! moment, as it may in any restart, the interface stays. From then on the engine rejects every
//! task of the network, until the machine reboots.

use std::{fs, process::Command, time::Duration};

use anyhow::{Context as _, ensure};
use serde::Deserialize;
use serde_json::Value;
use skep_host::spawn_blocking;
use skep_work::{Activity, Pace};
use tokio::time::sleep;
use tracing::warn;

/// The interval between checks. It is short, so that a stale interface is usually gone before a
/// restarted engine needs its ID.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between checks on an idle node. An engine that exits makes the node active.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);
/// An interface is stale if it is still there after this time. The engine moves one that it uses
/// within milliseconds.
const CONFIRM_DELAY: Duration = Duration::from_secs(2);
/// Delay after a failure, which usually lasts until an operator acts.
const RETRY_DELAY: Duration = Duration::from_secs(15);

/// An interface, as `ip -details -json link` prints it.
#[derive(Debug, Deserialize, PartialEq)]
struct Interface {
    /// The kernel's interface index, which distinguishes two interfaces with the same name.
    ifindex: u32,
    ifname: String,
    flags: Vec<String>,
    master: Option<String>,
    linkinfo: Value,
}

impl Interface {
    /// Returns whether the engine has created this VXLAN interface: its name contains its VXLAN ID,
    /// and `proxy`, `l2miss` and `l3miss` are on.
    fn is_of_engine(&self) -> bool {
        let settings = &self.linkinfo["info_data"];
        id_in_name(&self.ifname).is_some_and(|id| settings["id"] == id)
            && ["proxy", "l2miss", "l3miss"].iter().all(|name| settings[name] == true)
    }

    fn is_unused(&self) -> bool {
        self.master.is_none() && !self.flags.iter().any(|flag| flag == "UP")
    }
}

/// Deletes stale interfaces while the engine is in the daemon's swarm. Never returns; safe to drop.
pub async fn run(pace: &Pace, is_engine_in_swarm: impl Fn() -> bool) {
    loop {
        pace.wait(CHECK_INTERVAL, IDLE_INTERVAL).await;
        if !is_engine_in_swarm() {
            continue;
        }
        if let Err(error) = check().await {
            let error = format!("{error:#}");
            warn!(failing = Activity::StaleVxlan.id(), %error, "cannot clean up the Docker Engine's VXLAN interfaces");
            sleep(RETRY_DELAY).await;
        } else {
            Activity::StaleVxlan.succeeded();
        }
    }
}

async fn check() -> anyhow::Result<()> {
    // Usually there is none, and then no process is started.
    let names = spawn_blocking(engine_like_names).await?;
    if names.is_empty() {
        return Ok(());
    }
    let list = async || {
        let listed = ip(&["-details", "-json", "link", "show", "type", "vxlan"]).await;
        let unused = listed.and_then(|json| unused_of_engine(&json));
        unused.with_context(|| format!("cannot check {}", names.join(", ")))
    };
    let before = list().await?;
    sleep(CONFIRM_DELAY).await;
    if before.is_empty() {
        return Ok(());
    }
    for stale in list().await?.iter().filter(|interface| before.contains(interface)) {
        let interface = &stale.ifname;
        ip(&["link", "delete", "dev", interface]).await?;
        warn!(interface, "deleted a VXLAN interface that the Docker Engine left behind");
    }
    Ok(())
}

/// Returns the names of this machine's network interfaces that match the engine's pattern for VXLAN
/// interfaces.
fn engine_like_names() -> Vec<String> {
    let table = fs::read("/proc/self/net/dev").unwrap_or_default();
    let table = String::from_utf8_lossy(&table);
    let names = table.lines().filter_map(|line| Some(line.split_once(':')?.0.trim()));
    names.filter(|name| id_in_name(name).is_some()).map(str::to_owned).collect()
}

/// Skips other entries: old versions of `ip` print `{}` for each interface of another type.
fn unused_of_engine(json: &[u8]) -> anyhow::Result<Vec<Interface>> {
    let entries: Vec<Value> =
        serde_json::from_slice(json).context("cannot read the output of `ip -json link`")?;
    let interfaces = entries.iter().filter_map(|entry| Interface::deserialize(entry).ok());
    Ok(interfaces.filter(|interface| interface.is_of_engine() && interface.is_unused()).collect())
}

/// Parses the VXLAN ID from an interface name. The engine's names consist of `vx-`, the VXLAN ID in
/// six hexadecimal digits, `-`, and five characters of the network's ID.
fn id_in_name(name: &str) -> Option<u32> {
    let (id, network) = name.strip_prefix("vx-")?.split_once('-')?;
    u32::from_str_radix(id, 16).ok().filter(|_| (id.len(), network.len()) == (6, 5))
}

async fn ip(arguments: &[&str]) -> anyhow::Result<Vec<u8>> {
    let mut command = Command::new("ip");
    command.args(arguments);
    let output = spawn_blocking(move || command.output()).await?;
    let output = output.context("cannot run `ip`; install iproute2, and check skepd's PATH")?;
    let (command, error) = (arguments.join(" "), String::from_utf8_lossy(&output.stderr));
    ensure!(output.status.success(), "`ip {command}` failed: {}", error.trim());
    Ok(output.stdout)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_unused_interfaces_of_the_engine_can_be_stale() {
        let settings = json!({ "id": 0x100a, "proxy": true, "l2miss": true, "l3miss": true });
        for (field, value, expected) in [
            ("flags", json!(["BROADCAST"]), 1),
            ("flags", json!(["BROADCAST", "UP"]), 0),
            ("master", json!("br0"), 0),
            ("ifname", json!("vxlan.calico"), 0),
            ("ifname", json!("vx-00100a-lan"), 0),
            ("ifname", json!("vx-004106-site1"), 0),
            ("linkinfo", json!({ "info_data": { "id": 0x100a } }), 0),
        ] {
            let mut interface = json!({
                "ifindex": 5, "ifname": "vx-00100a-xt8r2", "flags": [], "linkinfo": { "info_data": settings },
            });
            interface[field] = value;
            let found = unused_of_engine(json!([{}, interface]).to_string().as_bytes()).unwrap();
            assert_eq!(found.len(), expected, "{interface}");
        }
    }
}
