//! Asks whether the target of a move has the host paths that the moving tasks read.

use skep_objects::{backups::data_names, quote::bare, volumes::host_paths};
use skep_placement::paths::rules::Answer;
use skep_proto::{
    skep::{VolumeOperation, found_paths::State},
    swarmkit::Node,
};
use skep_scheduler::candidates::Candidate;

use crate::{
    Volumes,
    error::{Result, refuse},
    questions::survey::Survey,
    users,
};

impl Volumes {
    /// Checks that the target of a move has the host paths that the tasks need. Otherwise they
    /// would be stopped, and then wait on the target.
    pub(super) async fn check_host_paths(&self, operation: &VolumeOperation) -> Result<()> {
        if !operation.changes_node() {
            return Ok(());
        }
        let VolumeOperation { volumes, node_id, hostname, to_node_id, to_hostname, .. } = operation;
        let view = self.store.view();
        let users = users::with_groups(&view, volumes, node_id);
        let specs = users.iter().filter_map(|user| user.service.spec.as_ref());
        let mut paths = host_paths::merged(specs.flat_map(host_paths::of_spec));
        // A restore brings these.
        paths.retain(|needed| !volumes.iter().any(|name| data_names::contains(name, &needed.path)));
        if paths.is_empty() {
            return Ok(());
        }
        let nodes = [node_id, to_node_id].into_iter().filter_map(|id| view.get_text::<Node>(id));
        let nodes = nodes.cloned().map(|node| Candidate { node, fits: true, tasks: 0 });
        let nodes = Vec::from_iter(nodes);
        drop(view);
        let hosts = Survey::new(self, &paths).hosts(&nodes).await;
        let answers = Vec::from_iter(hosts.into_iter().map(|host| host.answer));
        let [Answer::Has(source), Answer::Has(target)] = answers.as_slice() else { return Ok(()) };
        for ((one, source), target) in paths.iter().zip(source).zip(target) {
            let path = bare(&one.path);
            if *target == State::Missing && !one.may_create {
                return refuse(format!(
                    "{to_hostname} lacks the host path {path}; create it there"
                ));
            }
            if *source == State::Filled && *target != State::Filled && !operation.may_leave_data {
                return refuse(format!(
                    "tasks read {path} on {hostname}, whose files {to_hostname} lacks; copy them there, or add --leave-data-behind"
                ));
            }
        }
        Ok(())
    }
}
