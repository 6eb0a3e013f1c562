//! The repeated diagnosis from which the leader makes notifications.

use std::time::Duration;

use skep_notify::{Check, Checker};
use skep_proto::skep::DiagnosisManager;
use tokio::time::{Instant, sleep_until};

use super::{DiagnosisService, collect::collect, last_log_line};

/// How often the managers of a quiet swarm are asked for reports. Each report writes to the
/// manager's disk.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// For this long a new leader collects reports in every check, so that it learns from the managers
/// how long the swarm had no leader.
const START_PERIOD: Duration = Duration::from_secs(90);
/// The interval between checks is at least this many times the duration of one, because each reads
/// all tasks.
const DELAY_FACTOR: u32 = 10;

struct RepeatedDiagnosis {
    service: DiagnosisService,
    managers: Vec<DiagnosisManager>,
    /// Which members were reachable at the time of those reports.
    reachable: Vec<bool>,
    started_at: Instant,
    reports_due: Instant,
    check_due: Instant,
}

impl DiagnosisService {
    pub(crate) fn checker(&self) -> impl Checker + use<> {
        let now = Instant::now();
        RepeatedDiagnosis {
            service: self.clone(),
            managers: Vec::new(),
            reachable: Vec::new(),
            started_at: now,
            reports_due: now,
            check_due: now,
        }
    }
}

impl Checker for RepeatedDiagnosis {
    async fn check(&mut self, is_changing: bool) -> Option<Check> {
        sleep_until(self.check_due).await;
        let reporter = &self.service.reporter;
        let members = reporter.manager.as_ref()?.raft.status().members;
        let reachable = Vec::from_iter(members.iter().map(|member| member.reachable));
        let is_due = Instant::now() >= self.reports_due || self.started_at.elapsed() < START_PERIOD;
        if is_changing || is_due || reachable != self.reachable {
            self.managers = collect(reporter, &Default::default()).await;
            (self.reachable, self.reports_due) = (reachable, Instant::now() + REPORT_INTERVAL);
        }
        let began = Instant::now();
        let check =
            self.service.decide(self.managers.clone(), skep_doctor::for_notifications).await;
        self.check_due = began + (DELAY_FACTOR * began.elapsed()).min(REPORT_INTERVAL);
        check.ok()?
    }

    async fn last_log_line(&self, task_id: &str) -> Option<String> {
        last_log_line::fetch(self.service.reporter.manager.as_ref()?, task_id).await
    }
}
