//! The repeated diagnoses, from which a manager makes notifications and metrics.

use std::{sync::Arc, time::Duration};

use skep_doctor::{Facts, FindingMetrics};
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

/// What one diagnosis keeps for the next.
struct RepeatedDiagnosis {
    managers: Vec<DiagnosisManager>,
    /// Which members were reachable at the time of those reports, and which one was the leader.
    members: Vec<(bool, bool)>,
    reports_due: Instant,
    check_due: Instant,
}

impl Default for RepeatedDiagnosis {
    fn default() -> RepeatedDiagnosis {
        let now = Instant::now();
        let (managers, members) = Default::default();
        RepeatedDiagnosis { managers, members, reports_due: now, check_due: now }
    }
}

impl RepeatedDiagnosis {
    /// Applies `rules` when the next check is due. Returns `None` if no manager runs.
    async fn check<T: Send + 'static>(
        &mut self,
        service: &DiagnosisService,
        needs_new_reports: bool,
        rules: fn(&Facts<'_>) -> T,
    ) -> Option<T> {
        sleep_until(self.check_due).await;
        let members = service.reporter.manager.as_ref()?.raft.status().members;
        let members =
            Vec::from_iter(members.iter().map(|member| (member.reachable, member.leader)));
        if needs_new_reports || Instant::now() >= self.reports_due || members != self.members {
            self.managers = collect(&service.reporter, &Default::default()).await;
            (self.members, self.reports_due) = (members, Instant::now() + REPORT_INTERVAL);
        }

        let began = Instant::now();
        let result = service.decide(self.managers.clone(), rules).await;
        self.check_due = began + (DELAY_FACTOR * began.elapsed()).min(REPORT_INTERVAL);
        result.ok()
    }
}

struct ForNotifications {
    service: DiagnosisService,
    diagnosis: RepeatedDiagnosis,
    started_at: Instant,
}

impl Checker for ForNotifications {
    async fn check(&mut self, is_changing: bool) -> Option<Check> {
        let needs_new_reports = is_changing || self.started_at.elapsed() < START_PERIOD;
        self.diagnosis
            .check(&self.service, needs_new_reports, skep_doctor::for_notifications)
            .await?
    }

    async fn last_log_line(&self, task_id: &str) -> Option<String> {
        last_log_line::fetch(self.service.reporter.manager.as_ref()?, task_id).await
    }
}

/// The diagnosis that scrapes of the metrics start, and its last result.
#[derive(Clone, Default)]
pub(super) struct ForMetrics {
    diagnosis: Arc<tokio::sync::Mutex<RepeatedDiagnosis>>,
    result: Arc<parking_lot::Mutex<Arc<FindingMetrics>>>,
}

impl DiagnosisService {
    pub(crate) fn checker(&self) -> impl Checker + use<> {
        let (service, diagnosis) = (self.clone(), RepeatedDiagnosis::default());
        ForNotifications { service, diagnosis, started_at: Instant::now() }
    }

    /// Returns the last findings, and starts a diagnosis for the next scrape. One can take longer
    /// than a scrape may, when a manager does not answer.
    pub(crate) fn finding_metrics(&self) -> Arc<FindingMetrics> {
        if let Ok(mut diagnosis) = self.for_metrics.diagnosis.clone().try_lock_owned() {
            let service = self.clone();
            tokio::spawn(async move {
                // A follower does not notice when another follower returns.
                let is_silent = |it: &DiagnosisManager| it.report.is_none() && !it.unsupported;
                let lacks_report = diagnosis.managers.iter().any(is_silent);
                let checked = diagnosis.check(&service, lacks_report, FindingMetrics::new).await;
                *service.for_metrics.result.lock() = Arc::new(checked.unwrap_or_default());
            });
        }
        self.for_metrics.result.lock().clone()
    }
}
