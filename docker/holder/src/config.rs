//! The engine's configuration of the real container. Pure.
//!
//! The engine has made the holder's configuration from the service's spec, with all templates and
//! defaults. The real container gets a copy, and the plan restores what differs for a holder.

use std::path::Path;

use serde_json::{Value, json};

use crate::{HELD_BY_LABEL, items, text};

/// The folder of the mounts that only the holder has.
const OWN_MOUNTS: &str = "/.skep/";
/// The settings of the container that owns the network. The engine refuses them for another one.
const OF_NETWORK: [&str; 5] = ["PortBindings", "Dns", "DnsSearch", "DnsOptions", "ExtraHosts"];
/// The engine has filled these in, and chooses other values for a privileged container.
const DEFAULTS: [&str; 3] = ["MaskedPaths", "ReadonlyPaths", "CgroupnsMode"];

/// Builds the configuration from the inspection of the `holder`. `owner` is the container whose
/// network a guest joins, and `files` are the mounts of the secrets and configs.
pub fn of_real(holder: &Value, plan: &Value, owner: Option<&str>, files: &[Value]) -> Value {
    let (mut config, mut host) = (holder["Config"].clone(), holder["HostConfig"].clone());
    config["Image"] = holder["Image"].clone();
    config["Labels"] = labels(holder, plan);
    config["ExposedPorts"] = Value::Null;
    host["Mounts"] = mounts(holder).chain(files.iter().cloned()).collect();
    host["AutoRemove"] = true.into();
    // The holder has the log.
    host["LogConfig"] = json!({ "Type": "none" });
    DEFAULTS.iter().for_each(|name| host[name] = Value::Null);

    if owner.is_some() || host["NetworkMode"] != "host" {
        host["NetworkMode"] = format!("container:{}", owner.unwrap_or(text(&holder["Id"]))).into();
        config["Hostname"] = Value::Null;
        OF_NETWORK.iter().for_each(|name| host[name] = Value::Null);
        if let Some(sysctls) = host["Sysctls"].as_object_mut().filter(|_| owner.is_none()) {
            sysctls.retain(|name, _| !name.starts_with("net."));
        }
    }

    for (target, part) in [(&mut config, "Config"), (&mut host, "HostConfig")] {
        for (name, value) in plan[part].as_object().into_iter().flatten() {
            target[name] = value.clone();
        }
    }
    config["HostConfig"] = host;
    config
}

/// Whether a container, as the engine inspects it, has a health check.
pub fn has_health_check(container: &Value) -> bool {
    matches!(text(&container["Config"]["Healthcheck"]["Test"][0]), "CMD" | "CMD-SHELL")
}

/// Whether a task has the device for tunnels.
pub fn has_tun_device(holder: &Value, plan: &Value) -> bool {
    let devices = items(&plan["HostConfig"]["Devices"]).iter().map(|it| &it["PathOnHost"]);
    let mut paths = devices.chain(items(&holder["Mounts"]).iter().map(|mount| &mount["Source"]));
    paths.any(|path| path == "/dev/net/tun")
}

/// Whether a task has the setting that `wg-quick` needs. The right to change the network says less,
/// because DHCP servers have that too.
pub fn has_wg_quick_sysctl(holder: &Value) -> bool {
    holder["HostConfig"]["Sysctls"]["net.ipv4.conf.all.src_valid_mark"] == "1"
}

/// Returns the labels of the task, and those of the plan. The user's other labels stay on the
/// holder, which has the address and the log.
fn labels(holder: &Value, plan: &Value) -> Value {
    let all = holder["Config"]["Labels"].as_object().into_iter().flatten();
    let of_task = all.filter(|(name, _)| name.starts_with("com.docker.swarm."));
    let planned = plan["Labels"].as_object().into_iter().flatten();
    let labels = planned.chain(of_task).map(|(name, value)| (name.as_str(), value.clone()));
    labels.chain([(HELD_BY_LABEL, holder["Id"].clone())]).collect()
}

/// Returns the holder's mounts without its own. Its anonymous volumes are mounted by name, so that
/// they last as long as those of any task.
fn mounts(holder: &Value) -> impl Iterator<Item = Value> {
    let is_anonymous =
        |mount: &Value| mount["Type"] == "volume" && text(&mount["Source"]).is_empty();
    let is_kept =
        |mount: &&Value| !text(&mount["Target"]).starts_with(OWN_MOUNTS) && !is_anonymous(mount);
    let kept = Vec::from_iter(items(&holder["HostConfig"]["Mounts"]).iter().filter(is_kept));

    let has = |target: &Value| {
        kept.iter().any(|mount| Path::new(text(&mount["Target"])) == Path::new(text(target)))
    };
    let others = items(&holder["Mounts"]).iter().filter(|mount| !has(&mount["Destination"]));
    let anonymous = Vec::from_iter(others.filter(|mount| mount["Type"] == "volume").map(|mount| {
        json!({
            "Type": "volume",
            "Source": mount["Name"],
            "Target": mount["Destination"],
            "ReadOnly": mount["RW"] == false,
            "VolumeOptions": { "NoCopy": true },
        })
    }));
    kept.into_iter().cloned().chain(anonymous)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{RUN_MOUNT, SOCKET_MOUNT};

    fn holder(network: &str) -> Value {
        json!({
            "Id": "holder",
            "Config": {
                "User": "0",
                "Hostname": "web-1",
                "Labels": { "com.docker.swarm.task.id": "task", "traefik.enable": "true" },
            },
            "HostConfig": {
                "NetworkMode": network,
                "Dns": ["192.0.2.53"],
                "Sysctls": { "net.ipv4.ip_forward": "1", "kernel.sem": "1 1 1 1" },
                "Mounts": [
                    { "Type": "volume", "Source": "data", "Target": "/data/" },
                    { "Type": "volume", "Target": "/cache" },
                    { "Type": "bind", "Source": "/run", "Target": RUN_MOUNT },
                    { "Type": "bind", "Source": "/run/docker.sock", "Target": SOCKET_MOUNT },
                ],
            },
            "Mounts": [
                { "Type": "volume", "Name": "data", "Destination": "/data" },
                { "Type": "volume", "Name": "1234", "Destination": "/cache" },
                { "Type": "volume", "Name": "5678", "Destination": "/of-image" },
                { "Type": "bind", "Destination": RUN_MOUNT },
            ],
        })
    }

    #[test]
    fn the_real_container_has_the_volumes_of_the_holder_but_not_its_socket_or_user() {
        let plan = json!({ "Config": { "User": "33" }, "HostConfig": { "Privileged": true } });

        let real = of_real(&holder("default"), &plan, None, &[]);

        let sources = items(&real["HostConfig"]["Mounts"]).iter().map(|it| text(&it["Source"]));
        assert_eq!(Vec::from_iter(sources), ["data", "1234", "5678"]);
        assert_eq!(real["User"], "33");
        assert_eq!(real["HostConfig"]["Privileged"], true);
        assert_eq!(real["HostConfig"]["Sysctls"], json!({ "kernel.sem": "1 1 1 1" }));
        assert_eq!(
            real["Labels"],
            json!({ "com.docker.swarm.task.id": "task", HELD_BY_LABEL: "holder" })
        );
    }

    #[test]
    fn a_guest_joins_its_owner_whatever_network_its_holder_has() {
        for (network, owner, expected, has_own_dns) in [
            ("default", None, "container:holder", false),
            ("host", None, "host", true),
            ("default", Some("vpn"), "container:vpn", false),
            ("host", Some("vpn"), "container:vpn", false),
        ] {
            let host = &of_real(&holder(network), &json!({}), owner, &[])["HostConfig"];
            assert_eq!(
                (text(&host["NetworkMode"]), host["Dns"].is_array()),
                (expected, has_own_dns)
            );
        }
    }
}
