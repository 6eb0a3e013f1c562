//! Refuses deployments in which a service that is no longer in the file would write to a volume
//! beside a new writer. That happens when a database is renamed.

use std::sync::Arc;

use skep_objects::volumes::{
    host_paths::removal_option,
    writers::{OtherWriter, Writers},
};
use skep_proto::{
    skep::{Deployment, StackService},
    swarmkit::{Service, ServiceSpec},
};
use skep_store::Tables;

use crate::{Refused, content::name, steps::is_step, swarm::name_of};

/// Checks the `specs` of a file against the services of the stack that are `left` as they are.
pub fn check_left<'s>(
    tables: &Tables,
    deployment: &Deployment,
    specs: impl IntoIterator<Item = &'s ServiceSpec>,
    left: &[Arc<Service>],
) -> Result<(), Refused> {
    // The project's file still has those that the user has left out.
    let is_orphan =
        |service: &&Service| !deployment.left_out.iter().any(|it| it == name_of(*service));
    let writers = Writers::of_services(tables, left.iter().map(|it| &**it).filter(is_orphan));
    for spec in specs {
        if let Some(OtherWriter { service, volume }) = writers.first_beside(spec) {
            return Err(Refused(format!(
                "service {} would write to volume {volume} beside {service}, which is not in the file any more; \
                 deploy with {} to remove {service} first, or keep it in the file if both are meant to write",
                name(Some(spec)),
                removal_option(spec)
            )));
        }
    }
    Ok(())
}

/// Checks a rollback to deployment `number`. It also brings back the services that were not in that
/// deployment's file, which have the indexes `left`.
pub fn check_rollback(
    tables: &Tables,
    number: u64,
    services: &[StackService],
    left: &[u32],
) -> Result<(), Refused> {
    let mut left_specs: Vec<&ServiceSpec> = Vec::new();
    let mut of_file: Vec<&ServiceSpec> = Vec::new();
    for (index, service) in (0_u32..).zip(services) {
        let specs = if left.contains(&index) { &mut left_specs } else { &mut of_file };
        // A rollback runs no step.
        specs.extend(service.spec.as_ref().filter(|spec| !is_step(spec)));
    }
    let writers = Writers::of_specs(tables, left_specs);
    for spec in of_file {
        if let Some(OtherWriter { service, volume }) = writers.first_beside(spec) {
            return Err(Refused(format!(
                "deployment {number} was made without {}, so {service}, which was not in its file, would write \
                 to volume {volume} beside {}; choose another deployment with --to, or deploy a file",
                removal_option(spec),
                name(Some(spec))
            )));
        }
    }
    Ok(())
}
