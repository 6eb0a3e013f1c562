use serde_json::{from_value, json};

use crate::{holder::HolderPlan, *};

#[test]
fn a_field_that_is_null_or_missing_has_its_default() {
    let inspected = json!({
        "Id": "1234",
        "ExecIDs": null,
        "Config": { "Labels": null, "Entrypoint": null, "Healthcheck": null },
        "NetworkSettings": { "Ports": { "80/tcp": null } },
    });

    let container: Container = from_value(inspected).unwrap();

    assert_eq!((container.id.as_str(), container.pid()), ("1234", None));
    assert_eq!(container.config, Config::default());
}

#[test]
fn an_inspected_network_is_written_as_the_request_that_creates_it_again() {
    let subnet = json!({
        "Subnet": "172.20.0.0/16",
        "Gateway": "172.20.0.1",
        "IPRange": "172.20.1.0/24",
        "AuxiliaryAddresses": { "router": "172.20.0.2" },
    });
    let request = json!({
        "Name": "shop_default",
        "Driver": "bridge",
        "Internal": true,
        "Attachable": true,
        "EnableIPv6": true,
        "IPAM": { "Driver": "default", "Options": {}, "Config": [subnet] },
        "Options": { "com.docker.network.driver.mtu": "1400" },
        "Labels": { "com.docker.compose.project": "shop" },
    });
    let mut inspected = request.clone();
    (inspected["Id"], inspected["Scope"]) = ("1234".into(), "local".into());

    assert_eq!(json!(from_value::<Network>(inspected).unwrap()), request);
}

/// A task keeps its plan for as long as it runs, and gets a newer program at its next start.
#[test]
fn the_plan_of_a_holder_keeps_its_keys() {
    let stored = json!({
        "Config": { "User": "33" },
        "HostConfig": { "Privileged": true },
        "Files": ["/run/secrets/key"],
        "Labels": { "traefik.enable": "false" },
        "NetworkOf": "media_vpn",
        "IsRestarted": true,
        "Service": "media_app",
        "IsJob": true,
    });

    let plan: HolderPlan = from_value(stored.clone()).unwrap();

    assert_eq!(json!(plan).to_string(), stored.to_string());
}
