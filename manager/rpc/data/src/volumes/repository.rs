//! `skep.v1.Repository`.

use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _, stream::BoxStream};
use skep_backups::Backups;
use skep_proto::skep::{
    AcceptBackupsRequest, AcceptBackupsResponse, AddRepositoryRequest, BackupRuns,
    CancelBackupRunsRequest, GetRepositoryRequest, ListBackupRunsRequest, ListBackupsRequest,
    ListBackupsResponse, ReadBackupRequest, ReadBackupResponse, RemoveRepositoryRequest,
    RepositorySummary, RestoreBackupsRequest, StartBackupRunsRequest, StartDrillsRequest,
    repository_server::Repository,
};
use skep_raft_group::RaftGroup;
use skep_records::backups::runs;
use skep_volumes::Rights;
use tonic::{Request, Response, Status};

use super::rights;

type Reply<T> = Result<Response<T>, Status>;

/// The service.
pub struct RepositoryService {
    /// The backup logic to which the service passes its calls.
    pub backups: Backups,
    /// Confirms that this manager leads.
    pub group: Arc<dyn RaftGroup>,
}

impl RepositoryService {
    async fn current(&self) -> Result<&Backups, Status> {
        self.group.read_barrier().await.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(&self.backups)
    }

    fn rights<T: skep_access::Request>(
        &self,
        request: &Request<T>,
    ) -> Result<Option<Box<dyn Rights>>, Status> {
        rights::of(&self.backups.volumes.store.view(), self.backups.clock.now().into(), request)
    }
}

#[tonic::async_trait]
impl Repository for RepositoryService {
    type ReadBackupStream = BoxStream<'static, Result<ReadBackupResponse, Status>>;

    async fn add_repository(
        &self,
        request: Request<AddRepositoryRequest>,
    ) -> Reply<RepositorySummary> {
        Ok(Response::new(self.current().await?.add(request.into_inner()).await?))
    }

    async fn get_repository(
        &self,
        request: Request<GetRepositoryRequest>,
    ) -> Reply<RepositorySummary> {
        let current = self.current().await?;
        let mut summary = current.summary()?;
        if request.get_ref().with_local_data {
            summary.local_data = current.local_data().await?;
        }
        Ok(Response::new(summary))
    }

    async fn remove_repository(
        &self,
        _: Request<RemoveRepositoryRequest>,
    ) -> Reply<RepositorySummary> {
        Ok(Response::new(self.backups.remove().await?))
    }

    async fn list_backups(
        &self,
        request: Request<ListBackupsRequest>,
    ) -> Reply<ListBackupsResponse> {
        let current = self.current().await?;
        let rights = self.rights(&request)?;
        let backups = current.list(request.get_ref(), rights.as_deref()).await?;
        Ok(Response::new(ListBackupsResponse { backups }))
    }

    async fn read_backup(
        &self,
        request: Request<ReadBackupRequest>,
    ) -> Reply<Self::ReadBackupStream> {
        let parts = self.current().await?.read(&request.get_ref().id).await?;
        Ok(Response::new(parts.err_into().boxed()))
    }

    async fn start_backup_runs(
        &self,
        request: Request<StartBackupRunsRequest>,
    ) -> Reply<BackupRuns> {
        let current = self.current().await?;
        let rights = self.rights(&request)?;
        Ok(Response::new(current.start(request.get_ref(), rights.as_deref()).await?))
    }

    async fn start_drills(&self, request: Request<StartDrillsRequest>) -> Reply<BackupRuns> {
        Ok(Response::new(self.current().await?.start_drills(request.get_ref()).await?))
    }

    async fn accept_backups(
        &self,
        request: Request<AcceptBackupsRequest>,
    ) -> Reply<AcceptBackupsResponse> {
        let accepted = self.current().await?.accept(request.get_ref()).await?;
        Ok(Response::new(AcceptBackupsResponse { accepted }))
    }

    async fn restore_backups(&self, request: Request<RestoreBackupsRequest>) -> Reply<BackupRuns> {
        let current = self.current().await?;
        let rights = self.rights(&request)?;
        Ok(Response::new(current.restore(request.get_ref(), rights.as_deref()).await?))
    }

    async fn list_backup_runs(&self, _: Request<ListBackupRunsRequest>) -> Reply<BackupRuns> {
        let runs = runs(&self.current().await?.volumes.store.view());
        Ok(Response::new(BackupRuns { runs, ..Default::default() }))
    }

    async fn cancel_backup_runs(
        &self,
        request: Request<CancelBackupRunsRequest>,
    ) -> Reply<BackupRuns> {
        let rights = self.rights(&request)?;
        Ok(Response::new(self.backups.cancel(&request.get_ref().volume, rights.as_deref()).await?))
    }
}
