//! Settings of the swarm that ask something of whoever runs the new managers.

use skep_diagnosis::{
    Action, Finding, Id, Risk,
    finding::{counted, shortened},
    title,
};

use crate::inventory::Inventory;

/// Managers that others sign for have to reach them.
pub fn external_cas(inventory: &Inventory) -> Vec<Finding> {
    let config = inventory.cluster.spec.as_ref().and_then(|spec| spec.ca_config.as_ref());
    let urls: Vec<&str> =
        config.iter().flat_map(|config| &config.external_cas).map(|ca| ca.url.as_str()).collect();
    if urls.is_empty() {
        return Vec::new();
    }
    let what = format!(
        "node certificates are signed by {}: {}",
        counted(urls.len(), "external CA"),
        shortened(&urls)
    );
    let advice = "Make sure that the machine of each Skep manager can connect to them.";
    let reach =
        urls.iter().map(|url| Action::run(Risk::None, ["curl", "--insecure", "--head", url]));
    vec![
        Finding::warning(Id::ExternalCa, title!("an external CA signs node certificates"), what)
            .advice(Risk::None, advice)
            .actions(reach),
    ]
}

/// Managers of a locked swarm ask for its key after each start.
pub fn autolock(inventory: &Inventory) -> Vec<Finding> {
    let config = inventory.cluster.spec.as_ref().and_then(|spec| spec.encryption_config.as_ref());
    if !config.is_some_and(|config| config.auto_lock_managers) {
        return Vec::new();
    }
    let what = "autolock is enabled: Skep managers require the unlock key after a restart";
    let advice =
        "Store the key for 'skep swarm unlock', or for the option --unlock-key-file of skepd.";
    let show = Action::run(Risk::None, [inventory.program, "swarm", "unlock-key"]);
    vec![
        Finding::warning(Id::Autolock, title!("autolock is enabled"), what)
            .advice(Risk::None, advice)
            .actions([show]),
    ]
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{CaConfig, EncryptionConfig, ExternalCa};

    use super::*;
    use crate::check::samples::Sample;

    #[test]
    fn what_a_new_manager_needs_is_said() {
        let mut inventory = Sample::default().inventory();
        assert!(external_cas(&inventory).is_empty() && autolock(&inventory).is_empty());
        let spec = inventory.cluster.spec.as_mut().unwrap();
        spec.encryption_config = Some(EncryptionConfig { auto_lock_managers: true });
        let ca = ExternalCa { url: "https://ca/sign?a=1&b=2".into(), ..Default::default() };
        spec.ca_config = Some(CaConfig { external_cas: vec![ca], ..Default::default() });
        assert_eq!(autolock(&inventory)[0].command_lines(), ["docker swarm unlock-key"]);
        let reach = "curl --insecure --head 'https://ca/sign?a=1&b=2'";
        assert_eq!(external_cas(&inventory)[0].command_lines(), [reach]);
    }
}
