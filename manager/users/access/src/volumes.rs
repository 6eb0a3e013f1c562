//! Volumes have no owner. A user sees those that the services of its stacks use.

use std::collections::BTreeSet;

use skep_diagnosis::ObjectKind;
use skep_objects::{
    backups::data_names,
    task::containers::{service, tasks_of},
    volumes::{of_slot, of_task},
};
use skep_proto::{
    roles::Permission::View,
    skep::{ClusterVolume, DiagnosisFinding, KeptData, LocalVolume, NodeData, VolumeOperation},
    swarmkit::Service,
};

use crate::{
    Scope,
    redact::Visible,
    scope::{HIDDEN, stack_of, without_words},
};

impl Visible for ClusterVolume {
    fn show(&mut self, scope: &Scope<'_>) -> bool {
        show_by_services(&mut self.service_names, scope)
    }
}

/// After `skep down --volumes`, no service uses the volume.
impl Visible for KeptData {
    fn show(&mut self, scope: &Scope<'_>) -> bool {
        show_by_services(&mut self.service_names, scope)
            || scope.may_use_backup(&self.stack, &self.name)
    }
}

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

impl Visible for NodeData {
    fn show(&mut self, scope: &Scope<'_>) -> bool {
        scope.may(View, None) || sees(scope, &self.service_name)
    }
}

/// An operation names all volumes of its services, so the user must see all of those.
impl Visible for VolumeOperation {
    fn show(&mut self, scope: &Scope<'_>) -> bool {
        scope.scrub(&mut self.message);
        if scope.may(View, None) {
            return true;
        }
        if self.service_names.is_empty() {
            let is_own = |name: &String| scope.require_volume(View, name).is_ok();
            return !self.volumes.is_empty() && self.volumes.iter().all(is_own);
        }
        self.service_names.iter().all(|name| sees(scope, name))
    }
}

/// Removes the volumes that only other stacks use from findings about several volumes.
pub(crate) fn hide_foreign_volumes(findings: &mut [DiagnosisFinding], scope: &Scope<'_>) {
    let mut visible = BTreeSet::new();
    let services = scope.tables.all::<Service>().map(|service| &**service);
    for service in services.filter(|service| scope.may(View, stack_of(*service))) {
        let planned = service.spec.iter().flat_map(|spec| of_slot(spec, 1));
        let mounted = tasks_of(scope.tables, service).flat_map(of_task);
        visible.extend(planned.chain(mounted).map(|volume| volume.name));
        let name = skep_objects::names::service(service);
        let task = service.spec.as_ref().and_then(|spec| spec.task.as_deref());
        let written = skep_objects::backups::all_data(task, name, 1);
        visible.extend(written.into_iter().map(|data| data.name));
        visible.insert(data_names::of_dump(name));
    }
    for finding in findings {
        let foreign = finding.objects.extract_if(.., |object| {
            object.kind == ObjectKind::Volume.as_str() && !visible.contains(&object.name)
        });
        let hidden: BTreeSet<String> = foreign.map(|object| object.name).collect();
        let scrubbed = |text: &str| {
            // The name of a host path has several words. The longest ones come first.
            let paths = hidden.iter().rev().filter(|name| !data_names::is_volume(name));
            let text = paths.fold(text.to_owned(), |text, name| text.replace(name, HIDDEN));
            without_words(&text, |word| hidden.contains(word))
        };
        finding.actions.retain(|action| scrubbed(&action.shell_line) == action.shell_line);
        finding.actions.retain(|action| !action.skep_args.iter().any(|word| hidden.contains(word)));
        finding.what = scrubbed(&finding.what);
        finding.advice = scrubbed(&finding.advice);
    }
}

/// A user of some stacks sees what one of their services uses, and only these services.
fn show_by_services(service_names: &mut Vec<String>, scope: &Scope<'_>) -> bool {
    if scope.may(View, None) {
        return true;
    }
    service_names.retain(|name| sees(scope, name));
    !service_names.is_empty()
}

pub(crate) fn sees(scope: &Scope<'_>, name: &str) -> bool {
    service(scope.tables, name).is_some_and(|service| scope.may(View, stack_of(service)))
}

#[cfg(test)]
mod tests {
    use skep_objects::labels::STACK;
    use skep_proto::{
        skep::{Grant, Role, VolumePin, local_volume::State},
        swarmkit::{Annotations, ServiceSpec},
    };
    use skep_store::{Store, solo::lead_alone};

    use super::*;
    use crate::Principal;

    #[tokio::test]
    async fn a_viewer_of_a_stack_sees_only_its_own_volumes_and_services() {
        let store = Store::system();
        let _leader = lead_alone(&store);
        for stack in ["shop", "blog"] {
            let labels = [(STACK.to_owned(), stack.to_owned())].into();
            let annotations =
                Some(Annotations { name: format!("{stack}_db"), labels, ..Default::default() });
            let spec = Some(ServiceSpec { annotations, ..Default::default() });
            store
                .update(|tx| tx.create(Service { id: stack.into(), spec, ..Default::default() }))
                .await
                .unwrap();
        }

        let grants = vec![Grant { role: Role::Viewer.into(), stack: "shop".into() }];
        let view = store.view();
        let principal =
            Principal { name: "ann".into(), grants, credential: String::new(), expires_at: None };
        let shown = |services: &[&str]| {
            let service_names: Vec<String> = services.iter().map(|name| (*name).into()).collect();
            let operation = Some(VolumeOperation {
                service_names: service_names.clone(),
                ..Default::default()
            });
            let pin = Some(VolumePin { service_name: "blog_db".into(), ..Default::default() });
            let mut volume = LocalVolume {
                state: State::Missing.into(),
                backup_names: service_names.clone(),
                service_names,
                operation,
                pin,
                ..Default::default()
            };
            volume
                .show(&Scope { tables: &view, principal: &principal })
                .then(|| format!("{volume:?}"))
        };

        assert_eq!([shown(&[]), shown(&["blog_db"])], [None, None]);
        assert!(!shown(&["shop_db", "blog_db"]).unwrap().contains("blog"));

        for (services, is_shown) in
            [(vec![], false), (vec!["blog_db"], false), (vec!["shop_db"], true)]
        {
            let service_names = services.into_iter().map(String::from).collect();
            let mut kept = KeptData { service_names, ..Default::default() };
            assert_eq!(kept.show(&Scope { tables: &view, principal: &principal }), is_shown);
        }
    }
}
