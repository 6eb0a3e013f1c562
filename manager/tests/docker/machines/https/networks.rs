//! The proxy's networks grow with the number of projects, and keep away from the machines' routes.

use super::{isolation::deploy, lab::Lab, load::without_failure};
use crate::docker::machines::machine::Machine;

const PROXY: &str = "env -u DOCKER_HOST docker ps --quiet --filter name=traefik";
const OVERLAPS: &str = "skep doctor | tr -s ' \\n' ' '";

fn count_networks(machine: &Machine) -> String {
    machine.sh("skep network ls | grep -c skep-proxy")
}

#[tokio::test(flavor = "multi_thread")]
async fn new_sites_cost_no_request_and_the_advice_for_a_later_route_works() {
    let Some(lab) = Lab::start(2).await else { return };
    let [first, second] = &lab.machines[..] else { unreachable!() };
    first.init();
    second.join(first, "manager");
    lab.enable();
    deploy(first, "wiki", "", "");
    lab.wait_for(second, "wiki.example.org", 200);
    assert_eq!(count_networks(first), "4");

    // Each site runs on one machine, so the other has only the proxy on its network.
    let proxies = || [first, second].map(|machine| machine.sh(PROXY));
    let (before, names) = (proxies(), ["a", "b", "c", "d"]);
    let visit =
        |number: usize| lab.get(&lab.machines[number % 2], "wiki.example.org", 200).map(drop);
    let wait_for_sites = || {
        for (name, machine) in names.iter().flat_map(|name| [(name, first), (name, second)]) {
            lab.wait_for(machine, &format!("{name}.example.org"), 200);
        }
    };
    lab.wait_for(first, "wiki.example.org", 200);
    without_failure(visit, || {
        names.iter().for_each(|name| deploy(first, name, "", ""));
        wait_for_sites();
    });
    assert_eq!((proxies(), count_networks(first)), (before, "8".to_owned()));

    // A VPN comes up on one machine, with the range of the shared network and of the wiki's.
    let subnet = "skep network inspect -f '{{(index .IPAM.Config 0).Subnet}}'";
    let of_wiki = "$(skep service inspect wiki_web -f '{{range .Spec.TaskTemplate.Networks}}{{.Target}} {{end}}')";
    for subnet in first.sh(&format!("{subnet} skep-proxy {of_wiki}")).lines() {
        second.sh(&format!("ip route add {subnet} dev eth0 table 52"));
    }
    let found =
        first.sh_until(OVERLAPS, "In the folder of project wiki, run 'skep down' and 'skep up'");
    assert!(found.contains("skep proxy enable"), "{found}");

    first.sh("skep down -p wiki");
    deploy(first, "wiki", "", "");
    first.sh("SKEP_RESOLVE_IMAGE=never skep proxy enable --quiet");
    lab.wait_for(second, "wiki.example.org", 200);
    wait_for_sites();
    first.sh_until("skep doctor | grep -c 'which overlaps'; true", "0");

    // The proxy returns after a prune, and each site answers when the command has ended.
    first.sh("skep proxy disable && skep network prune --force");
    lab.enable();
    for (name, machine) in names.iter().flat_map(|name| [(name, first), (name, second)]) {
        lab.get(machine, &format!("{name}.example.org"), 200).unwrap();
    }
}
