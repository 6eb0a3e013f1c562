//! Ports on one address beside those of Compose, and while `skepd` or the rules are gone.

use std::fs;

use super::holders::Home;
use crate::docker::machines::machine::IMAGE;

/// Answers each line and each datagram with `$NAME`, the client's address, and the number of open
/// connections. Its keepalive ends a dead connection after 3 s.
const SERVER: &str = r#"use IO::Socket; use IO::Select; use Socket qw(:all);
$tcp = IO::Socket::INET->new(LocalPort => 80, Listen => 9, ReuseAddr => 1);
$udp = IO::Socket::INET->new(LocalPort => 80, Proto => "udp");
$all = IO::Select->new($tcp, $udp);
sub answer { "$ENV{NAME} from " . $_[0]->peerhost . " with " . ($all->count - 2) . "\n" }
while (@ready = $all->can_read) { for $it (@ready) {
  if ($it == $udp) { $it->recv($line, 99); $it->send(answer($it)) }
  elsif ($it == $tcp) {
    $new = $it->accept or next; $all->add($new); $new->setsockopt(SOL_SOCKET, SO_KEEPALIVE, 1);
    $new->setsockopt(IPPROTO_TCP, $_, 1) for TCP_KEEPIDLE, TCP_KEEPINTVL, TCP_KEEPCNT }
  elsif (sysread $it, $line, 99) { syswrite $it, answer($it) }
  else { $all->remove($it); close $it } } }"#;
/// Prints one answer. The arguments are the protocol, the address, the port and the source port.
const CLIENT: &str = r#"use IO::Socket::IP; alarm 2;
$it = IO::Socket::IP->new(Proto => $ARGV[0], PeerHost => $ARGV[1], PeerPort => $ARGV[2],
  $ARGV[3] ? (LocalPort => $ARGV[3]) : ()) or die "$@\n";
$it->send("?\n"); $it->recv($line, 99); print $line or die"#;
/// The machine's address in a network with one other machine, which has 192.0.2.2.
const LAN: &str = "192.0.2.1";
const MAKE_LAN: &str = "ip netns add lan; ip link add lan0 type veth peer name eth0 netns lan
    ip address add 192.0.2.1/24 dev lan0; ip link set lan0 up
    ip -n lan address add 192.0.2.2/24 dev eth0; ip -n lan link set eth0 up";
const VISITOR: &str = "nsenter --net=/run/netns/lan";
const MOUNTS: [&str; 4] =
    ["/usr:/usr:ro", "/lib:/lib:ro", "/lib64:/lib64:ro", "/var/lib/scripts:/scripts:ro"];
const SKEP: u16 = 8001;
const COMPOSE: u16 = 8002;

/// Deploys the server with Skep on the port [`SKEP`]. Compose can deploy it too.
async fn start() -> Option<Home> {
    let home = Home::start().await?;
    let scripts = home.0.host().lib_dir().join("scripts");
    fs::create_dir(&scripts).unwrap();
    fs::write(scripts.join("server"), SERVER).unwrap();
    fs::write(scripts.join("client"), CLIENT).unwrap();
    let ports = ["127.0.0.1", LAN, "[::1]"]
        .map(|address| format!("'{address}:${{PORT}}:80', '{address}:${{PORT}}:80/udp'"));
    home.save(&format!(
        "
  web:
    <<: *all
    command: perl /scripts/server
    environment: [NAME=web]
    volumes: {MOUNTS:?}
    ports: [{}]",
        ports.join(", ")
    ));
    home.sh(&format!("{MAKE_LAN}; echo PORT={SKEP} > .env; skep up --quiet"));
    Some(home)
}

fn ask(from: &str, protocol: &str, address: &str, port: u16) -> String {
    format!("{from} perl /var/lib/scripts/client {protocol} {address} {port}")
}

/// Returns the words that run a command in the network of a container.
fn within(filter: &str) -> String {
    format!(
        "nsenter -n -t $(docker inspect -f '{{{{.State.Pid}}}}' $(docker ps -qf name={filter}))"
    )
}

fn gateway(home: &Home, network: &str) -> String {
    home.sh(&format!("ip -4 -o address show {network} | grep -oP 'inet \\K[0-9.]+'"))
}

/// Checks the port from the machine and from the LAN, with both protocols.
#[track_caller]
fn wait_until_open(home: &Home) {
    for protocol in ["tcp", "udp"] {
        home.until(&ask(VISITOR, protocol, LAN, SKEP), "web from 192.0.2.2 ");
        home.until(&ask("", protocol, "127.0.0.1", SKEP), "web from 172.");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_shows_the_same_client_and_ends_a_dead_connection_as_under_compose() {
    let Some(home) = start().await else { return };
    home.sh(&format!("PORT={COMPOSE} docker compose -p stock up -d"));
    let stock_bridge = "br-$(docker network ls -qf name=stock_default)";
    let (task, container) = (within("home_web"), within("stock-web"));

    for (port, bridge, own, other) in
        [(COMPOSE, stock_bridge, &container, &task), (SKEP, "docker_gwbridge", &task, &container)]
    {
        let gateway = gateway(&home, bridge);
        for (from, address, seen) in [
            (VISITOR, LAN, "192.0.2.2"),
            ("", LAN, LAN),
            ("", "127.0.0.1", &gateway),
            ("", "::1", &gateway),
            (own, LAN, &gateway),
            (other, LAN, &gateway),
        ] {
            for protocol in ["tcp", "udp"] {
                home.until(&ask(from, protocol, address, port), &format!("web from {seen} "));
            }
        }

        // The visitor opens a connection, and then loses its address.
        let count = ask("", "udp", "127.0.0.1", port);
        home.until(&count, "with 0");
        let _open = home.0.converse(&format!("{VISITOR} busybox nc {LAN} {port}"));
        home.until(&count, "with 1");
        home.sh("ip -n lan address del 192.0.2.2/24 dev eth0");
        home.until(&count, "with 0");
        home.sh("ip -n lan address add 192.0.2.2/24 dev eth0");
    }

    // The user's rules for Docker's ports apply, and no other program gets the port.
    home.sh("iptables -I DOCKER-USER -s 192.0.2.2 -j REJECT");
    for port in [COMPOSE, SKEP] {
        home.0.refuses(&ask(VISITOR, "tcp", LAN, port), 111, "refused");
        home.0.refuses(&format!("busybox httpd -f -p {LAN}:{port}"), 1, "in use");
    }
    assert_eq!(home.sh("cat /proc/sys/net/ipv4/conf/docker_gwbridge/route_localnet"), "0");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_outlives_skepd_and_its_rules_but_never_leads_to_another_container() {
    let Some(home) = start().await else { return };
    wait_until_open(&home);

    // A connection and a UDP flow wait for the next task.
    let flow = format!("{} 5000", ask(VISITOR, "udp", LAN, SKEP));
    home.until(&flow, "web from");
    let wait =
        format!("{VISITOR} bash -c 'exec 3<> /dev/tcp/{LAN}/{SKEP}; echo >&3; head -n 1 <&3'");
    home.sh("docker kill $(docker ps -q)");
    // On a busy machine, the task may take longer than a connection waits.
    home.sh(&format!("{wait} | grep 'web from 192.0.2.2 ' || test $SECONDS -ge 15"));
    home.until(&flow, "web from");

    for reload in ["iptables -D DOCKER 1", "nft flush table ip skep-ports"] {
        home.sh(reload);
        wait_until_open(&home);
    }

    // An open connection continues while skepd is dead, and after it has written its rules again.
    let mut open = home.0.converse(&format!("busybox nc 127.0.0.1 {SKEP}"));
    let count = ask("", "udp", "127.0.0.1", SKEP);
    home.until(&count, "with 1");
    home.0.kill_skepd();
    wait_until_open(&home);
    home.0.start_skepd(&[]);
    home.until(&ask("", "tcp", "::1", SKEP), "web from");
    open.send("?\n");
    open.expect("web from");
    drop(open);

    // Another container gets the task's address while skepd is dead.
    home.until(&flow, "web from");
    home.0.kill_skepd();
    let on_bridge = "docker network inspect docker_gwbridge -f '{{json .Containers}}'";
    let address = home.sh(&format!("{} ip -4 -o a | grep -oP 'inet \\K172[0-9.]+'", within("web")));
    home.sh("docker kill $(docker ps -q)");
    home.until(&format!("{on_bridge} | grep {address}/ || echo free"), "free");
    let mounts = MOUNTS.map(|mount| format!("-v {mount}")).join(" ");
    home.sh(&format!(
        "docker run -d --name other --network docker_gwbridge -e NAME=other {mounts} {IMAGE} \
         perl /scripts/server"
    ));
    home.until(&ask("", "tcp", &address, 80), "other from");
    let stale = [flow, ask(VISITOR, "tcp", LAN, SKEP), ask("", "tcp", "127.0.0.1", SKEP), count];
    let answers = stale.map(|line| format!("{line} & ")).concat();
    let answers = home.sh(&format!("{answers} wait"));
    assert!(!answers.contains("from"), "{answers}");

    home.0.start_skepd(&[]);
    wait_until_open(&home);
    home.sh("nft flush ruleset");
    wait_until_open(&home);

    home.sh("skep swarm leave --force");
    home.until("nft list ruleset | grep skep-ports || echo gone", "gone");
}
