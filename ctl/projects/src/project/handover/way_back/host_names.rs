//! Gives the new containers of Compose the host names of their tasks. Some programs file their
//! data under that name.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use skep_ctl_base::errors::{Failure, one_line};
use skep_docker_client::ContainerSettings;
use skep_objects::task::host_names::HostNames;

use super::WayBack;
use crate::project::handover::container::ComposeContainer;

impl WayBack {
    /// Creates a container again, with its host name. Compose keeps the container until its service
    /// changes. `all` has the containers of the project.
    pub(super) async fn keep_host_name(
        &self,
        container: &ComposeContainer,
        all: &[ComposeContainer],
    ) -> Result<(), Failure> {
        let service = self.project.service_name(container.key());
        let mut old = self.old_containers.iter().filter(|old| old.name() == container.name());
        let name = match (self.record.host_names.get(&service), old.next()) {
            (Some(names), _) => HostNames::parse(names).of_slot(&service, container.number()),
            (None, Some(old)) => old.config.hostname.clone(),
            (None, None) => return Ok(()),
        };
        // The file has a host name of its own now, or it gets that of its network's owner.
        if !container.id.starts_with(&container.config.hostname)
            || container.network_owner().is_some()
        {
            return Ok(());
        }

        // A container with `volumes_from`, or in its network, refers to the ID of this one.
        let mut lenders = all.iter().flat_map(|other| &other.host_config.volumes_from);
        if lenders.any(|lender| lender.starts_with(&container.id))
            || all.iter().any(|other| other.network_owner() == Some(&container.id))
        {
            let key = container.key();
            let text = format!(
                "{key} gets a new host name, because another container refers to it; if its data depends on that name, add 'hostname: {name}'"
            );
            eprintln!("Warning: {}", one_line(&text));
            return Ok(());
        }

        let engine = self.machine.engine;
        let whole: ContainerSettings =
            engine.get(&format!("/containers/{}/json", container.id)).await?;
        let mut settings = Value::Object(whole.config);
        settings["Hostname"] = name.into();
        settings["HostConfig"] = whole.host_config.into();
        // The volumes that Compose has carried over have names in the settings, and so they stay.
        engine.delete(&format!("/containers/{}?v=1", container.id)).await?;

        // An engine before version 25 takes only one network at first.
        let mut others = container.network_settings.networks.clone();
        let first = BTreeMap::from_iter(others.remove_entry(&container.host_config.network_mode));
        settings["NetworkingConfig"] = json!({ "EndpointsConfig": first });
        engine.post(&format!("/containers/create?name={}", container.name()), &settings).await?;
        for (network, endpoint) in others {
            engine.connect(&network, container.name(), &endpoint).await?;
        }
        Ok(())
    }
}
