//! Canary updates that are under way.

use std::sync::Arc;

use skep_objects::labels;
use skep_proto::{
    skep::Canary,
    swarmkit::{Service, update_status::UpdateState},
};
use skep_store::Tables;

use crate::{ReadError, Typed, keys};

impl Typed for Canary {
    const KIND: &'static str = "skep.canary";
    const MESSAGE: &'static str = "skep.v1.Canary";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.service_id.clone()]
    }
}

/// Reads the canary update of a service. One that a stock or older leader has superseded does not
/// count.
pub fn get(tables: &Tables, service: &Service) -> Result<Option<Canary>, ReadError> {
    if !labels::has(service, labels::CANARY) || service.previous_spec.is_none() {
        return Ok(None);
    }
    let state = service.update_status.as_ref().map(|status| status.state());
    let version = service.spec_version.map(|version| version.index);
    match crate::get::<Canary>(tables, &[&service.id]) {
        Ok(canary) => Ok(canary.filter(|canary| Some(canary.spec_version) == version)),
        Err(error) if matches!(state, Some(UpdateState::Updating | UpdateState::Paused)) => {
            Err(error)
        }
        // No update is in progress, so the record is obsolete, whatever it says.
        Err(_) => Ok(None),
    }
}

/// Whether the service has a canary update. An unreadable record counts as one, so that the new
/// spec does not spread.
pub fn is_in_progress(tables: &Tables, service: &Service) -> bool {
    get(tables, service) != Ok(None)
}

/// Returns the services with a canary update, or with an unreadable record of one.
pub fn services(tables: &Tables) -> impl Iterator<Item = &Arc<Service>> {
    let ids = keys::<Canary>(tables, &[]).flatten();
    let services = ids.filter_map(|id| tables.get_text::<Service>(&id));
    services.filter(|service| is_in_progress(tables, service))
}
