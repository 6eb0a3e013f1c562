//! Volumes have no owner. A user sees those that the services of its stacks use.

use skep_objects::containers::service;
use skep_proto::{
    roles::Permission::View,
    skep::{LocalVolume, VolumeOperation},
};

use crate::{Scope, redact::Visible, scope::stack_of};

impl Visible for LocalVolume {
    fn show(&mut self, scope: &Scope<'_>) -> bool {
        if scope.may(View, None) {
            return true;
        }
        self.service_names.retain(|name| sees(scope, name));
        self.backup_names.retain(|name| sees(scope, name));
        self.operation.take_if(|operation| !operation.show(scope));
        if let Some(pin) = self.pin.as_mut().filter(|pin| !sees(scope, &pin.service_name)) {
            pin.service_name.clear();
        }
        !self.service_names.is_empty()
    }
}

/// An operation names all volumes of its services, so the user must see all of those.
impl Visible for VolumeOperation {
    fn show(&mut self, scope: &Scope<'_>) -> bool {
        scope.scrub(&mut self.message);
        scope.may(View, None)
            || !self.service_names.is_empty()
                && self.service_names.iter().all(|name| sees(scope, name))
    }
}

fn sees(scope: &Scope<'_>, name: &str) -> bool {
    service(scope.tables, name).is_some_and(|service| scope.may(View, stack_of(service)))
}
