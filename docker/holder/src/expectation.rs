//! Decides whether the guests of an owner without a health check wait for a full tunnel.
//!
//! The network of a VPN client that is still connecting looks like that of a program that never
//! makes a tunnel. So the owner's processes and its earlier tunnels count too. Only an owner that
//! shows no sign of a tunnel gets a timeout.

use std::{
    fs,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    io,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use serde_json::{Value, json};
use skep_docker_types::{Container, SERVICE_ID_LABEL, Top, holder::HolderPlan};

use crate::{RUN_MOUNT, config, engine::Engine, folder::create_private, log};

/// The folder below `/run` with a file for each service that has had a full tunnel.
pub const TUNNELS: &str = "skep/held/tunnels";
/// How long guests wait for any sign of a tunnel.
const SIGN_TIMEOUT: Duration = Duration::from_secs(30);
/// How long guests wait for a route for all traffic, once a tunnel has an address.
const ROUTE_TIMEOUT: Duration = Duration::from_secs(15);
/// The interval between listings of the processes, for each of which the engine runs `ps`.
const PROCESSES_INTERVAL: Duration = Duration::from_secs(2);
/// Programs that make a tunnel, possibly only when their server has answered.
const CLIENTS: [&str; 10] = [
    "charon",
    "gluetun-entrypoint",
    "netbird",
    "openconnect",
    "openfortivpn",
    "openvpn",
    "vpnc",
    "warp-svc",
    "wg-quick",
    "wireguard-go",
];

/// The earlier full tunnels of a service on this machine.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Earlier {
    #[default]
    None,
    WithOtherSettings,
    WithTheseSettings,
}

/// What the owner's processes show.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Processes {
    #[default]
    Other,
    Client,
    /// Tailscale in user space, which never makes a tunnel.
    UserSpace,
}

impl Processes {
    fn of(commands: &[&str]) -> Processes {
        let words = || commands.iter().flat_map(|command| command.split([' ', ';']));
        let has = |program: &str| words().any(|word| word.rsplit('/').next() == Some(program));
        if CLIENTS.into_iter().any(has) {
            Processes::Client
        } else if words().any(|word| word.ends_with("userspace-networking")) {
            Processes::UserSpace
        } else if has("tailscaled") {
            Processes::Client
        } else {
            Processes::Other
        }
    }
}

/// The signs of a tunnel that does not carry all traffic yet.
#[derive(Clone, Copy, Debug, Default)]
struct Signs {
    earlier: Earlier,
    processes: Processes,
    /// For how long a tunnel has had an address.
    up_for: Option<Duration>,
    waited: Duration,
}

impl Signs {
    fn promise_full_tunnel(&self) -> bool {
        match (self.earlier, self.processes, self.up_for) {
            (Earlier::WithTheseSettings, ..) => true,
            (_, Processes::UserSpace, _) => false,
            (.., Some(up_for)) => up_for < ROUTE_TIMEOUT,
            (Earlier::WithOtherSettings, ..) | (_, Processes::Client, _) => true,
            (Earlier::None, Processes::Other, None) => self.waited < SIGN_TIMEOUT,
        }
    }
}

/// What is known about the tunnel of one container.
pub struct Expectation {
    container_id: String,
    has_health_check: bool,
    has_device: bool,
    /// The service's file in [`TUNNELS`], and its content for the present settings.
    file: PathBuf,
    settings: String,
    processes: Processes,
    listed_at: Option<Instant>,
    up_since: Option<Instant>,
}

impl Expectation {
    pub fn new(
        holder: &Container,
        plan: &HolderPlan,
        id: &str,
        has_health_check: bool,
    ) -> Expectation {
        let service = holder.label(SERVICE_ID_LABEL).unwrap_or_default();
        // The hash is stored, so its input keeps the form that the engine's JSON has.
        let process = plan.typed_config();
        let settings = [&holder.config.env, &process.entrypoint, &process.cmd];
        let mut hasher = DefaultHasher::new();
        settings.map(|it| json!((!it.is_empty()).then_some(it)).to_string()).hash(&mut hasher);
        let is_wireguard = config::has_wg_quick_sysctl(holder);
        Expectation {
            container_id: id.to_owned(),
            has_health_check,
            has_device: config::has_tun_device(holder, plan),
            file: Path::new(RUN_MOUNT).join(TUNNELS).join(service),
            settings: hasher.finish().to_string(),
            processes: if is_wireguard { Processes::Client } else { Processes::Other },
            listed_at: None,
            up_since: None,
        }
    }

    /// Whether guests must still wait, after they have `waited` without a full tunnel. `is_up` says
    /// whether a tunnel has an address.
    pub fn must_wait(&mut self, is_up: bool, waited: Duration) -> bool {
        let earlier = match fs::read_to_string(&self.file) {
            Ok(settings) if settings == self.settings => Earlier::WithTheseSettings,
            Ok(_) => Earlier::WithOtherSettings,
            Err(_) => Earlier::None,
        };
        let may_be_vpn = self.has_device
            || self.processes != Processes::Other
            || earlier == Earlier::WithTheseSettings;
        if self.has_health_check || !may_be_vpn {
            return false;
        }

        if waited < SIGN_TIMEOUT + PROCESSES_INTERVAL {
            self.list_processes();
        }
        self.up_since = is_up.then(|| self.up_since.unwrap_or_else(Instant::now));
        let up_for = self.up_since.map(|since| since.elapsed());
        Signs { earlier, processes: self.processes, up_for, waited }.promise_full_tunnel()
    }

    /// A client that has been seen still counts when it has ended, since a script may repeat it.
    fn list_processes(&mut self) {
        if self.listed_at.is_some_and(|at| at.elapsed() < PROCESSES_INTERVAL) {
            return;
        }
        let request = format!("GET /containers/{}/top", self.container_id);
        let found = match Engine::mounted().ask::<Top>(&request, &Value::Null) {
            Ok(table) => {
                let commands = table.processes.iter().filter_map(|row| row.last());
                Processes::of(&Vec::from_iter(commands.map(String::as_str)))
            }
            Err(error) => {
                if self.processes != Processes::Client {
                    log(format_args!("cannot list the processes, so one may be a VPN: {error}"));
                }
                Processes::Client
            }
        };
        if found != Processes::Other {
            self.processes = found;
        }
        self.listed_at = Some(Instant::now());
    }

    /// Records that the service has a full tunnel, for its later tasks.
    pub fn record_full_tunnel(&self) -> io::Result<()> {
        create_private(&Path::new(RUN_MOUNT).join(TUNNELS))?;
        fs::write(&self.file, &self.settings)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guests_wait_only_while_a_full_tunnel_may_still_come() {
        use Earlier::{None as First, WithOtherSettings as Changed, WithTheseSettings as Same};
        let tailscale = "tailscaled --socket=/tmp/tailscaled.sock";
        let in_user_space = "tailscaled --tun=userspace-networking";
        for (case, earlier, command, up_for, waited, expected) in [
            ("a script may still start a VPN", First, "sh /init", None, 29, true),
            ("the device is not used", First, "sh /init", None, 30, false),
            ("Tailscale in user space", First, in_user_space, None, 0, false),
            ("Tailscale is signing in", First, tailscale, None, 900, true),
            ("Tailscale may get an exit node", First, tailscale, Some(14), 900, true),
            ("Tailscale has only peers", First, tailscale, Some(15), 15, false),
            ("OpenVPN has no answer", First, "/usr/sbin/openvpn --config a", None, 900, true),
            ("OpenVPN is a server", First, "/usr/sbin/openvpn --config a", Some(15), 15, false),
            ("an unknown VPN is slow this time", Same, "vpn", None, 900, true),
            ("its routes are late", Same, "vpn", Some(900), 900, true),
            ("it has another server now", Changed, "vpn", None, 900, true),
            ("the exit node was turned off", Changed, tailscale, Some(15), 15, false),
            ("Tailscale has moved to user space", Changed, in_user_space, None, 0, false),
        ] {
            let signs = Signs {
                earlier,
                processes: Processes::of(&["init", command]),
                up_for: up_for.map(Duration::from_secs),
                waited: Duration::from_secs(waited),
            };
            assert_eq!(signs.promise_full_tunnel(), expected, "{case}");
        }
    }
}
