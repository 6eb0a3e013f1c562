//! The kind of a stack. `skep up` and `stack deploy` give one file different meanings, so that the
//! other command would start services without their data.

use skep_objects::volumes::{host_paths::is_compose, spec_name};
use skep_proto::{
    skep::StackService,
    swarmkit::{Service, ServiceSpec},
};
use skep_store::Tables;

use crate::{Refused, swarm::of_stack};

const TO_COMPOSE: &str = "relative bind mounts become volumes or configs, and no longer show what \
    the nodes have at those paths; named volumes keep their data, and their services stay with it";
const TO_SWARM: &str = "relative bind mounts become host paths, and no longer show the \
    volumes and files that 'skep up' has made of them; services without a pinned volume or the \
    label skep.sticky may start on another node than their data";

/// Refuses a file of the other kind unless that is allowed. Returns the warning for a conversion.
pub fn check(
    tables: &Tables,
    stack: &str,
    services: &[StackService],
    is_allowed: bool,
) -> Result<Option<String>, Refused> {
    let specs: Vec<&ServiceSpec> = services.iter().filter_map(|one| one.spec.as_ref()).collect();
    let stored = of_stack::<Service>(tables, stack);
    let mut live: Vec<&ServiceSpec> = stored.iter().filter_map(|one| one.spec.as_ref()).collect();
    // Services that were added by hand, or left by a conversion, do not decide.
    let is_named = |old: &&ServiceSpec| specs.iter().any(|new| spec_name(new) == spec_name(old));
    if live.iter().any(is_named) {
        live.retain(is_named);
    }
    let kind = |specs: &[&ServiceSpec]| specs.iter().any(|spec| is_compose(spec));
    if live.is_empty() || specs.is_empty() || kind(&live) == kind(&specs) {
        return Ok(None);
    }
    let (old, new, effect) = if kind(&specs) {
        ("stack deploy", "skep up", TO_COMPOSE)
    } else {
        ("skep up", "stack deploy", TO_SWARM)
    };
    if is_allowed {
        return Ok(Some(format!("this converts the stack from '{old}' to '{new}': {effect}")));
    }
    Err(Refused(format!(
        "stack {stack} was deployed with '{old}'. With '{new}', {effect}. Use '{old}', or add \
         --convert; --dry-run shows the changes"
    )))
}
