//! The engine's configuration of the real container. Pure.
//!
//! The engine has made the holder's configuration from the service's spec, with all templates and
//! defaults. The real container gets a copy, and the plan restores what differs for a holder.

use std::path::Path;

use serde_json::{Value, json};
use skep_docker_types::{
    Container, ContainerSettings, MountRequest,
    holder::{HELD_BY_LABEL, HolderPlan, MOUNT_FOLDER},
    typed,
};

/// The settings of the container that owns the network. The engine refuses them for another one.
const OF_NETWORK: [&str; 5] = ["PortBindings", "Dns", "DnsSearch", "DnsOptions", "ExtraHosts"];
/// The engine has filled these in, and chooses other values for a privileged container.
const DEFAULTS: [&str; 3] = ["MaskedPaths", "ReadonlyPaths", "CgroupnsMode"];

/// Builds the configuration from the `holder` and its whole `settings`. `owner` is the container
/// whose network a guest joins, and `files` are the mounts of the secrets and configs.
pub fn of_real(
    (holder, settings): (&Container, &ContainerSettings),
    plan: &HolderPlan,
    owner: Option<&str>,
    files: &[Value],
) -> Value {
    let mut config = Value::Object(settings.config.clone());
    let mut host = Value::Object(settings.host_config.clone());
    config["Image"] = holder.image_id.as_str().into();
    config["Labels"] = labels(holder, plan);
    config["ExposedPorts"] = Value::Null;
    host["Mounts"] = mounts(holder).chain(files.iter().cloned()).collect();
    host["AutoRemove"] = true.into();
    // The holder has the log.
    host["LogConfig"] = json!({ "Type": "none" });
    DEFAULTS.iter().for_each(|name| host[name] = Value::Null);

    if owner.is_some() || holder.host_config.network_mode != "host" {
        host["NetworkMode"] = format!("container:{}", owner.unwrap_or(&holder.id)).into();
        config["Hostname"] = Value::Null;
        OF_NETWORK.iter().for_each(|name| host[name] = Value::Null);
        let mut sysctls = holder.host_config.sysctls.clone();
        sysctls.retain(|name, _| owner.is_some() || !name.starts_with("net."));
        host["Sysctls"] = json!(sysctls);
    }

    for (target, planned) in [(&mut config, &plan.config), (&mut host, &plan.host_config)] {
        planned.iter().for_each(|(name, value)| target[name] = value.clone());
    }
    config["HostConfig"] = host;
    config
}

pub fn has_health_check(container: &Container) -> bool {
    container.config.healthcheck.test.first().is_some_and(|it| it == "CMD" || it == "CMD-SHELL")
}

/// Whether a task has the device for tunnels.
pub fn has_tun_device(holder: &Container, plan: &HolderPlan) -> bool {
    const TUN: &str = "/dev/net/tun";
    plan.typed_host_config().devices.iter().any(|device| device.path_on_host == TUN)
        || holder.mounts.iter().any(|mount| mount.source == Path::new(TUN))
}

/// Whether a task has the setting that `wg-quick` needs. The right to change the network says less,
/// because DHCP servers have that too.
pub fn has_wg_quick_sysctl(holder: &Container) -> bool {
    holder.host_config.sysctls.get("net.ipv4.conf.all.src_valid_mark").is_some_and(|it| it == "1")
}

/// Returns the labels of the task, and those of the plan. The user's other labels stay on the
/// holder, which has the address and the log.
fn labels(holder: &Container, plan: &HolderPlan) -> Value {
    let of_task = holder.config.labels.iter().filter(|it| it.0.starts_with("com.docker.swarm."));
    let labels = plan.labels.iter().chain(of_task).map(|(name, value)| (&**name, &**value));
    labels.chain([(HELD_BY_LABEL, &*holder.id)]).collect()
}

/// Returns the holder's mounts without its own. Its anonymous volumes are mounted by name, so that
/// they last as long as those of any task.
fn mounts(holder: &Container) -> impl Iterator<Item = Value> {
    let (mut kept, mut targets) = (Vec::new(), Vec::new());
    for whole in &holder.host_config.mounts {
        let mount: MountRequest = typed(whole);
        let is_anonymous = mount.kind == "volume" && mount.source.is_empty();
        if !is_anonymous && !mount.target.starts_with(MOUNT_FOLDER) {
            kept.push(whole.clone());
            targets.push(mount.target);
        }
    }

    let others = holder.mounts.iter().filter(move |mount| !targets.contains(&mount.destination));
    let anonymous = others.filter(|mount| mount.kind == "volume").map(|mount| {
        json!({
            "Type": "volume",
            "Source": mount.name,
            "Target": mount.destination,
            "ReadOnly": !mount.is_writable,
            "VolumeOptions": { "NoCopy": true },
        })
    });
    kept.into_iter().chain(anonymous)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RUN_MOUNT;

    fn of_real(holder: &Value, plan: &Value, owner: Option<&str>) -> Value {
        let whole = typed(holder);
        let holder = typed(holder);
        super::of_real((&holder, &whole), &typed(plan), owner, &[])
    }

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
                    { "Type": "bind", "Source": "/run/docker.sock", "Target": "/.skep/engine.sock" },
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

        let real = of_real(&holder("default"), &plan, None);

        let sources =
            real["HostConfig"]["Mounts"].as_array().unwrap().iter().map(|it| &it["Source"]);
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
            let host = &of_real(&holder(network), &json!({}), owner)["HostConfig"];
            assert_eq!(
                (host["NetworkMode"].as_str().unwrap(), host["Dns"].is_array()),
                (expected, has_own_dns)
            );
        }
    }
}
