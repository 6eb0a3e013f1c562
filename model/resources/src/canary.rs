//! Canary updates that are under way.

use std::sync::Arc;

use skep_objects::labels;
use skep_proto::{skep::Canary, swarmkit::Service};
use skep_store::Tables;

use crate::Typed;

impl Typed for Canary {
    const KIND: &'static str = "skep.canary";
    const MESSAGE: &'static str = "skep.v1.Canary";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.service_id.clone()]
    }
}

/// The canary update of a service. One that a stock or older leader has overtaken does not count.
pub fn get(tables: &Tables, service: &Service) -> Option<Canary> {
    if !labels::has(service, labels::CANARY) || service.previous_spec.is_none() {
        return None;
    }
    let canary: Canary = crate::get(tables, &[&service.id]).ok()??;
    (canary.spec_version == service.spec_version?.index).then_some(canary)
}

/// The services with a canary update.
pub fn services(tables: &Tables) -> impl Iterator<Item = &Arc<Service>> {
    let stored = crate::list::<Canary>(tables, &[]).flatten();
    let services = stored.filter_map(|canary| tables.get_text::<Service>(&canary.service_id));
    services.filter(|service| get(tables, service).is_some())
}
