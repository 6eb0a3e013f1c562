//! Network faults between hosts. Packets are dropped silently, as by a broken cable or a firewall.

use super::{NetworkError, NetworkHost, subnet::ip};
use crate::command::run;

impl NetworkHost {
    /// Drops packets from `peer`. Packets to it still arrive.
    pub fn drop_from(&self, peer: &NetworkHost) -> Result<(), NetworkError> {
        self.drop_incoming(&["--source", &peer.addr.to_string()])
    }

    /// Drops this share of incoming packets at random.
    pub fn lose_incoming(&self, share: f64) -> Result<(), NetworkError> {
        let probability = share.to_string();
        self.drop_incoming(&[
            "--match",
            "statistic",
            "--mode",
            "random",
            "--probability",
            &probability,
        ])
    }

    /// Holds a transfer in its middle: after 8 MB, drops the large incoming packets that match
    /// these options of iptables.
    pub fn stall_transfer(&self, which: &str) -> Result<(), NetworkError> {
        for action in ["--match quota --quota 8000000 --jump ACCEPT", "--jump DROP"] {
            let rule = format!("--append INPUT {which} --match length --length 1000: {action}");
            self.iptables(&Vec::from_iter(rule.split(' ')))?;
        }
        Ok(())
    }

    /// Whether a packet was dropped since the last [`heal`](Self::heal).
    pub fn has_dropped(&self) -> Result<bool, NetworkError> {
        let list = ["--wait", "--list", "INPUT", "--verbose", "--numeric"];
        let rules = run(self.command("iptables").args(list))?;
        // Each rule begins with its number of packets.
        Ok(rules.lines().any(|rule| rule.contains(" DROP ") && !rule.trim().starts_with("0 ")))
    }

    /// Stops dropping packets.
    pub fn heal(&self) -> Result<(), NetworkError> {
        self.iptables(&["--flush", "INPUT"])
    }

    /// Disconnects the host.
    pub fn unplug(&self) -> Result<(), NetworkError> {
        self.set_cable("down")
    }

    /// Connects the host again.
    pub fn plug_in(&self) -> Result<(), NetworkError> {
        self.set_cable("up")
    }

    fn drop_incoming(&self, which: &[&str]) -> Result<(), NetworkError> {
        let append = ["--append", "INPUT", "--in-interface", "eth0"];
        self.iptables(&[&append[..], which, &["--jump", "DROP"]].concat())
    }

    fn iptables(&self, arguments: &[&str]) -> Result<(), NetworkError> {
        run(self.command("iptables").arg("--wait").args(arguments))?;
        Ok(())
    }

    fn set_cable(&self, state: &str) -> Result<(), NetworkError> {
        ip(&["-n", &self.bridge, "link", "set", &self.port, state])
    }
}
