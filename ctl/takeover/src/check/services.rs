//! Services that are changing.

use skep_ctl_base::objects::Stored as _;
use skep_diagnosis::{
    Action, Finding, Id, Risk,
    finding::{counted, shortened},
    title,
};
use skep_proto::swarmkit::{Service, update_status::UpdateState};

use super::objects;
use crate::inventory::Inventory;

/// An update continues under another leader, but a stock leader's count of failures may be lost.
pub fn updates(inventory: &Inventory) -> Vec<Finding> {
    let is_changing = |service: &&Service| {
        let state = service.update_status.as_ref().map(|status| status.state());
        matches!(state, Some(UpdateState::Updating | UpdateState::RollbackStarted))
    };
    let changing: Vec<&Service> = inventory.services.iter().filter(is_changing).collect();
    if changing.is_empty() {
        return Vec::new();
    }
    let names: Vec<&str> = changing.iter().map(|service| service.name()).collect();
    let what = format!(
        "{} with an update in progress: {}",
        counted(changing.len(), "service"),
        shortened(&names)
    );
    let advice = "Wait until the updates have finished.";
    let show = names
        .iter()
        .map(|name| Action::run(Risk::None, [inventory.program, "service", "ps", name]));
    vec![
        Finding::warning(Id::ServiceUpdate, title!("an update is in progress"), what)
            .advice(Risk::None, advice)
            .actions(show)
            .objects(changing.iter().copied().map(objects::service)),
    ]
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::UpdateStatus;

    use super::*;
    use crate::check::samples::{Sample, brief};

    #[test]
    fn updates_that_are_not_over_are_found() {
        let states = [UpdateState::Updating, UpdateState::Completed, UpdateState::RollbackStarted];
        let sample = states.iter().fold(Sample::default(), |mut sample, state| {
            sample = sample.service(&format!("{state:?}").to_lowercase(), &[]);
            let status = UpdateStatus { state: (*state).into(), ..Default::default() };
            sample.0.services.last_mut().unwrap().update_status = Some(status);
            sample
        });
        let expected = ["service-update Warning: id-updating id-rollbackstarted"];
        assert_eq!(brief(&updates(&sample.inventory())), expected);
    }
}
