use super::*;
use crate::published_ports::interfaces::Route;

/// The rules of Engine 28.5 for a port of each mode, without those that isolate networks.
const FILTER: &str = "
-A FORWARD -j DOCKER-USER
-A FORWARD -j DOCKER-FORWARD
-A DOCKER -d 172.17.0.2/32 ! -i docker0 -o docker0 -p tcp -m tcp --dport 80 -j ACCEPT
-A DOCKER ! -i docker0 -o docker0 -j DROP
-A DOCKER-BRIDGE -o docker0 -j DOCKER
-A DOCKER-BRIDGE -o docker_gwbridge -j DOCKER
-A DOCKER-CT -o docker0 -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A DOCKER-FORWARD -j DOCKER-INGRESS
-A DOCKER-FORWARD -j DOCKER-CT
-A DOCKER-FORWARD -j DOCKER-BRIDGE
-A DOCKER-FORWARD -i docker0 -j ACCEPT
-A DOCKER-INGRESS -p tcp -m tcp --dport 82 -j ACCEPT";
const NAT: &str = "
-A PREROUTING -m addrtype --dst-type LOCAL -j DOCKER-INGRESS
-A PREROUTING -m addrtype --dst-type LOCAL -j DOCKER
-A DOCKER ! -i docker0 -p tcp -m tcp --dport 81 -j DNAT --to-destination 172.17.0.2:80
-A DOCKER-INGRESS -p tcp -m tcp --dport 82 -j DNAT --to-destination 172.18.0.2:82";
const INTERFACES: [&str; 4] = ["all", "eth0", "docker0", INGRESS_BRIDGE];

fn machine(policy: &str, filter: &str, nat: &str) -> Machine {
    let routes =
        [("eth0", "0.0.0.0/0"), ("docker0", "172.17.0.0/16"), (INGRESS_BRIDGE, "172.18.0.0/16")];
    let routes = routes.map(|(interface, destination)| Route {
        interface: interface.into(),
        destination: destination.parse().unwrap(),
        metric: 0,
    });
    let saved = format!("*filter\n:FORWARD {policy} [0:0]\n{filter}\n*nat\n{nat}");
    Machine {
        options: Options { firewall: Firewall::Iptables, has_userland_proxy: true },
        uplink: "eth0".into(),
        forwarding: Forwarding(INTERFACES.map(|name| (name.to_owned(), true)).into()),
        routes: Routes(routes.into()),
        rules: Rules::parse(&saved, ""),
    }
}

fn without_forwarding(mut machine: Machine, interfaces: &[&str]) -> Machine {
    machine.forwarding.0.extend(interfaces.iter().map(|name| ((*name).to_owned(), false)));
    machine
}

fn without(rules: &str, part: &str) -> String {
    Vec::from_iter(rules.lines().filter(|line| !line.contains(part))).join("\n")
}

/// The cause, the modes that it blocks, and the sysctl.
fn verdict(machine: &Machine) -> String {
    let Some(obstacle) = machine.obstacle() else { return "none".into() };
    let host = if obstacle.blocks_host_ports { " host" } else { "" };
    let ingress = if obstacle.blocks_ingress_ports { " ingress" } else { "" };
    format!("{:?}{host}{ingress} {}", obstacle.cause(), obstacle.sysctl).trim().to_owned()
}

#[test]
fn forwarding_is_needed_on_the_uplink_and_on_the_bridge_of_the_port() {
    for (off, expected) in [
        (&[][..], "none"),
        (&["all"], "none"),
        (&INTERFACES, "ForwardingOff host ingress net.ipv4.ip_forward"),
        (&["eth0"], "ForwardingOff host ingress net.ipv4.conf.eth0.forwarding"),
        (&["docker0"], "ForwardingOff host net.ipv4.conf.docker0.forwarding"),
        (&[INGRESS_BRIDGE], "ForwardingOff ingress net.ipv4.conf.docker_gwbridge.forwarding"),
    ] {
        assert_eq!(verdict(&without_forwarding(machine("DROP", FILTER, NAT), off)), expected);
    }
}

#[test]
fn missing_filter_rules_matter_only_if_nothing_else_accepts_visitors() {
    let both = "FilterRulesMissing host ingress";
    let others = "-A FORWARD -j own\n-A own -p icmp -j ACCEPT\n-A own -i wg0 -j ACCEPT\n\
                  -A own -o wg0 -j ACCEPT\n-A own -m state --state ESTABLISHED -j ACCEPT";
    for (policy, filter, expected) in [
        ("DROP", "", both),
        ("ACCEPT", "", "none"),
        ("ACCEPT", "-A FORWARD -j REJECT --reject-with icmp-host-prohibited", both),
        ("DROP", &without(FILTER, "-A FORWARD"), both),
        ("DROP", &without(FILTER, "-A DOCKER "), "FilterRulesMissing host"),
        ("DROP", &without(FILTER, "-A DOCKER-INGRESS"), "FilterRulesMissing ingress"),
        ("DROP", others, both),
        ("DROP", "-A FORWARD -i eth+ -o docker+ -j ACCEPT", "none"),
        ("DROP", "-A FORWARD ! -i wg0 -m conntrack --ctstate DNAT -j ACCEPT", "none"),
    ] {
        assert_eq!(verdict(&machine(policy, filter, NAT)), expected, "{policy} {filter}");
    }
}

#[test]
fn an_engine_without_a_chain_for_ingress_ports_is_judged_by_the_other_one() {
    let in_host_chain =
        |rules: &str| without(rules, "-j DOCKER-INGRESS").replace("-A DOCKER-INGRESS", "-A DOCKER");
    let (filter, nat) = (in_host_chain(FILTER), in_host_chain(NAT));
    assert_eq!(verdict(&machine("DROP", &filter, &nat)), "none");
    assert_eq!(verdict(&machine("DROP", "", &nat)), "FilterRulesMissing host ingress");
}

#[test]
fn a_machine_without_ports_needs_no_filter_rule() {
    assert_eq!(verdict(&machine("DROP", "", &without(NAT, "DNAT"))), "none");
}

#[test]
fn without_nat_rules_only_docker_proxy_serves() {
    let mut flushed = without_forwarding(machine("DROP", "", ""), &INTERFACES);
    assert_eq!(verdict(&flushed), "NatRulesMissing ingress");
    flushed.options.has_userland_proxy = false;
    assert_eq!(verdict(&flushed), "NatRulesMissing host ingress");
}

#[test]
fn an_engine_that_does_not_use_iptables_misses_no_rules() {
    for (firewall, expected) in [
        (Firewall::None, "ForwardingOff ingress net.ipv4.ip_forward"),
        (Firewall::Nftables, "ForwardingOff host ingress net.ipv4.ip_forward"),
    ] {
        let mut machine = machine("DROP", "", "");
        machine.options.firewall = firewall;
        assert_eq!(verdict(&machine), "none");
        assert_eq!(verdict(&without_forwarding(machine, &INTERFACES)), expected);
    }
}

#[test]
fn rules_that_cannot_be_read_are_not_missing() {
    let incompatible = "# Table `nat' is incompatible, use 'nft' tool.";
    for rules in [None, Rules::parse("", "filter\nnat\n"), Rules::parse(incompatible, "")] {
        assert_eq!(verdict(&Machine { rules, ..machine("DROP", "", "") }), "none");
    }
}

#[test]
fn an_engine_that_has_no_bridge_yet_misses_nothing() {
    let forwarding = Forwarding([("all".into(), false), ("eth0".into(), false)].into());
    assert_eq!(verdict(&Machine { forwarding, ..machine("ACCEPT", "", "") }), "none");
}
