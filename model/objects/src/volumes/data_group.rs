//! Data groups: services of one stack whose tasks all run on the node that has their data.

use skep_proto::{
    local_data::LOCAL_DATA_LABEL,
    swarmkit::{
        Annotations, ContainerSpec, Service, ServiceSpec, Task, TaskSpec, service_spec::Mode,
        task_spec::Runtime,
    },
};

use crate::{
    labels::{self, COMPOSE, DATA_GROUP, InvalidLabel, STACK, STICKY},
    settings::ServiceSettings,
    task::holder,
    volumes::{mounts, spec_name},
};

/// A group. Its name means nothing outside of its stack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DataGroup<'s> {
    /// The stack of its services.
    pub stack: &'s str,
    /// The value of their label.
    pub name: &'s str,
}

impl<'s> DataGroup<'s> {
    /// Returns the data group of a spec. A global service is in none, because its tasks are already
    /// tied to their nodes.
    pub fn of(spec: &'s ServiceSpec) -> Option<DataGroup<'s>> {
        let name = labels::text(spec, DATA_GROUP)?;
        // Access control reads this label without trimming it.
        let stack = spec.annotations.as_ref()?.labels.get(STACK)?;
        let is_global = matches!(spec.mode, Some(Mode::Global(_) | Mode::GlobalJob(_)));
        (!is_global).then_some(DataGroup { stack, name })
    }

    /// Returns the data group of a service's current spec.
    pub fn of_service(service: &'s Service) -> Option<DataGroup<'s>> {
        DataGroup::of(service.spec.as_ref()?)
    }
}

/// Returns whether the task's service had the data group label when the task was created.
pub fn is_of_member(task: &Task) -> bool {
    task.service_annotations.as_ref().is_some_and(|service| service.labels.contains_key(DATA_GROUP))
}

/// Reduces a spec to the parts that decide where its data can be.
pub fn outline(spec: &ServiceSpec) -> ServiceSpec {
    let kept = [STACK, DATA_GROUP, COMPOSE, LOCAL_DATA_LABEL, labels::MIN_ENGINE];
    let all = spec.annotations.iter().flat_map(|annotations| &annotations.labels);
    let labels = all
        .filter(|(key, _)| kept.contains(&key.as_str()))
        .map(|(key, value)| (key.clone(), value.clone()))
        .chain(
            crate::volumes::sticky::label(spec).map(|value| (STICKY.to_owned(), value.to_string())),
        )
        .collect();
    let task = spec.task.as_deref();
    let fields = spec.container().and_then(|it| it.labels.get_key_value(holder::LABEL));
    let container = ContainerSpec {
        mounts: mounts(task).to_vec(),
        labels: fields.into_iter().map(|(key, value)| (key.clone(), value.clone())).collect(),
        ..Default::default()
    };
    let task = TaskSpec {
        runtime: Some(Runtime::Container(container)),
        placement: task.and_then(|task| task.placement.clone()),
        resources: task.and_then(|task| task.resources.clone()),
        ..Default::default()
    };
    let annotations = Annotations { name: spec_name(spec).into(), labels, ..Default::default() };
    ServiceSpec {
        annotations: Some(annotations),
        task: Some(task.into()),
        mode: spec.mode,
        ..Default::default()
    }
}

/// Validates the data group label. The service's name must begin with its stack's name, because the
/// members of a group are looked up by that prefix.
pub(crate) fn check(settings: &ServiceSettings<'_>) -> Result<(), InvalidLabel> {
    let (spec, label) = (settings.spec, &settings.data_group);
    let rest = labels::text(spec, STACK).and_then(|stack| spec_name(spec).strip_prefix(stack));
    if label.get().is_none_or(|name| name.is_empty()) {
        Err(label.invalid("write a name for the group"))
    } else if !rest.is_some_and(|rest| rest.starts_with('_')) {
        Err(label.invalid("it needs a service of a stack, with a name that begins with STACK_"))
    } else {
        Ok(())
    }
}
