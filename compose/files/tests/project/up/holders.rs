//! The fields that need a holder, and the guests of a network.

use skep_compose::Context;
use skep_objects::{
    labels::{DATA_GROUP, LOCAL_PORTS, STICKY},
    task::holder::LABEL,
};
use skep_proto::swarmkit::update_config::UpdateOrder;

use super::{Up, assert_lines};
use crate::{container, file, service};

const VPN: &str = "services:
  vpn: {image: a, profiles: [vpn]}
  guest: {image: a, network_mode: 'service:vpn', profiles: [guest], pre_start: [{command: x}]}";

fn fields(up: &Up, key: &str) -> Option<String> {
    container(up.spec(key)).labels.remove(LABEL)
}

#[test]
fn only_a_value_with_an_effect_makes_a_holder() {
    let plain = "privileged: false\ndevices: []\nipc: shareable\nruntime: runc\ncgroup: private";
    assert_eq!(fields(&service(plain).up(), "web"), None);

    let files =
        service("privileged: true\npid: host\ndeploy: {update_config: {order: start-first}}");
    let up = files.up();
    assert_eq!(fields(&up, "web").unwrap(), r#"{"PidMode":"host","Privileged":true}"#);
    assert_eq!(up.label("web", STICKY), Some("true"));
    assert_eq!(up.spec("web").update.unwrap().order(), UpdateOrder::StopFirst);

    let ignored = vec!["privileged".into(), "pid".into()];
    assert_eq!(fields(&files.up_with(&Context { ignored, ..Context::default() }), "web"), None);
    let mixed = Context { has_stock_managers: true, ..Context::default() };
    assert_lines(&files.refusals(&mixed), &["upgrade all managers", "upgrade all managers"]);
}

#[test]
fn a_device_is_a_path_of_the_host_or_a_cdi_name() {
    for (device, expected) in [
        ("/dev/a", r#""PathInContainer":"/dev/a""#),
        ("'/dev/a:/dev/b:r'", r#""PathInContainer":"/dev/b""#),
        ("nvidia.com/gpu=all", r#""DeviceIDs":["nvidia.com/gpu=all"]"#),
        ("'nvidia.com/gpu=0:1'", r#""DeviceIDs":["nvidia.com/gpu=0:1"]"#),
        ("{source: nvidia.com/gpu=0}", r#""DeviceIDs":["nvidia.com/gpu=0"]"#),
    ] {
        let found = fields(&service(&format!("devices: [{device}]")).up(), "web").unwrap();
        assert!(found.contains(expected), "{device}: {found}");
    }
}

#[test]
fn a_guest_and_its_steps_have_no_network_of_their_own_and_run_beside_the_owner() {
    let mut files = file(VPN);
    files.source.profiles = vec!["*".into()];
    let up = files.up();

    for key in ["guest", "guest-pre-start-1"] {
        assert_eq!(fields(&up, key).unwrap(), r#"{"NetworkOf":"shop_vpn"}"#);
        let networks = &up.spec(key).task.as_ref().unwrap().networks;
        assert_eq!(Vec::from_iter(networks.iter().map(|it| &it.target)), ["shop_guest-none"]);
        assert_eq!(up.label(key, DATA_GROUP), Some("shop_guest"));
        assert_eq!(up.service(key).after[0].service, "shop_vpn");
    }
    assert_eq!(fields(&up, "vpn").unwrap(), "{}");

    // A deployment of only one of them keeps both as they are.
    let running = ["vpn", "guest"].map(|key| (format!("shop_{key}"), up.spec(key).clone()));
    let context = Context { running: running.into(), ..Context::default() };
    for key in ["vpn", "guest"] {
        files.source.profiles = vec![key.into()];
        let alone = files.up_with(&context);
        assert_eq!(fields(&alone, key), fields(&up, key));
        assert_eq!(alone.label(key, DATA_GROUP), Some("shop_guest"));
    }
}

#[test]
fn what_a_guest_cannot_have_is_refused() {
    for (vpn, guest, expected) in [
        ("scale: 2", "network_mode: 'service:vpn'", "give it one replica"),
        ("", "network_mode: 'service:other'", "together with the service 'other'"),
        ("", "network_mode: 'service:vpn', ports: ['80:80']", "move the ports there"),
        ("", "network_mode: 'service:vpn', labels: {skep.https: a.org}", "move skep.https"),
        ("", "network_mode: 'service:vpn', deploy: {mode: global}", "on the node of vpn"),
        ("", "devices: [ttyUSB0]", "write /dev/SOURCE"),
        ("", "gpus: [{count: 1, device_ids: ['0']}]", "not both"),
        ("", "deploy: {resources: {reservations: {devices: [{count: 1}]}}}", "'capabilities"),
    ] {
        let files =
            file(&format!("services:\n  vpn: {{image: a, {vpn}}}\n  guest: {{image: a, {guest}}}"));
        assert_lines(&files.refusals(&Context::default()), &[expected]);
    }
}

#[test]
fn a_protected_site_is_open_only_on_loopback() {
    let files = service(
        "ports: ['127.0.0.1:8080:80', '10.0.0.1:8080:80']
labels: {skep.https: 'a.org:80', skep.https-allow: 10.1.0.0/16}",
    );

    let up = files.up_with(&Context { has_proxy: true, ..Context::default() });

    assert_eq!(up.label("web", LOCAL_PORTS), Some("127.0.0.1:8080:80"));
}
