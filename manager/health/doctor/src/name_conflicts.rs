//! Names of a stack that can lead to a service outside of it.

use skep_access::name_conflicts::are_allowed;
use skep_diagnosis::{Finding, Id, Risk, title};
use skep_objects::{
    network::dns_names::{Conflict, conflicts},
    quote::bare,
    task::containers::service,
    volumes::spec_name,
};
use skep_proto::swarmkit::Network;
use skep_store::{Object as _, Tables};

use super::{Facts, LISTED_MAX, objects};

/// Reports the DNS name conflicts that neither stack has an exception for.
pub fn name_conflicts(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let unexpected = conflicts(tables).into_iter().filter(|conflict| {
        !are_allowed(tables, conflict.client) && !are_allowed(tables, conflict.other)
    });
    unexpected.take(LISTED_MAX).map(|conflict| finding(tables, &conflict)).collect()
}

fn finding(tables: &Tables, conflict: &Conflict<'_>) -> Finding {
    let [client, other] = [conflict.client, conflict.other].map(spec_name);
    let network = tables.get_text::<Network>(conflict.network_id);
    let network = network.and_then(|network| network.annotations()).map_or("", |named| &named.name);
    let what = format!(
        "service {client} may connect to {other} in place of its own stack's service, because \
         both have the name {} (on network {network})",
        bare(&conflict.name)
    );
    let advice = "Rename one of the two services, or change its alias or host name. Then change \
        the passwords that may have reached the wrong one.";
    let services = [client, other].into_iter().filter_map(|name| service(tables, name));
    let title = title!("a name can lead to another stack");
    Finding::warning(Id::NameConflict, title, what)
        .advice(Risk::None, advice)
        .objects(services.map(objects::service))
}

#[cfg(test)]
mod tests {
    use skep_objects::labels::STACK;
    use skep_proto::swarmkit::{NetworkAttachmentConfig, Service, ServiceSpec};

    use super::{super::samples::*, *};

    fn with_alias(stack: &str, key: &str, alias: &str, networks: &[&str]) -> Service {
        let name = format!("{stack}_{key}");
        let mut annotations = named(&name);
        annotations.labels.insert(STACK.into(), stack.into());
        let attachment = |id: &&str| NetworkAttachmentConfig {
            target: (*id).into(),
            aliases: vec![alias.into()],
            ..Default::default()
        };
        let networks = networks.iter().map(attachment).collect();
        let spec = ServiceSpec { annotations: Some(annotations), networks, ..Default::default() };
        Service { id: name, spec: Some(spec), ..Default::default() }
    }

    #[tokio::test]
    async fn an_existing_conflict_names_both_services() {
        for (alias, expected) in
            [("admin", &[][..]), ("db", &["name-conflict Warning: team_web shop_admin"])]
        {
            let (_leader, view) = stored([
                with_alias("shop", "admin", alias, &["proxy"]),
                with_alias("team", "web", "web", &["proxy", "inner"]),
                with_alias("team", "db", "db", &["inner"]),
            ])
            .await;
            let found = name_conflicts(&Facts { tables: Some(&view), ..facts(&[]) });
            assert_eq!(with_objects(found), expected);
        }
    }
}
