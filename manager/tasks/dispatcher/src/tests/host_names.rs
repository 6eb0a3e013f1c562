//! The host names that tasks get from the label of their service.

use skep_objects::labels::HOST_NAMES;
use skep_proto::swarmkit::{Annotations, ContainerSpec, Task, TaskSpec, task_spec::Runtime};
use skep_store::Store;

use crate::additions;

#[tokio::test]
async fn a_task_gets_the_name_of_its_slot_unless_its_spec_has_one() {
    for (in_spec, expected) in [("", "3f2a"), ("mine", "mine")] {
        let container = ContainerSpec { hostname: in_spec.into(), ..Default::default() };
        let spec = TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() };
        let labels = [(HOST_NAMES.to_owned(), "1=3f2a".to_owned())].into();
        let mut task = Task {
            slot: 1,
            spec: Some(spec.into()),
            service_annotations: Some(Annotations { labels, ..Default::default() }),
            ..Default::default()
        };
        additions::add(&Store::system().view(), &mut task);
        assert_eq!(task.spec.unwrap().container().unwrap().hostname, expected);
    }
}
