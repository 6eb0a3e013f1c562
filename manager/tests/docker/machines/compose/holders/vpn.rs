//! A VPN and its guest under faults. Like WireGuard, the tunnel is an interface of the kernel. It
//! comes up late, and is removed when its container is stopped. The guest keeps sending meanwhile.

use std::{env, thread};

use rand::{SeedableRng as _, rngs::StdRng, seq::SliceRandom as _};
use tokio::task::block_in_place;

use super::Home;
use crate::docker::machines::machine::{IMAGE, Machine, eventually};

/// Nothing is sent to these addresses, because the machine counts and drops their packets.
const SITE: &str = "203.0.113.9";
const PEER: &str = "100.64.0.2";
const VPN_SERVER: &str = "203.0.113.1";
/// The routes with which OpenVPN sends all traffic into its tunnel.
const ALL_TRAFFIC: &str =
    "real-ip route add 0.0.0.0/1 dev wg0; real-ip route add 128.0.0.0/1 dev wg0";
/// The most machines that run at a time.
const MACHINES_MAX: u64 = 5;

#[derive(Clone, Copy, Debug)]
enum Fault {
    KillHolder(&'static str),
    KillContainer(&'static str),
    /// The holder is killed while no daemon can notice.
    KillDaemonAndHolder(&'static str),
    KillDaemon,
    KillEngine,
    RestartEngine,
    CutPower,
}

const FAULTS: [Fault; 10] = [
    Fault::KillHolder("vpn"),
    Fault::KillHolder("guest"),
    Fault::KillContainer("vpn"),
    Fault::KillContainer("guest"),
    Fault::KillDaemonAndHolder("vpn"),
    Fault::KillDaemonAndHolder("guest"),
    Fault::KillDaemon,
    Fault::KillEngine,
    Fault::RestartEngine,
    Fault::CutPower,
];

/// Gives the machine an image with `ip` of iproute2, and the rules that count packets.
pub fn prepare(home: &Home) {
    home.0.sh(&format!(
        "set -e; mkdir root; cd root; ip=$(realpath $(which ip))
         docker export $(docker create {IMAGE} sh) | tar -x
         cp --parents --dereference $(ldd $ip | grep -oP '(=> |^\\t)\\K/\\S+') .; cp $ip bin/real-ip
         tar -c . | docker import - 127.0.0.1:1/vpn:1; docker container prune --force
         for address in {SITE} {VPN_SERVER}; do iptables -t raw -A PREROUTING -d $address -j DROP; done"
    ));
}

/// Returns the two services and the start of the volumes. Each container keeps writing a number of
/// its own to a file, which shows if two of a service have run at once.
pub fn services(release: u32) -> String {
    let sign = "id=$$(cat /proc/sys/kernel/random/uuid); while sleep .05; do echo $$id >> /data/$$0; done &";
    format!(
        r#"
  vpn:
    <<: *all
    image: 127.0.0.1:1/vpn:1
    stop_signal: TERM
    cap_add: [NET_ADMIN]
    devices: [/dev/net/tun]
    environment: [RELEASE={release}]
    volumes: ['vpn:/data']
    healthcheck: {{test: 'ip route | grep -q wg0', interval: 200ms, retries: 50}}
    command:
      - sh
      - -c
      - |
        trap 'ip link del wg0; sleep 1; exit 0' TERM; {sign}
        sleep 1; real-ip link add wg0 type vxlan id 9 remote {VPN_SERVER} dstport 1194
        real-ip link set wg0 arp off up; set -- $$(real-ip route show default)
        ip route add {VPN_SERVER} via $$3; {ALL_TRAFFIC}; wait
      - runs
  guest:
    <<: *all
    stop_signal: TERM
    network_mode: service:vpn
    volumes: ['guest:/data']
    command:
      - sh
      - -c
      - |
        trap 'sleep 1; exit 0' TERM; {sign}
        while :; do ping -q -i .005 {SITE} 2> /dev/null; sleep .02; done & wait
      - runs
volumes:
  vpn: {{}}
  guest: {{}}"#
    )
}

fn packets(home: &Home, address: &str) -> u64 {
    let rules = home.sh("iptables -t raw -nvxL PREROUTING");
    let rule = rules.lines().find(|rule| rule.contains(address)).unwrap();
    rule.split_whitespace().next().unwrap().parse().unwrap()
}

/// Returns the number of the guest's requests outside the tunnel.
pub fn leaks(home: &Home) -> u64 {
    packets(home, SITE)
}

#[track_caller]
pub fn wait_for_traffic(home: &Home) {
    // A new interface sends a few packets by itself.
    let enough = packets(home, VPN_SERVER) + 20;
    eventually("requests in the tunnel", || match packets(home, VPN_SERVER) {
        count if count > enough => Ok(()),
        _ => Err(home.0.try_sh("skep stack ps --no-trunc home; skep logs -p home --tail 5").1),
    });
}

/// The commands with which OpenVPN and `wg-quick` route all traffic into a tunnel, and take it out.
const ROUTINGS: [[&str; 2]; 2] = [
    [ALL_TRAFFIC, "real-ip link set wg0 down; real-ip link set wg0 up"],
    [
        "real-ip route add default dev wg0 table 9; real-ip rule add not fwmark 9 table 9
         real-ip rule add table main suppress_prefixlength 0",
        "real-ip rule del table 9; real-ip rule del table main suppress_prefixlength 0",
    ],
];

#[tokio::test(flavor = "multi_thread")]
async fn guests_send_nothing_while_the_tunnel_is_gone_and_return_with_it() {
    let Some(home) = Home::start().await else { return };
    prepare(&home);
    // The tunnel has only the route to a peer at first. The owner stays healthy without routes.
    let peer = format!("{PEER} dev wg0");
    let services = services(1).replace(ALL_TRAFFIC, &format!("ip route add {peer}"));
    home.save(&services.replace("grep -q wg0'", "grep -q wg0 && touch /up; test -e /up'"));
    home.sh("skep up --quiet");
    let in_vpn = |line: &str| home.sh(&format!("skep exec vpn sh -ec '{line}'"));
    let gateway = in_vpn("real-ip route show default").split(' ').nth(2).unwrap().to_owned();
    let takes_default_route =
        |words: &str| in_vpn(&format!("real-ip route get {words} 2>&1; true")).contains(&gateway);
    assert!(takes_default_route("192.0.2.1"), "the tunnel is only for the peer so far");
    assert!(!in_vpn("real-ip rule").contains("unreachable"));
    in_vpn(&format!("ip route del {peer}"));
    assert!(takes_default_route(PEER));

    for (round, [add, remove]) in ROUTINGS.into_iter().enumerate() {
        in_vpn(add);
        wait_for_traffic(&home);
        home.until("skep exec vpn real-ip rule", "unreachable");
        if round == 0 {
            home.sh("iptables -t raw -Z");
        }
        let guest = home.real("guest");

        in_vpn(remove);
        assert!(takes_default_route("192.0.2.1 mark 9"), "WireGuard can connect again at once");
        home.until(&format!("docker ps -aq | grep {guest} || echo gone"), "gone");
        home.until("skep exec vpn real-ip rule | grep unreachable || echo open", "open");

        assert!(takes_default_route("192.0.2.1"));
        assert_eq!((leaks(&home), home.real("guest")), (0, String::new()), "{add}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_health_check_guests_wait_for_the_tunnel_and_its_loss_restarts_the_owner() {
    let Some(home) = Home::start().await else { return };
    prepare(&home);
    let services = services(1).replace("sleep 1; real-ip", "sleep 4; real-ip");
    home.save(
        &Vec::from_iter(services.lines().filter(|it| !it.contains("healthcheck"))).join("\n"),
    );
    home.sh("skep up --quiet");
    wait_for_traffic(&home);
    let owner = home.real("vpn");

    home.sh("skep exec vpn real-ip link del wg0");
    home.until("skep logs vpn", "its tunnel has not come back");
    wait_for_traffic(&home);

    assert_ne!(home.real("vpn"), owner);
    assert_eq!(leaks(&home), 0);
    home.until("ls /var/lib/skep/holder/tunnels | wc -l", "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn guests_start_without_a_full_tunnel_unless_a_vpn_client_is_connecting() {
    let Some(home) = Home::start().await else { return };
    prepare(&home);
    let mesh =
        "real-ip link add ts0 type veth; ip link set ts0 up; ip route add 100.64.0.2 dev ts0";
    let owners = [
        ("userspace", "true --tun=userspace-networking"),
        ("mesh", &format!("true tailscaled; {mesh}")),
        ("unused", "true"),
        ("slow", "true openvpn"),
    ];
    let services = owners.map(|(name, script)| {
        format!(
            "
  {name}: {{<<: *all, image: '127.0.0.1:1/vpn:1', cap_add: [NET_ADMIN], devices: [/dev/net/tun],
    command: [sh, -c, '{script}; sleep 9999 & wait']}}
  {name}-guest: {{<<: *all, network_mode: 'service:{name}'}}"
        )
    });
    home.save(&services.concat());
    home.sh("skep up --quiet --detach");
    let wait_for_guest =
        |name| home.until(&format!("skep exec {name}-guest echo $((6 * 7))"), "42");

    wait_for_guest("userspace");
    assert_eq!(home.real("unused-guest"), "", "it still waits for a sign of a tunnel");
    wait_for_guest("mesh");
    let guest = home.real("mesh-guest");
    home.sh("skep exec mesh ip route del 100.64.0.2");
    wait_for_guest("unused");

    home.until("skep logs slow", "the guests wait for a tunnel");
    assert_eq!([home.real("mesh-guest"), home.real("slow-guest")], [guest, String::new()]);
}

fn cause(home: &Home, fault: Fault) {
    let machine = &home.0;
    match fault {
        Fault::KillHolder(key) => drop(home.sh(&format!("docker kill {}", home.holder(key)))),
        Fault::KillContainer(key) => drop(home.sh(&format!("docker kill {}", home.real(key)))),
        Fault::KillDaemonAndHolder(key) => {
            machine.kill_skepd();
            cause(home, Fault::KillHolder(key));
            machine.start_skepd(&[]);
        }
        Fault::KillDaemon => {
            machine.kill_skepd();
            machine.start_skepd(&[]);
        }
        Fault::KillEngine => {
            home.sh("kill -KILL $(cat /run/docker.pid)");
            machine.restart_engine();
        }
        Fault::RestartEngine => machine.restart_engine(),
        Fault::CutPower => {
            machine.host().kill().unwrap();
            machine.kill_skepd();
            machine.host().start().unwrap();
            machine.start_skepd(&[]);
            machine.host().wait_until_up().unwrap();
        }
    }
}

fn run_sequence(home: &Home, seed: u64) {
    let mut faults = FAULTS;
    faults.shuffle(&mut StdRng::seed_from_u64(seed));
    for fault in faults {
        let before = [home.real("vpn"), home.real("guest")];
        cause(home, fault);

        let replaced = match fault {
            Fault::KillDaemon => &before[..0],
            Fault::KillHolder("guest")
            | Fault::KillContainer("guest")
            | Fault::KillDaemonAndHolder("guest") => &before[1..],
            _ => &before[..],
        };
        for id in replaced {
            home.until(&format!("docker ps -aq | grep {id} || echo gone"), "gone");
        }
        wait_for_traffic(home);
        home.wait_for_held(2);
        home.until("docker ps -q -f health=healthy -f label=skep.container | wc -l", "2");

        let context = format!("seed {seed}, {fault:?}");
        let kept = &before[..2 - replaced.len()];
        assert_eq!(&[home.real("vpn"), home.real("guest")][..kept.len()], kept, "{context}");
        assert_eq!(leaks(home), 0, "{context}");
        let doubled =
            "for runs in ../docker/volumes/home_*/_data/runs; do uniq $runs | sort | uniq -d; done";
        assert_eq!(home.sh(doubled), "", "{context}");
    }
}

/// A sequence has each fault once. `SKEP_TEST_SEQUENCES` sets their number.
#[tokio::test(flavor = "multi_thread")]
async fn no_fault_leaves_or_doubles_a_container_or_lets_a_request_past_the_tunnel() {
    let sequences: u64 = env::var("SKEP_TEST_SEQUENCES").map_or(1, |text| text.parse().unwrap());
    let count = sequences.min(MACHINES_MAX);
    let Some(machines) = Machine::start(count.try_into().unwrap()).await else { return };

    let run = |(first, machine): (u64, Machine)| {
        let home = Home::on(machine);
        prepare(&home);
        home.save(&services(1));
        home.sh("skep up --quiet");
        wait_for_traffic(&home);
        (first..sequences)
            .step_by(MACHINES_MAX as usize)
            .for_each(|seed| run_sequence(&home, seed));
    };
    block_in_place(|| {
        thread::scope(|scope| {
            (0..).zip(machines).for_each(|each| drop(scope.spawn(move || run(each))))
        });
    });
}
