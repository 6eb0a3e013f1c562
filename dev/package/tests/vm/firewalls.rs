//! Two machines with public addresses, one with firewalld and one with ufw, while both reload.

use std::thread;

use crate::{
    NODES, check_requirements,
    guest::{Guest, Lab},
    prepare,
    support::packages,
};

const RELOADS: u32 = 20;
const PAYLOAD: &str = "rows-of-customers";
/// The content of the pings that both tasks send all the time, which is the byte 5a.
const PING_PAYLOAD: &str = "ZZZZZZZZZZZZZZZZ";
/// The content that a port on one address serves to any visitor.
const PUBLIC_TEXT: &str = "open-to-all";
const ENGINE: &str = "docker --context default";
const ENGINE_RULES: &str = "iptables-save | grep -e --bytecode | sort";

/// The commands that turn each firewall on. Docker looks for firewalld only when it starts. An
/// emulated firewall reloads for 20 s or more, in which it would drop the engines' gossip, so both
/// accept incoming packets meanwhile. That also hides no leak. This firewalld flushes iptables only
/// if it has a direct rule.
const FIREWALLD: &str = "firewall-offline-cmd --add-protocol=esp; firewall-offline-cmd \
    --add-port=2377/tcp --add-port=7946/tcp --add-port=7946/udp --add-port=4789/udp
    firewall-offline-cmd --direct --add-rule ipv4 filter INPUT 0 -p tcp --dport 22 -j ACCEPT
    sed -i 's/^ReloadPolicy=.*/ReloadPolicy=ACCEPT/' /etc/firewalld/firewalld.conf
    systemctl start firewalld; systemctl restart docker";
const UFW: &str = "ufw default allow incoming; ufw default deny routed; ufw deny 23/tcp
    ufw --force enable";
/// The call of `firewall-cmd --reload`, which waits only 25 s for it.
const RELOAD_FIREWALLD: &str = "busctl call --timeout=600 \
    org.fedoraproject.FirewallD1 /org/fedoraproject/FirewallD1 org.fedoraproject.FirewallD1 reload";

#[test]
#[ignore = "boots two virtual machines, which takes minutes: cargo vm-test"]
fn reloads_leave_no_payload_readable_and_no_port_closed() {
    check_requirements();
    let lab = Lab::new("firewalls");
    let (one, two) = (lab.start("one", 1), lab.start("two", 2));
    let (_folder, [package]) = packages(["deb"]);
    let sides = [(1, &one, FIREWALLD), (2, &two, UFW)];
    on_both(&sides, |(number, guest, firewall)| {
        prepare(guest);
        guest.upload(&package, "skep.deb");
        guest.run(&format!("ip address add 203.0.113.{number}/24 dev eth0; {firewall}"));
        guest.run("dpkg -i skep.deb; systemctl start skepd");
        guest.wait_for("skep status --format '{{.LocalNodeState}}'", "inactive");
    });

    lab.step("swarm");
    // A reload takes the emulated processor for so long that a heartbeat could be missed.
    one.run("skep swarm init --advertise-addr 203.0.113.1 --dispatcher-heartbeat 2h");
    let token = one.run("skep swarm join-token --quiet worker");
    two.run(&format!("skep swarm join --token {token} 203.0.113.1:2377"));
    one.run("skep docker-context enable");
    one.wait_for(NODES, "one:Ready:Leader two:Ready:");

    lab.step("project");
    deploy(&one);
    let sides = [
        Side::new(&one, &two, "203.0.113.2", RELOAD_FIREWALLD),
        Side::new(&two, &one, "203.0.113.1", "ufw reload"),
    ];

    expect_no_payload(&lab, || {
        for round in 1..=RELOADS {
            lab.step(&format!("reload {round}"));
            on_both(&sides, |side| drop(side.guest.run(side.reload)));
            expect_traffic(&sides);
        }
        on_both(&sides, |side| side.guest.wait_for(ENGINE_RULES, &side.engine_rules));
    });

    expect_no_payload(&lab, || {
        // Only skepd lets the public port through the engine's new rules.
        lab.step("a reload without skepd");
        on_both(&sides, |side| drop(side.guest.run("systemctl stop skepd.socket skepd")));
        on_both(&sides, |side| drop(side.guest.run(side.reload)));
        on_both(&sides, |side| drop(side.guest.run(&within_10_s(&side.request))));
        one.expect(&format!("{ENGINE_RULES} | wc -l"), "0");
        on_both(&sides, |side| {
            side.guest.run("systemctl start skepd");
            side.guest.wait_for("nft list tables | grep -c skep-encryption", "2");
        });
        expect_traffic(&sides);

        lab.step("all rules are flushed");
        on_both(&sides, |side| {
            side.guest.run(&format!("nft flush ruleset; {}", within_10_s(&side.request)));
        });
    });
    lab.finish();
}

/// Captures the traffic between the public addresses while `action` runs, and checks it.
fn expect_no_payload(lab: &Lab, action: impl FnOnce()) {
    let packets = lab.capture("host 203.0.113.1 and host 203.0.113.2", action);
    let packets = String::from_utf8_lossy(&packets);
    assert!(packets.contains(PUBLIC_TEXT), "the capture lacks even plain traffic");
    assert!(!packets.contains(PAYLOAD) && !packets.contains(PING_PAYLOAD));
    lab.step(&format!("no payload in {} kB of packets", packets.len() / 1000));
}

/// Runs `work` for both machines at once.
fn on_both<T: Sync>(sides: &[T; 2], work: impl Fn(&T) + Sync) {
    thread::scope(|scope| {
        scope.spawn(|| work(&sides[0]));
        work(&sides[1]);
    });
}

/// Deploys a task on each machine, with a port on its public address, one on its loopback, and one
/// that the engine publishes.
fn deploy(guest: &Guest) {
    let service = |name: &str, number: u8, peer: &str| {
        format!(
            "
  {name}:
    image: 127.0.0.1:1/test
    command:
      - sh
      - -c
      - echo {PAYLOAD} > rows; echo {PUBLIC_TEXT} > index.html; httpd;
        until ping -q -i .1 -p 5a tasks.{peer}; do sleep 3; done
    ports:
      - '203.0.113.{number}:808{number}:80'
      - '127.0.0.1:909{number}:80'
      - {{target: 80, published: 7070, mode: host}}
    deploy: {{placement: {{constraints: [node.hostname=={name}]}}}}"
        )
    };
    let services = service("one", 1, "two") + &service("two", 2, "one");
    guest.run(&format!("cat > compose.yaml << END\nservices:{services}\nEND"));
    guest.run("skep up --quiet --pull never -p shop");
}

/// One machine, and the requests that must succeed from it.
struct Side<'g> {
    guest: &'g Guest<'g>,
    reload: &'static str,
    /// From its task to that of the other machine.
    request: String,
    /// To its own port on the loopback, and to the other machine's public port.
    visits: String,
    /// To the port that the other machine's engine publishes.
    engine_visit: String,
    engine_rules: String,
}

impl<'g> Side<'g> {
    fn new(guest: &'g Guest<'g>, other: &Guest, public: &str, reload: &'static str) -> Side<'g> {
        let inspect = |guest: &Guest, field: &str| {
            let task = format!("$({ENGINE} ps --quiet --filter name=shop_)");
            guest.run(&format!("{ENGINE} inspect --format '{{{{{field}}}}}' {task}"))
        };
        let pid = inspect(guest, ".State.Pid");
        let peer = inspect(other, ".NetworkSettings.Networks.shop_default.IPAddress");
        let request = format!("nsenter -t {pid} -n curl -s -m 3 {peer}/rows | grep -q {PAYLOAD}");
        let [own, others] = [guest, other].map(|it| it.addr.rsplit('.').next().unwrap_or_default());
        let visits = format!(
            "curl -s -m 3 127.0.0.1:909{own} {public}:808{others} | grep -c {PUBLIC_TEXT} | grep -q 2"
        );
        let engine_visit = format!("curl -s -m 3 {public}:7070");
        guest.wait_for(&format!("{request} && {visits} && echo passes"), "passes");

        let engine_rules = guest.run(ENGINE_RULES);
        assert!(engine_rules.contains("MARK"), "{engine_rules}");
        Side { guest, reload, request, visits, engine_visit, engine_rules }
    }
}

/// Checks that the tasks reach each other within 10 s. No port is forwarded until the engine has
/// written its own rules again, so the time for the ports counts from then.
fn expect_traffic(sides: &[Side; 2]) {
    on_both(sides, |side| {
        side.guest.run(&within_10_s(&side.request));
        side.guest.wait_for(&side.engine_visit, PUBLIC_TEXT);
        side.guest.run(&within_10_s(&side.visits));
    });
}

fn within_10_s(condition: &str) -> String {
    format!("timeout 10 sh -c 'until {condition}; do sleep .2; done'")
}
