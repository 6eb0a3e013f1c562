//! The repeated diagnosis from which the leader makes notifications.

use std::time::Duration;

use skep_notify::{Check, Checker};
use skep_proto::skep::DiagnosisManager;
use tokio::time::{Instant, sleep_until};

use super::{DiagnosisService, collect::collect};

/// A report writes to the manager's disk, so a quiet swarm is asked only this often.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// A check reads all tasks. The next one comes after at least this many times its duration.
const DELAY_FACTOR: u32 = 10;

struct RepeatedDiagnosis {
    service: DiagnosisService,
    managers: Vec<DiagnosisManager>,
    /// Which members were reachable at the time of those reports.
    reachable: Vec<bool>,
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
        if is_changing || reachable != self.reachable || Instant::now() >= self.reports_due {
            self.managers = collect(reporter, &Default::default()).await;
            (self.reachable, self.reports_due) = (reachable, Instant::now() + REPORT_INTERVAL);
        }
        let began = Instant::now();
        let check =
            self.service.decide(self.managers.clone(), skep_findings::for_notifications).await;
        self.check_due = began + (DELAY_FACTOR * began.elapsed()).min(REPORT_INTERVAL);
        check.ok()?
    }
}
