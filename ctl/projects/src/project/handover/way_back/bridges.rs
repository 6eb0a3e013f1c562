//! Creates the bridges of an adopted project with the subnets that they had.
//!
//! Compose uses a network that has its labels, also in later commands. A further Compose file with
//! the subnets would not do: without that file, the next `docker compose up` replaces the network.

use serde_json::{Value, json};
use skep_ctl_base::errors::{Failure, one_line};
use skep_objects::labels::COMPOSE_PROJECT;
use skep_proto::skep::project_record::adoption::Subnet;

use super::WayBack;
use crate::project::handover::{
    compose_config::{entries, items, text},
    subnets::to_config,
};

/// The label with the key of a network in the Compose file.
const NETWORK_LABEL: &str = "com.docker.compose.network";

impl WayBack {
    /// Creates each bridge for which Docker would choose another subnet.
    pub(super) async fn create_bridges(&self) -> Result<(), Failure> {
        let kept = self.record.adoption.as_ref().map_or(&[][..], |adoption| &adoption.subnets);
        if kept.is_empty() {
            return Ok(());
        }
        let (stack, config) = (self.project.name(), self.compose.config().await?);
        let present = self.machine.networks(stack).await?;

        for (key, network) in entries(&config.0["networks"]) {
            let Some(settings) = settings(stack, key, network, kept) else { continue };
            if present.iter().all(|other| other.name != text(&network["name"]))
                && let Err(why) = self
                    .machine
                    .engine
                    .post("/networks/create", &settings)
                    .await
                    .map_err(Failure::from)
            {
                let name = text(&network["name"]);
                eprintln!("Warning: {}", one_line(&format!("{name} gets another subnet: {why}")));
            }
        }
        Ok(())
    }
}

/// Returns the request that creates a network of `docker compose config` with its kept subnets, or
/// `None` if the file leaves none of them open.
fn settings(stack: &str, key: &str, network: &Value, kept: &[Subnet]) -> Option<Value> {
    if network["external"] == true || !matches!(text(&network["driver"]), "" | "bridge") {
        return None;
    }
    let written = items(&network["ipam"]["config"]);
    let is_open = |subnet: &&Subnet| {
        let is_ipv6 = subnet.subnet.contains(':');
        subnet.network == text(&network["name"]).replace('.', "-")
            && (!is_ipv6 || network["enable_ipv6"] == true)
            && written.iter().all(|config| text(&config["subnet"]).contains(':') != is_ipv6)
    };
    let mut configs = Vec::from_iter(kept.iter().filter(is_open).map(|it| json!(to_config(it))));
    if configs.is_empty() {
        return None;
    }
    configs.extend(written.iter().map(|config| {
        json!({
            "Subnet": config["subnet"], "Gateway": config["gateway"], "IPRange": config["ip_range"],
            "AuxiliaryAddresses": config["aux_addresses"],
        })
    }));

    let mut labels = network["labels"].as_object().cloned().unwrap_or_default();
    labels.extend([(COMPOSE_PROJECT.into(), stack.into()), (NETWORK_LABEL.into(), key.into())]);
    Some(json!({
        "Name": network["name"], "Driver": "bridge", "Options": network["driver_opts"],
        "Internal": network["internal"] == true, "Attachable": network["attachable"] == true,
        "EnableIPv6": network["enable_ipv6"], "IPAM": { "Driver": "default", "Config": configs },
        "Labels": labels, "CheckDuplicate": true,
    }))
}
