//! The engine's process, and those of its options that its API does not show.

use std::{fs, io::ErrorKind, path::PathBuf};

use serde_json::Value;

const DEFAULT_CONFIG_FILE: &str = "/etc/docker/daemon.json";

/// A `dockerd` in the network namespace of this daemon.
#[derive(Clone, Copy, PartialEq)]
pub struct Dockerd {
    pid: u32,
}

/// The firewall backend to which the engine writes its rules.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Firewall {
    Iptables,
    Nftables,
    /// The engine writes no rules, because it runs with `iptables=false`.
    None,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Options {
    pub firewall: Firewall,
    /// Whether `docker-proxy` serves the ports in the mode `host` that no NAT rule takes.
    pub has_userland_proxy: bool,
}

impl Dockerd {
    /// Searches all processes, and blocks. The peer of the engine's socket may be systemd.
    pub fn find() -> Option<Dockerd> {
        let entries = fs::read_dir("/proc").ok()?.flatten();
        let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        pids.map(|pid| Dockerd { pid }).find(Dockerd::is_here)
    }

    /// Returns whether the PID still belongs to a `dockerd` in this process's network namespace.
    pub fn is_here(&self) -> bool {
        let namespace = |process: &str| fs::read_link(format!("/proc/{process}/ns/net")).ok();
        fs::read(format!("/proc/{}/comm", self.pid)).is_ok_and(|name| name == b"dockerd\n")
            && namespace(&self.pid.to_string()).is_some_and(|its| Some(its) == namespace("self"))
    }

    /// Returns the folder of the process in `/proc`.
    pub fn proc_folder(self) -> PathBuf {
        format!("/proc/{}", self.pid).into()
    }

    /// Returns the engine's options, or `None` if they cannot be read.
    pub fn options(self) -> Option<Options> {
        self.read(Options::parse)
    }

    /// Whether it has no limit of its own for logs. False if that cannot be read.
    pub fn has_no_log_limit(self) -> bool {
        self.read(has_no_log_limit) == Some(true)
    }

    /// Returns the address or interface that the engine advertises in a swarm by default.
    pub fn default_advertise_addr(self) -> Option<String> {
        self.read(default_advertise_addr)?
    }

    /// Parses its arguments and its configuration file.
    fn read<T>(self, parse: fn(&[&str], &Value) -> T) -> Option<T> {
        let command_line = fs::read_to_string(format!("/proc/{}/cmdline", self.pid)).ok()?;
        let arguments = Vec::from_iter(command_line.split('\0'));
        let path = text_flag(&arguments, "--config-file").unwrap_or(DEFAULT_CONFIG_FILE);
        let base = if path.starts_with('/') { "root" } else { "cwd" };
        let config = match fs::read(format!("/proc/{}/{base}/{path}", self.pid)) {
            Ok(json) if json.trim_ascii().is_empty() => Value::Null,
            Ok(json) => serde_json::from_slice(&json).ok()?,
            Err(error) if error.kind() == ErrorKind::NotFound => Value::Null,
            Err(_) => return None,
        };
        Some(parse(&arguments, &config))
    }
}

impl Options {
    fn parse(arguments: &[&str], config: &Value) -> Options {
        let is_off = |name: &str| {
            let prefix = format!("--{name}=");
            let flag = arguments.iter().rev().find_map(|argument| argument.strip_prefix(&prefix));
            config[name] == false
                || matches!(flag, Some("0" | "f" | "F" | "false" | "False" | "FALSE"))
        };
        let backend =
            text_flag(arguments, "--firewall-backend").or(config["firewall-backend"].as_str());
        let firewall = match backend {
            _ if is_off("iptables") => Firewall::None,
            Some("nftables") => Firewall::Nftables,
            _ => Firewall::Iptables,
        };
        Options { firewall, has_userland_proxy: !is_off("userland-proxy") }
    }
}

/// Options for labels and tags do not count: the engine adds them to those of a task.
fn has_no_log_limit(arguments: &[&str], config: &Value) -> bool {
    let is_limit = |option: &str| option.contains("max-size") || option.contains("max-file");
    let mut stored = config["log-opts"].as_object().into_iter().flat_map(|options| options.keys());
    !arguments.iter().any(|word| is_limit(word)) && !stored.any(|name| is_limit(name))
}

fn default_advertise_addr(arguments: &[&str], config: &Value) -> Option<String> {
    let flag = text_flag(arguments, "--swarm-default-advertise-addr");
    let addr = flag.or(config["swarm-default-advertise-addr"].as_str())?;
    (!addr.is_empty()).then(|| addr.to_owned())
}

/// Returns the value of the flag `--name=value` or `--name value`.
fn text_flag<'a>(arguments: &[&'a str], name: &str) -> Option<&'a str> {
    let joined = arguments.iter().find_map(|word| word.strip_prefix(name)?.strip_prefix('='));
    joined.or_else(|| arguments.iter().skip_while(|word| **word != name).nth(1).copied())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_limit_for_logs_comes_from_flags_and_from_the_file() {
        assert!(has_no_log_limit(&["dockerd"], &json!({ "log-opts": { "tag": "a" } })));
        assert!(!has_no_log_limit(&["--log-opt", "max-size=1g"], &Value::Null));
        assert!(!has_no_log_limit(&[], &json!({ "log-opts": { "max-size": "1g" } })));
    }

    #[test]
    fn the_default_address_comes_from_a_flag_or_from_the_file() {
        for (flags, config, expected) in [
            ("--swarm-default-advertise-addr eth1", Value::Null, Some("eth1")),
            ("", json!({ "swarm-default-advertise-addr": "192.0.2.1" }), Some("192.0.2.1")),
            ("", json!({ "swarm-default-advertise-addr": "" }), None),
            ("", Value::Null, None),
        ] {
            let flags: Vec<&str> = flags.split(' ').collect();
            assert_eq!(default_advertise_addr(&flags, &config).as_deref(), expected, "{config}");
        }
    }

    #[test]
    fn options_come_from_flags_and_from_the_file() {
        for (flags, config, firewall, has_userland_proxy) in [
            ("-H fd://", Value::Null, Firewall::Iptables, true),
            ("--iptables --ip6tables=false", json!({}), Firewall::Iptables, true),
            ("--iptables=false", json!({}), Firewall::None, true),
            ("", json!({ "iptables": false }), Firewall::None, true),
            ("--firewall-backend nftables", json!({}), Firewall::Nftables, true),
            ("--firewall-backend=nftables", json!({}), Firewall::Nftables, true),
            ("", json!({ "firewall-backend": "nftables" }), Firewall::Nftables, true),
            ("--userland-proxy=0", json!({}), Firewall::Iptables, false),
            ("", json!({ "userland-proxy": false }), Firewall::Iptables, false),
        ] {
            let options = Options::parse(&Vec::from_iter(flags.split(' ')), &config);
            assert_eq!(options, Options { firewall, has_userland_proxy }, "{flags} {config}");
        }
    }
}
