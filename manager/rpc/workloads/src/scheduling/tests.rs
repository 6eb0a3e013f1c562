//! The Scheduling service beside the Control service.

use std::{sync::Arc, time::SystemTime};

use async_trait::async_trait;
use rand::{SeedableRng as _, rngs::StdRng};
use skep_control::control::{CaChange, CaChangeError, ControlService};
use skep_proto::{
    skep::{ExplainRequest, explain_request, scheduling_server::Scheduling as _},
    swarmkit::{control_server::Control as _, service_spec::Mode, *},
};
use skep_raft_group::testing::TestGroup;
use skep_store::{Store, solo::lead_alone};
use tonic::Request;

use super::SchedulingService;

struct NoCa;

#[async_trait]
impl CaChange for NoCa {
    async fn change(&self, _: &Cluster, _: &CaConfig) -> Result<RootCa, CaChangeError> {
        Err(CaChangeError::Failed("this swarm has no CA".into()))
    }
}

/// `service ls`, `service ps` and `service explain` agree on which tasks are of the present run of
/// a job, whatever a cluster holds that others have made.
#[tokio::test]
async fn every_command_shows_the_tasks_of_the_same_run() {
    let store = Store::new(Arc::new(SystemTime::now), StdRng::seed_from_u64(1));
    let _solo = lead_alone(&store);
    let group = Arc::new(TestGroup::of(&[]));
    let rng = StdRng::seed_from_u64(2);
    let control = ControlService::new(store.clone(), group.clone(), Arc::new(NoCa), rng);
    let run = |index| Some(Version { index });
    let job = || Mode::ReplicatedJob(ReplicatedJob { max_concurrent: 5, total_completions: 5 });
    let replicated = || Mode::Replicated(ReplicatedService { replicas: 5 });
    let clock = skep_ca::Clock::system();
    let scheduling = SchedulingService::new(store.clone(), group, clock);
    for (id, mode, current, present, former) in [
        ("job", job(), run(1), vec![run(1), run(1)], vec![run(0), None]),
        ("job-without-runs", job(), None, vec![None], vec![run(0)]),
        ("no-job", replicated(), None, vec![None, None], vec![]),
        ("no-job-with-runs", replicated(), run(1), vec![None, run(0), run(1)], vec![]),
    ] {
        let spec = ServiceSpec {
            annotations: Some(Annotations { name: id.into(), ..Default::default() }),
            mode: Some(mode),
            ..Default::default()
        };
        let job_status =
            current.map(|_| JobStatus { job_iteration: current, ..Default::default() });
        let service = Service { id: id.into(), spec: Some(spec), job_status, ..Default::default() };
        store.update(|tx| tx.create(service)).await.unwrap();
        let wanted = present.iter().map(|run| (run, TaskState::Running));
        let unwanted = former.iter().map(|run| (run, TaskState::Remove));
        for (slot, (iteration, desired)) in (1..).zip(wanted.chain(unwanted)) {
            let task = Task {
                id: format!("{id}-{slot}"),
                service_id: id.into(),
                slot,
                desired_state: desired.into(),
                job_iteration: *iteration,
                status: Some(TaskStatus { state: TaskState::Running.into(), ..Default::default() }),
                ..Default::default()
            };
            store.update(|tx| tx.create(task)).await.unwrap();
        }

        let request = ListServiceStatusesRequest { services: vec![id.into()] };
        let listed = control.list_service_statuses(Request::new(request)).await.unwrap();
        let listed = listed.into_inner().statuses[0].running_tasks;
        let filters = Some(list_tasks_request::Filters {
            service_ids: vec![id.into()],
            desired_states: vec![TaskState::Running.into()],
            ..Default::default()
        });
        let shown = control.list_tasks(Request::new(ListTasksRequest { filters })).await.unwrap();
        let shown = shown.into_inner().tasks.len();
        let subject = Some(explain_request::Subject::ServiceId(id.into()));
        let request = Request::new(ExplainRequest { subject });
        let explained = scheduling.explain(request).await.unwrap().into_inner().tasks_total;
        let present = present.len();
        assert_eq!((listed, shown, explained), (present as u64, present, present as u64), "{id}");
    }
}
