//! `skep stop`.

use skep_access::spec::Checker;
use skep_control::{
    control::{errors::ControlError, service, validate, wanted},
    origin::Author,
};
use skep_deployer::{revision::stop, stack_of};
use skep_objects::service::autoscale::replicas;
use skep_orchestrator::revisions::with_author;
use skep_proto::{
    skep::{SpecChange, StopServiceRequest, StopServiceResponse},
    swarmkit::{Service, ServiceSpec},
};
use skep_store::Tx;

use crate::Deployer;

impl Deployer {
    /// Scales a service to 0, with the revision that its next start should have.
    pub async fn stop(
        &self,
        author: &Author,
        request: &StopServiceRequest,
    ) -> Result<StopServiceResponse, ControlError> {
        let write = |tx: &mut Tx| {
            let is_restricted = author
                .if_restricted(tx, tx.now(), |scope| skep_access::Request::check(request, scope))?
                .is_some();
            let old = Service::clone(wanted(tx, &request.service_id)?);
            match old.spec.as_ref().and_then(replicas) {
                None => {
                    return Err(ControlError::argument("only a replicated service can be stopped"));
                }
                Some(0) => return Ok(false),
                Some(_) => {}
            }
            // A revision that may not run again must not prevent the stop.
            let good =
                stop::last_good_spec(tx, &old).filter(|it| may_run(tx, &old, it, is_restricted));
            let has_reverted = good.is_some();
            let spec = good.or_else(|| Some(stop::current_spec(&old)));
            let spec = validate::service_spec(&spec)?;
            let change = if has_reverted { service::revert } else { service::replace };
            with_author(tx, &request.service_id, author.name(), |tx| change(tx, old, spec))?;
            Ok(has_reverted)
        };
        Ok(StopServiceResponse { has_reverted: self.store.update(write).await? })
    }
}

/// Returns whether the service `old` may be reverted to the earlier `spec`: the objects that the
/// spec refers to must exist, no other stack may have its names, and the revert must be a valid
/// update.
///
/// `is_restricted` means that the author is not an administrator. The service must then also belong
/// to a stack whose policy allows the spec.
pub(crate) fn may_run(tx: &Tx, old: &Service, spec: &ServiceSpec, is_restricted: bool) -> bool {
    let is_allowed = |stack| Checker::new(tx, stack).service(old.spec.as_ref(), spec).is_ok();
    (!is_restricted || stack_of(old).is_some_and(is_allowed))
        && service::has_what_it_needs(tx, spec).is_ok()
        && service::next_service(tx, old, spec, SpecChange::Revert, 0, tx.now()).is_ok()
}
