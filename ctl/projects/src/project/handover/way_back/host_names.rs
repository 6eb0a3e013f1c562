//! Gives the new containers of Compose the host names of their tasks. Some programs file their
//! data under that name.

use serde_json::{Value, json};
use skep_ctl_base::errors::{Failure, one_line};
use skep_objects::task::host_names::HostNames;

use super::WayBack;
use crate::project::handover::container::{Container, items, text};

impl WayBack {
    /// Creates a container again, with its host name. Compose keeps the container until its service
    /// changes. `all` has the containers of the project.
    pub(super) async fn keep_host_name(
        &self,
        container: &Container,
        all: &[Container],
    ) -> Result<(), Failure> {
        let service = self.project.service_name(container.key());
        let mut old = self.old_containers.iter().filter(|old| old.name() == container.name());
        let name = match (self.record.host_names.get(&service), old.next()) {
            (Some(names), _) => HostNames::parse(names).of_slot(&service, container.number()),
            (None, Some(old)) => old.hostname().to_owned(),
            (None, None) => return Ok(()),
        };
        // The file has a host name of its own now, or it gets that of its network's owner.
        if !container.id().starts_with(container.hostname()) || container.network_owner().is_some()
        {
            return Ok(());
        }

        // A container with `volumes_from`, or in its network, refers to the ID of this one.
        let mut lenders = all.iter().flat_map(|other| items(&other.0["HostConfig"]["VolumesFrom"]));
        if lenders.any(|lender| text(lender).starts_with(container.id()))
            || all.iter().any(|other| other.network_owner() == Some(container.id()))
        {
            let key = container.key();
            let text = format!(
                "{key} gets a new host name, because another container refers to it; if its data depends on that name, add 'hostname: {name}'"
            );
            eprintln!("Warning: {}", one_line(&text));
            return Ok(());
        }

        let mut settings = container.0["Config"].clone();
        settings["Hostname"] = name.into();
        settings["HostConfig"] = container.0["HostConfig"].clone();
        let engine = self.machine.engine;
        // The volumes that Compose has carried over have names in the settings, and so they stay.
        engine.delete(&format!("containers/{}?v=1", container.id())).await?;

        // An engine before version 25 takes only one network at first.
        let first = text(&settings["HostConfig"]["NetworkMode"]).to_owned();
        let (first, others): (Vec<_>, Vec<_>) =
            container.endpoints().partition(|(network, _)| **network == first);
        let first = Value::from_iter(first.into_iter().map(|(name, it)| (name.clone(), it)));
        settings["NetworkingConfig"] = json!({ "EndpointsConfig": first });
        engine.post(&format!("containers/create?name={}", container.name()), &settings).await?;
        for (network, endpoint) in others {
            let join = json!({ "Container": container.name(), "EndpointConfig": endpoint });
            engine.post(&format!("networks/{network}/connect"), &join).await?;
        }
        Ok(())
    }
}
