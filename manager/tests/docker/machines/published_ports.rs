//! Tests the findings of `skep doctor` when a setting of the machine blocks a published port.

use std::{net::TcpStream, time::Duration};

use super::machine::{IMAGE, Machine, eventually};

const PORT: u16 = 8080;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The faults follow each other, because `skepd` checks more often while there is one.
#[tokio::test(flavor = "multi_thread")]
async fn an_outage_is_reported_with_its_cause_if_visitors_fail() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    machine.start_skepd(&[]);
    machine.init();
    machine.sh(&format!(
        "skep service create --detach --no-resolve-image --stop-signal KILL --name web \
         --publish mode=host,published={PORT},target=80 {IMAGE} httpd -f"
    ));
    let addr = (machine.host().addr(), PORT).into();
    let visit = || TcpStream::connect_timeout(&addr, CONNECT_TIMEOUT);
    eventually("the first visit", visit);

    let outage = "cannot reach the ports of web";
    for (fault, cause, do_visitors_fail) in [
        ("echo 0 > /proc/sys/net/ipv4/ip_forward", "net.ipv4.ip_forward=1", true),
        (
            "iptables -F; iptables -P FORWARD DROP; echo 1 > /proc/sys/net/ipv4/ip_forward",
            "Docker's forwarding rules are missing",
            true,
        ),
        ("iptables -t nat -F", "Docker's NAT rules are missing", false),
    ] {
        machine.sh(fault);
        assert_eq!(visit().is_err(), do_visitors_fail, "{fault}");
        let found = machine.sh_until("skep doctor | tr -s ' \\n' ' '", cause);
        assert_eq!(found.contains(outage), do_visitors_fail, "{found}");
    }
}
