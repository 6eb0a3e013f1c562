//! Deletes the VXLAN interfaces that the engine leaves behind.
//!
//! The engine creates the interface of an overlay network in the machine's network namespace, and moves it to the
//! network's own. To remove it, it moves it back first. If the engine exits at that moment, as it may in any restart, the
//! interface stays. From then on the engine rejects every task of the network, until the machine reboots.

use std::{collections::BTreeSet, fs, process::Command, time::Duration};

use anyhow::{Context as _, ensure};
use serde::Deserialize;
use tokio::{task::spawn_blocking, time::sleep};
use tracing::warn;

/// An interface is stale if two checks in a row find it. The engine moves one that it uses within milliseconds.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// Delay after a failure, which usually lasts until an operator acts.
const RETRY_DELAY: Duration = Duration::from_secs(15);

/// A VXLAN interface, as `ip -json link` prints it.
#[derive(Debug, Deserialize)]
struct Interface {
    /// It tells two interfaces with the same name apart.
    ifindex: u32,
    ifname: String,
    flags: Vec<String>,
    master: Option<String>,
}

impl Interface {
    fn is_unused(&self) -> bool {
        self.master.is_none() && !self.flags.iter().any(|flag| flag == "UP")
    }
}

/// The indexes of the engine's unused interfaces at the last check.
#[derive(Debug, Default)]
struct Unused(BTreeSet<u32>);

impl Unused {
    /// Records a check, and returns the names of the interfaces that were unused at the one before too.
    fn record(&mut self, mut interfaces: Vec<Interface>) -> Vec<String> {
        interfaces.retain(|interface| is_engine_name(&interface.ifname) && interface.is_unused());
        let now = interfaces.iter().map(|interface| interface.ifindex).collect();
        let before = std::mem::replace(&mut self.0, now);
        let stale = interfaces.into_iter().filter(|interface| before.contains(&interface.ifindex));
        stale.map(|interface| interface.ifname).collect()
    }
}

/// Deletes stale interfaces while the engine is in the daemon's swarm. Never returns; safe to drop.
pub async fn run(is_engine_in_swarm: impl Fn() -> bool) {
    let mut unused = Unused::default();
    loop {
        sleep(CHECK_INTERVAL).await;
        if !is_engine_in_swarm() {
            unused = Unused::default();
        } else if let Err(error) = check(&mut unused).await {
            let error = format!("{error:#}");
            warn!(failing = "stale-vxlan", %error, "cannot delete a VXLAN interface that the Docker Engine left behind");
            sleep(RETRY_DELAY).await;
        }
    }
}

async fn check(unused: &mut Unused) -> anyhow::Result<()> {
    for interface in unused.record(spawn_blocking(list).await??) {
        let name = interface.clone();
        spawn_blocking(move || ip(&["link", "delete", "dev", &name])).await??;
        warn!(interface, "deleted a VXLAN interface that the Docker Engine left behind");
    }
    Ok(())
}

/// The VXLAN interfaces of this machine. Usually none has a name of the engine, and then no process is started.
fn list() -> anyhow::Result<Vec<Interface>> {
    let table = fs::read("/proc/self/net/dev").unwrap_or_default();
    let table = String::from_utf8_lossy(&table);
    let mut names = table.lines().filter_map(|line| Some(line.split_once(':')?.0.trim()));
    if !names.any(is_engine_name) {
        return Ok(Vec::new());
    }
    parse(&ip(&["-json", "link", "show", "type", "vxlan"])?)
}

/// Skips other entries: old versions of `ip` print `{}` for each interface of another type.
fn parse(json: &[u8]) -> anyhow::Result<Vec<Interface>> {
    let entries: Vec<serde_json::Value> =
        serde_json::from_slice(json).context("cannot read the output of `ip -json link`")?;
    Ok(entries.into_iter().filter_map(|entry| serde_json::from_value(entry).ok()).collect())
}

/// Whether it is `vx-`, a VXLAN ID in six hexadecimal digits, `-`, and the start of a network ID.
fn is_engine_name(name: &str) -> bool {
    let parts = name.strip_prefix("vx-").and_then(|rest| rest.split_once('-'));
    parts.is_some_and(|(id, network)| {
        (id.len(), network.len()) == (6, 5)
            && id.bytes().all(|byte| byte.is_ascii_hexdigit())
            && network.bytes().all(|byte| byte.is_ascii_alphanumeric())
    })
}

fn ip(arguments: &[&str]) -> anyhow::Result<Vec<u8>> {
    let output = Command::new("ip").args(arguments).output();
    let output = output.context("cannot run `ip`; install iproute2")?;
    let (command, error) = (arguments.join(" "), String::from_utf8_lossy(&output.stderr));
    ensure!(output.status.success(), "`ip {command}` failed: {}", error.trim());
    Ok(output.stdout)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn down(ifindex: u32, ifname: &str) -> Interface {
        Interface { ifindex, ifname: ifname.into(), flags: vec!["BROADCAST".into()], master: None }
    }

    #[test]
    fn an_interface_is_stale_if_two_checks_in_a_row_find_it() {
        let (mut unused, name) = (Unused::default(), "vx-001001-xt8r2");
        assert!(unused.record(vec![down(5, name)]).is_empty());
        // The engine has created it again for another task.
        assert!(unused.record(vec![down(6, name)]).is_empty());
        assert!(unused.record(Vec::new()).is_empty());
        assert!(unused.record(vec![down(6, name)]).is_empty());
        assert_eq!(unused.record(vec![down(6, name)]), [name]);
    }

    #[test]
    fn interfaces_in_use_and_those_of_other_programs_are_never_stale() {
        let listed = json!([
            {},
            { "ifindex": 1, "ifname": "vx-001001-abcde", "flags": ["UP"] },
            { "ifindex": 2, "ifname": "vx-001002-abcde", "flags": [], "master": "br0" },
            { "ifindex": 3, "ifname": "vxlan.calico", "flags": [] },
            { "ifindex": 4, "ifname": "vx-office-lan01", "flags": [] },
            { "ifindex": 5, "ifname": "vx-100-lan", "flags": [] },
            { "ifindex": 6, "ifname": "vx-00100a-abcde", "flags": [] },
        ]);
        let interfaces = || parse(listed.to_string().as_bytes()).unwrap();
        let mut unused = Unused::default();
        unused.record(interfaces());
        assert_eq!(unused.record(interfaces()), ["vx-00100a-abcde"]);
    }
}
