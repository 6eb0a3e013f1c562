//! The warnings about a name that leads to a service outside of its stack.

use skep_objects::{labels::STACK, volumes::spec_name};
use skep_proto::swarmkit::{Annotations, NetworkAttachmentConfig, Service, ServiceSpec};
use skep_store::{Store, solo::lead_alone};

use crate::name_conflicts::described;

/// A service with `_` in its name belongs to a stack.
fn spec(name: &str, aliases: &[&str], networks: &[&str]) -> ServiceSpec {
    let stack = name.split_once('_').map(|(stack, _)| (STACK.to_owned(), stack.to_owned()));
    let labels = stack.into_iter().collect();
    let attachment = |id: &&str| NetworkAttachmentConfig {
        target: (*id).into(),
        aliases: aliases.iter().map(ToString::to_string).collect(),
        ..Default::default()
    };
    ServiceSpec {
        annotations: Some(Annotations { name: name.into(), labels, ..Default::default() }),
        networks: networks.iter().map(attachment).collect(),
        ..Default::default()
    }
}

/// The warnings for a spec, where `shop_web` looks up `db` and is on the network `shared`.
async fn warnings(stored: Option<ServiceSpec>, new: ServiceSpec) -> String {
    let store = Store::system();
    let _leader = lead_alone(&store);
    let shop = [spec("shop_web", &[], &["shared", "own"]), spec("shop_db", &["db"], &["own"])];
    for spec in shop.into_iter().chain(stored) {
        let id = spec_name(&spec).replace('_', "");
        let service = Service { id, spec: Some(spec), ..Default::default() };
        store.update(|tx| tx.create(service)).await.unwrap();
    }
    described(&store.view(), &[&new]).concat()
}

#[tokio::test]
async fn the_warning_for_a_service_that_takes_a_name_does_not_name_the_services_of_others() {
    let warning = warnings(None, spec("blog_db", &["db"], &["shared"])).await;
    assert!(warning.contains("could connect to blog_db in place of it"), "{warning}");
    assert!(!warning.contains("shop"), "{warning}");
}

#[tokio::test]
async fn a_service_that_joins_a_network_later_is_warned_about_its_own_name() {
    let warning = warnings(Some(spec("db", &[], &[])), spec("db", &[], &["shared"])).await;
    assert!(warning.contains("has a service with the name db"), "{warning}");
}
