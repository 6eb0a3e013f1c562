//! Fixed addresses, and the subnets of an adopted project.

use skep_compose::{Context, Selection, load_selection};
use skep_objects::{
    labels::{self, RESERVED_ADDRESSES},
    network::fixed_addresses,
    service::starts_first,
};
use skep_proto::{
    skep::{
        ProjectRecord,
        project_record::{Adoption, adoption::Subnet},
    },
    swarmkit::{endpoint_spec::ResolutionMode, port_config::PublishMode},
};

use crate::{Files, file};

const LAN: &str =
    "{enable_ipv6: true, ipam: {config: [subnet: 172.22.1.0/24, subnet: 'fd4d::/64']}}";
const FIXED: &str = "networks: {default: {ipv4_address: 172.22.1.254}}";

/// A project in which `dns` and `web` have these fields.
fn project(dns: &str, web: &str, network: &str) -> Files {
    file(&format!(
        "services:\n  web: {{image: nginx, {web}}}\n  dns: {{image: unbound, {dns}}}\nnetworks:\n  default: {network}\n"
    ))
}

#[test]
fn a_service_has_its_addresses_and_the_others_reserve_them() {
    let dns = "networks: {default: {ipv4_address: 172.22.1.254, ipv6_address: 'fd4d::53'}}, \
               labels: {skep.https: 'dns.test:80'}";
    let files = project(dns, "dns: 172.22.1.254, ports: ['80:80'], pre_start: [command: ls]", LAN);
    let context = Context { has_proxy: true, ..Context::default() };

    let up = files.up_with(&context);

    let all = up.objects.services.iter().flat_map(|service| fixed_addresses::of(&service.spec));
    let all = Vec::from_iter(all.map(|(network, address)| format!("{network} {address}")));
    assert_eq!(all, ["shop_default 172.22.1.254", "shop_default fd4d::53"]);
    assert_eq!(up.objects.services.len(), 3, "with the step");
    for spec in up.objects.services.iter().map(|service| &service.spec) {
        assert_eq!(labels::text(spec, RESERVED_ADDRESSES), Some("172.22.1.254,fd4d::53"));
        let endpoint = spec.endpoint.as_ref().unwrap();
        assert_eq!(endpoint.mode(), ResolutionMode::Dnsrr);
        assert!(endpoint.ports.iter().all(|port| port.publish_mode() == PublishMode::Host));
        assert!(!starts_first(spec));
    }
    let again = files.up_with(&Context { has_proxy: true, ..up.deployed() });
    assert!(again.objects.services == up.objects.services);
}

#[test]
fn a_part_of_the_project_reserves_the_addresses_of_the_rest() {
    let files = project(FIXED, "", LAN);
    let selection = Selection { services: vec!["web".into()], ..Selection::default() };

    let part = load_selection(&files.search(), &selection).unwrap();
    let part = part.translate(&Context::default()).unwrap();

    assert_eq!(part.objects.services[0].spec, *files.up().spec("web"));
}

#[test]
fn an_address_that_cannot_work_is_refused_or_ignored_as_asked() {
    let with = |more: &str| format!("{FIXED}, {more}");
    let at = |address: &str| FIXED.replace("172.22.1.254", address);
    let start_first = with("deploy: {update_config: {order: start-first}}");
    for (dns, web, network, expected) in [
        (with("scale: 2"), "", LAN, "run one replica"),
        (with("deploy: {mode: global}"), "", LAN, "run one replica"),
        (with("labels: {skep.autoscale.max: '3'}"), "", LAN, "remove the label skep.autoscale.max"),
        (start_first, "", LAN, "use the order stop-first"),
        (FIXED.into(), FIXED, LAN, "web has 172.22.1.254 too"),
        (FIXED.into(), "", "{}", "needs a network with a subnet"),
        (at("172.22.2.9"), "", LAN, "is outside network shop_default"),
        (at("172.22.1.1"), "", LAN, "is the gateway"),
        (at("'fd4d::9'"), "", LAN, "is no address of this family"),
    ] {
        let files = project(&dns, web, network);
        let refusals = files.refusals(&Context::default());
        assert!(matches!(&refusals[..], [one] if one.contains(expected)), "{refusals:?}");

        let up =
            files.up_with(&Context { ignored: vec!["ipv4_address".into()], ..Context::default() });
        assert_eq!(fixed_addresses::of(up.spec("dns")).count(), 0);
        assert_eq!(up.label("web", RESERVED_ADDRESSES), None);
    }

    let stock = Context { has_stock_managers: true, ..Context::default() };
    assert!(project(FIXED, "", LAN).refusals(&stock)[0].contains("finish the takeover"));
}

#[test]
fn an_adopted_network_keeps_the_subnets_that_the_file_leaves_open() {
    let subnet = |subnet: &str| Subnet {
        network: "shop_default".into(),
        subnet: subnet.into(),
        ..Default::default()
    };
    let subnets = vec![subnet("172.19.0.0/16"), subnet("fd19::/64")];
    let adoption = Some(Adoption { subnets, ..Default::default() });
    let record = ProjectRecord { adoption, ..Default::default() };
    let context = Context { record, ..Context::default() };

    for (network, expected) in [
        ("{}", "172.19.0.0/16"),
        ("{enable_ipv6: true}", "172.19.0.0/16 fd19::/64"),
        ("{enable_ipv6: true, ipam: {config: [subnet: 'fd4d::/64']}}", "fd4d::/64 172.19.0.0/16"),
        (LAN, "172.22.1.0/24 fd4d::/64"),
        ("{name: other}", ""),
    ] {
        let up = project("", "", network).up_with(&context);
        let configs = up.objects.networks[0].ipam.iter().flat_map(|ipam| &ipam.configs);
        assert_eq!(Vec::from_iter(configs.map(|it| it.subnet.as_str())).join(" "), expected);
    }
}
