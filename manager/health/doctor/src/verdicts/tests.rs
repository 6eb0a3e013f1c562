//! The verdicts on a stored swarm, beside its findings.

use skep_proto::swarmkit::{
    JobStatus, ReplicatedJob, ServiceSpec, Task, TaskState, Version, service_spec::Mode,
    update_status::UpdateState,
};

use super::*;
use crate::{findings, sample_swarm::*, samples::silent_manager, sites::tests::running};

impl Swarm {
    /// Describes the verdicts on the service web and its stack, and the findings about them.
    fn summary(&self) -> String {
        let reply = self.decide(|facts| verdicts(facts, None)).unwrap();
        let web = reply.services.iter().find(|health| health.service_name == "web").unwrap();
        let [web, shop] = [&web.verdict, &reply.stacks[0].verdict].map(|verdict| {
            let verdict = verdict.as_ref().unwrap();
            format!("{:?} {}", verdict.level(), verdict.summary)
        });

        let is_about_them = |finding: &Finding| {
            finding.id != Id::ServiceSpec
                && finding.id != Id::BackupMissing
                && finding.objects.iter().any(|object| ["web", "shop"].contains(&&*object.name))
        };
        let found = self.decide(findings).into_iter().filter(is_about_them).map(|finding| {
            format!("{}{}", finding.id, if finding.is_starting { " (starting)" } else { "" })
        });
        format!("{web} | {shop} | {}", Vec::from_iter(found).join(", "))
    }
}

/// The service web with one replica, or with none, and its tasks.
#[tokio::test]
async fn each_verdict_that_is_not_good_has_a_finding() {
    let crashed = |until| ended(until + 20, until, TaskState::Failed);
    for (replicas, tasks, expected) in [
        (1, vec![started(DAY)], "Running running | Running running | "),
        (0, vec![], "Stopped scaled to 0 | Stopped stopped | service-stopped"),
        (
            1,
            vec![ended(90, 60, TaskState::Complete)],
            "Stopped exited with code 0 | Stopped stopped | service-stopped",
        ),
        (
            1,
            vec![starting(10)],
            "Changing starting | Changing changing | service-replicas (starting)",
        ),
        (
            1,
            vec![crashed(15), started(10)],
            "Warning a task has just failed | Warning a task has just failed | task-failed",
        ),
        (1, vec![crashed(400), started(390)], "Running running | Running running | "),
        (
            1,
            vec![crashed(75), crashed(45), crashed(15), started(10)],
            "Problem keeps failing | Problem in trouble | service-failures",
        ),
        (
            1,
            vec![crashed(60)],
            "Problem tasks have stopped | Problem in trouble | service-replicas",
        ),
    ] {
        let swarm = Swarm::new(service("web", replicas), tasks).await;
        assert_eq!(swarm.summary(), expected);
    }
}

#[tokio::test]
async fn a_stack_is_not_green_while_one_of_its_services_is_stopped() {
    let swarm = Swarm::new(service("web", 1), vec![started(DAY)]).await;

    swarm.create(DAY, service("worker", 0)).await;

    assert_eq!(swarm.summary(), "Running running | Stopped partly stopped | ");
}

#[tokio::test]
async fn there_is_no_note_about_stopped_services_while_all_run() {
    let swarm = Swarm::new(service("web", 1), vec![started(DAY)]).await;

    let found = swarm.decide(stopped_services);

    assert!(found.is_empty(), "{found:?}");
}

/// The service web as a job of one task, in its first iteration.
fn job() -> Service {
    let mut job = service("web", 1);
    let job_iteration = Some(Version::default());
    job.job_status = Some(JobStatus { job_iteration, ..Default::default() });
    job.spec.as_mut().unwrap().mode =
        Some(Mode::ReplicatedJob(ReplicatedJob { max_concurrent: 1, total_completions: 1 }));
    job
}

#[tokio::test]
async fn the_trouble_of_a_one_off_job_is_left_to_the_command_that_has_started_it() {
    let waiting = vec![Task { status: status(TaskState::Pending, 60), ..started(60) }];
    let retried = vec![ended(35, 15, TaskState::Failed), started(10)];
    for label in [labels::RUN, labels::PRE_START] {
        for tasks in [&waiting, &retried] {
            let mut job = job();
            let annotations = job.spec.get_or_insert_default().annotations.get_or_insert_default();
            annotations.labels.insert(label.into(), "db".into());
            let job_iteration = Some(Version::default());
            let tasks = tasks.iter().map(|task| Task { job_iteration, ..task.clone() });

            let summary = Swarm::new(job, tasks.collect()).await.summary();

            assert!(summary.starts_with("Idle ") && summary.contains("| Idle idle |"), "{summary}");
            assert!(!summary.contains("task-failed"), "{summary}");
        }
    }
}

#[tokio::test]
async fn a_job_is_fine_unless_its_task_finds_no_node_or_has_failed() {
    let (job, job_iteration) = (job(), Some(Version::default()));
    for (state, expected) in [
        (TaskState::Running, "Idle job runs | Idle idle | "),
        (TaskState::Complete, "Idle complete | Idle idle | "),
        (
            TaskState::Pending,
            "Problem tasks wait for a node | Problem in trouble | service-replicas",
        ),
    ] {
        let task = Task {
            id: "60".into(),
            job_iteration,
            status: status(state, 60),
            ..running(&job, "a")
        };
        assert_eq!(Swarm::new(job.clone(), vec![task]).await.summary(), expected);
    }

    let retried = [ended(35, 15, TaskState::Failed), started(10)];
    let swarm = Swarm::new(job, retried.map(|task| Task { job_iteration, ..task }).into()).await;
    assert_eq!(
        swarm.summary(),
        "Warning a task has just failed | Warning a task has just failed | task-failed"
    );
}

/// The service web, after an update whose task has crashed and a rollback.
async fn rolled_back(previous_spec: Option<ServiceSpec>) -> Swarm {
    let web = Service { previous_spec, ..updated(UpdateState::RollbackCompleted, 30) };
    let crashed =
        Task { spec_version: Some(Version { index: 9 }), ..ended(25, 24, TaskState::Failed) };
    Swarm::new(web, vec![started(DAY), crashed]).await
}

#[tokio::test]
async fn only_an_automatic_rollback_is_a_warning() {
    let automatic = rolled_back(None).await;
    let by_hand = rolled_back(Some(ServiceSpec::default())).await;

    assert_eq!(
        automatic.summary(),
        "Warning update rolled back | Warning update rolled back | update-rolled-back"
    );
    assert_eq!(by_hand.summary(), "Running running | Running running | ");
}

#[tokio::test]
async fn a_failed_deployment_is_reported_once_and_until_the_next_one() {
    let swarm = rolled_back(None).await;

    swarm.deploy(9, DeploymentState::Failed, 20).await;
    assert_eq!(
        swarm.summary(),
        "Running running | Warning deployment rolled back | deployment-failed"
    );

    swarm.deploy(10, DeploymentState::Complete, 5).await;
    assert_eq!(swarm.summary(), "Running running | Running running | ");
}

#[tokio::test]
async fn without_a_quorum_the_services_are_not_called_fine() {
    let mut swarm = Swarm::new(service("web", 1), vec![started(DAY)]).await;
    let severity = |swarm: &Swarm| {
        let found = swarm.decide(findings);
        found.iter().find(|finding| finding.id == Id::ServiceReplicas).unwrap().severity
    };
    assert_eq!(severity(&swarm), Severity::Fine);

    swarm.managers.extend(["b", "c"].map(silent_manager));

    assert_eq!(severity(&swarm), Severity::Unchecked);
}
