//! The service. Every daemon has it, with or without a manager.

use skep_doctor::{
    Facts, count_voters, findings, first_problem, health_with_sites, mark_as_unknown, verdicts,
};
use skep_proto::skep::{
    DiagnoseRequest, DiagnoseResponse, DiagnosisManager, DiagnosisReport, DiagnosisReportRequest,
    ListServiceHealthRequest, ListServiceHealthResponse, ServiceHealth,
    diagnosis_server::Diagnosis,
};
use tonic::{Request, Response, Status};

use super::{checker::ForMetrics, collect::collect, report::Reporter};

/// Serves `skep.v1.Diagnosis`. Cheap to clone.
#[derive(Clone)]
pub struct DiagnosisService {
    pub(super) reporter: Reporter,
    pub(super) for_metrics: ForMetrics,
}

impl DiagnosisService {
    /// Creates the service of the daemon that `reporter` describes.
    pub fn new(reporter: Reporter) -> DiagnosisService {
        DiagnosisService { reporter, for_metrics: ForMetrics::default() }
    }

    /// Collects the reports of all managers, and returns the findings. Takes some seconds at most.
    pub async fn diagnose(&self, request: DiagnoseRequest) -> Result<DiagnoseResponse, Status> {
        let DiagnoseRequest { log_bytes_max, metrics } = request;
        let request = DiagnosisReportRequest { log_bytes_max, metrics, task_names: true };
        self.refresh().await;
        let managers = collect(&self.reporter, &request).await;
        let answer = |facts: &Facts<'_>| DiagnoseResponse {
            findings: findings(facts).into_iter().map(Into::into).collect(),
            managers: facts.managers.to_vec(),
            quorum: count_voters(facts),
        };
        self.decide(managers, answer).await
    }

    /// Runs a diagnosis, and returns the object and title of its first problem.
    pub(crate) async fn first_problem(&self) -> Result<Option<String>, Status> {
        self.refresh().await;
        self.decide(collect(&self.reporter, &Default::default()).await, first_problem).await
    }

    /// Returns the health of each service, with its sites.
    pub(crate) async fn service_health(&self) -> Result<Vec<ServiceHealth>, Status> {
        let services = self.decide(Vec::new(), health_with_sites).await?;
        services.ok_or_else(not_a_manager)
    }

    /// Makes the managers and nodes check their disks and engines now, because their results may be
    /// old in an idle swarm.
    async fn refresh(&self) {
        if let Some(manager) = &self.reporter.manager {
            tokio::join!(manager.raft.check_disks(), manager.services.reports.current_samples());
        }
    }

    /// Applies `rules` to these reports and the current objects.
    pub(super) async fn decide<T: Send + 'static>(
        &self,
        managers: Vec<DiagnosisManager>,
        rules: impl FnOnce(&Facts<'_>) -> T + Send + 'static,
    ) -> Result<T, Status> {
        let view = self.reporter.manager.as_ref().map(|manager| manager.store.view());
        let samples =
            self.reporter.manager.as_ref().map(|manager| manager.services.reports.samples());
        let now = self.reporter.clock.now();
        // The rules read every task, so they run on a blocking thread.
        let deciding = skep_host::spawn_blocking(move || {
            let facts = Facts {
                now,
                managers: &managers,
                tables: view.as_deref(),
                samples: samples.as_ref(),
            };
            rules(&facts)
        });
        deciding.await.map_err(|error| Status::internal(format!("the diagnosis failed: {error}")))
    }
}

fn not_a_manager() -> Status {
    Status::unavailable("this node is not a manager")
}

#[tonic::async_trait]
impl Diagnosis for DiagnosisService {
    async fn list_service_health(
        &self,
        request: Request<ListServiceHealthRequest>,
    ) -> Result<Response<ListServiceHealthResponse>, Status> {
        let manager = self.reporter.manager.as_ref().ok_or_else(not_a_manager)?;
        let stack = Some(request.into_inner().stack).filter(|stack| !stack.is_empty());
        let judge = move |facts: &Facts<'_>| verdicts(facts, stack.as_deref());
        let mut reply = self.decide(Vec::new(), judge).await?.ok_or_else(not_a_manager)?;
        if manager.raft.status().leader_raft_id == 0 {
            mark_as_unknown(&mut reply);
        }
        Ok(Response::new(reply))
    }

    async fn get_report(
        &self,
        request: Request<DiagnosisReportRequest>,
    ) -> Result<Response<DiagnosisReport>, Status> {
        if let Some(manager) = &self.reporter.manager {
            manager.raft.check_disks().await;
        }
        Ok(Response::new(self.reporter.report(&request.into_inner()).await))
    }

    async fn diagnose(
        &self,
        request: Request<DiagnoseRequest>,
    ) -> Result<Response<DiagnoseResponse>, Status> {
        DiagnosisService::diagnose(self, request.into_inner()).await.map(Response::new)
    }
}
