//! The rule of each rpc. A test fails for a method without one, and users cannot call it.

use std::{collections::HashMap, sync::LazyLock};

use skep_proto::{
    roles::Permission::{self, Administer, Deploy, Discover, Exec, Logs, Operate, View},
    skep, swarmkit,
};

use super::{Need, Rule};

fn needs(permission: Permission) -> Rule {
    Rule::new(Need::Somewhere(permission))
}

fn admin() -> Rule {
    Rule::new(Need::Everywhere(Administer))
}

macro_rules! rules {
    ($($service:literal { $($method:ident => $rule:expr;)* })*) => {
        pub(super) static RULES: LazyLock<HashMap<&str, Rule>> =
            LazyLock::new(|| HashMap::from([$($((concat!("/", $service, "/", stringify!($method)), $rule),)*)*]));
    };
}

rules! {
    "docker.swarmkit.v1.Control" {
        GetNode => needs(Discover).filters::<swarmkit::GetNodeResponse>();
        ListNodes => needs(Discover).filters::<swarmkit::ListNodesResponse>();
        UpdateNode => admin().names::<swarmkit::UpdateNodeRequest>();
        RemoveNode => admin().names::<swarmkit::RemoveNodeRequest>();
        GetTask => needs(Discover).filters::<swarmkit::GetTaskResponse>();
        ListTasks => needs(Discover).filters::<swarmkit::ListTasksResponse>();
        RemoveTask => needs(Operate).checks::<swarmkit::RemoveTaskRequest>();
        GetService => needs(Discover).filters::<swarmkit::GetServiceResponse>();
        ListServices => needs(Discover).filters::<swarmkit::ListServicesResponse>();
        ListServiceStatuses => needs(Discover).filters::<swarmkit::ListServiceStatusesResponse>();
        CreateService => needs(Deploy).checks::<swarmkit::CreateServiceRequest>().filters::<swarmkit::CreateServiceResponse>();
        UpdateService => needs(Operate).checks::<swarmkit::UpdateServiceRequest>().filters::<swarmkit::UpdateServiceResponse>();
        RemoveService => needs(Deploy).checks::<swarmkit::RemoveServiceRequest>();
        GetNetwork => needs(Discover).filters::<swarmkit::GetNetworkResponse>();
        ListNetworks => needs(Discover).filters::<swarmkit::ListNetworksResponse>();
        CreateNetwork => needs(Deploy).checks::<swarmkit::CreateNetworkRequest>();
        RemoveNetwork => needs(Deploy).checks::<swarmkit::RemoveNetworkRequest>();
        GetCluster => needs(Discover).filters::<swarmkit::GetClusterResponse>();
        ListClusters => needs(Discover).filters::<swarmkit::ListClustersResponse>();
        UpdateCluster => admin().names::<swarmkit::UpdateClusterRequest>();
        GetSecret => needs(View).filters::<swarmkit::GetSecretResponse>();
        ListSecrets => needs(View).filters::<swarmkit::ListSecretsResponse>();
        CreateSecret => needs(Deploy).checks::<swarmkit::CreateSecretRequest>();
        UpdateSecret => needs(Deploy).checks::<swarmkit::UpdateSecretRequest>();
        RemoveSecret => needs(Deploy).checks::<swarmkit::RemoveSecretRequest>();
        GetConfig => needs(View).filters::<swarmkit::GetConfigResponse>();
        ListConfigs => needs(View).filters::<swarmkit::ListConfigsResponse>();
        CreateConfig => needs(Deploy).checks::<swarmkit::CreateConfigRequest>();
        UpdateConfig => needs(Deploy).checks::<swarmkit::UpdateConfigRequest>();
        RemoveConfig => needs(Deploy).checks::<swarmkit::RemoveConfigRequest>();
        GetExtension => admin();
        CreateExtension => admin().names::<swarmkit::CreateExtensionRequest>();
        RemoveExtension => admin().names::<swarmkit::RemoveExtensionRequest>();
        GetResource => admin();
        ListResources => needs(View).filters::<swarmkit::ListResourcesResponse>();
        CreateResource => admin().names::<swarmkit::CreateResourceRequest>();
        UpdateResource => admin().names::<swarmkit::UpdateResourceRequest>();
        RemoveResource => admin().names::<swarmkit::RemoveResourceRequest>();
        GetVolume => admin();
        ListVolumes => admin();
        CreateVolume => admin().names::<swarmkit::CreateVolumeRequest>();
        UpdateVolume => admin().names::<swarmkit::UpdateVolumeRequest>();
        RemoveVolume => admin().names::<swarmkit::RemoveVolumeRequest>();
    }
    "docker.swarmkit.v1.CA" {
        GetRootCACertificate => needs(Discover);
        GetUnlockKey => admin();
    }
    "docker.swarmkit.v1.Health" {
        Check => needs(Discover);
    }
    "docker.swarmkit.v1.Logs" {
        SubscribeLogs => needs(Logs).checks::<swarmkit::SubscribeLogsRequest>().filters::<swarmkit::SubscribeLogsMessage>();
    }
    "docker.swarmkit.v1.Watch" {
        Watch => needs(Discover).filters::<swarmkit::WatchMessage>();
    }
    "skep.v1.Audit" {
        ListAuditRecords => admin();
    }
    "skep.v1.Authentication" {
        GetSignInOptions => Rule::new(Need::Anybody);
        GetSignInUrl => Rule::new(Need::Anybody);
        GetDeviceCode => Rule::new(Need::Anybody);
        SignIn => Rule::new(Need::Anybody).names::<skep::SignInRequest>();
        RecordSignIn => Rule::new(Need::User);
        SignOut => Rule::new(Need::User);
        GetIdentity => Rule::new(Need::User);
    }
    "skep.v1.Backups" {
        CreateBackup => admin();
    }
    "skep.v1.Certificates" {
        ListCertificates => needs(View).filters::<skep::ListCertificatesResponse>();
        SetAcmeAccount => admin().names::<skep::SetAcmeAccountRequest>();
        ImportCertificate => admin().names::<skep::ImportCertificateRequest>();
        RenewCertificate => admin().names::<skep::RenewCertificateRequest>();
        RemoveCertificate => admin().names::<skep::RemoveCertificateRequest>();
        OrderWildcard => admin().names::<skep::OrderWildcardRequest>();
        AddDnsZone => admin().names::<skep::AddDnsZoneRequest>();
        ListDnsZones => admin();
        CheckDashboardRoute => admin();
        SetDashboardRoute => admin().names::<skep::DashboardRoute>();
        RemoveDnsZone => admin().names::<skep::RemoveDnsZoneRequest>();
    }
    "skep.v1.Containers" {
        ListContainers => needs(View).filters::<skep::ListContainersResponse>();
        // Debuggers create execs, and deployers attach to one-off tasks. The call decides.
        Exec => needs(Logs).checks_call();
        Copy => needs(Exec).checks_call();
        Forward => needs(Exec).checks_call();
        GetStream => needs(View).checks_call();
    }
    "skep.v1.Daemon" {
        GetStatus => needs(Discover);
        Init => admin();
        Join => admin();
        Leave => admin();
        Unlock => admin();
        SetAddress => admin();
        PrepareShutdown => admin();
        GetKeys => admin();
    }
    "skep.v1.Deployments" {
        PlanDeployment => needs(Operate).checks_parts().filters::<skep::DeploymentPlan>();
        SubmitDeployment => needs(Operate).checks_parts().filters::<skep::DeploymentPlan>();
        WaitDeployment => needs(View).checks::<skep::WaitDeploymentRequest>().filters::<skep::WaitDeploymentResponse>();
        CancelDeployments => needs(Operate).checks::<skep::CancelDeploymentsRequest>();
        ClearDeployments => needs(Deploy).checks::<skep::ClearDeploymentsRequest>();
        GetDeploymentFiles => needs(Deploy).checks::<skep::GetDeploymentFilesRequest>();
        GetProject => needs(Deploy).checks::<skep::GetProjectRequest>();
        SetVariables => needs(Deploy).checks::<skep::SetVariablesRequest>();
        StopService => needs(Operate).checks::<skep::StopServiceRequest>();
        CreateOneOff => needs(Deploy).checks::<skep::CreateOneOffRequest>();
        CreateOneOffOfRelease => needs(Deploy).checks_parts();
        StartOneOff => needs(Deploy).checks::<skep::StartOneOffRequest>();
        WaitOneOff => needs(Operate).checks::<skep::WaitOneOffRequest>().filters::<skep::WaitOneOffResponse>();
    }
    "skep.v1.Diagnosis" {
        GetReport => admin();
        Diagnose => needs(View).filters::<skep::DiagnoseResponse>();
        ListServiceHealth => needs(Discover).checks::<skep::ListServiceHealthRequest>().filters::<skep::ListServiceHealthResponse>();
    }
    "skep.v1.Notifications" {
        ListReceivers => admin();
        AddReceiver => admin().names::<skep::AddReceiverRequest>();
        TestReceiver => admin().names::<skep::ReceiverRequest>();
        RemoveReceiver => admin().names::<skep::ReceiverRequest>();
    }
    "skep.v1.Images" {
        PruneImages => admin().names::<skep::PruneImagesRequest>();
    }
    "skep.v1.SwarmImages" {
        ListMissingBlobs => needs(Deploy).checks::<skep::ListMissingBlobsRequest>();
        UploadBlob => needs(Deploy).checks::<skep::UploadBlobRequest>().only_first();
        PutSwarmImage => needs(Deploy).checks::<skep::PutSwarmImageRequest>();
        ListSwarmImages => needs(View).filters::<skep::ListSwarmImagesResponse>();
        RemoveSwarmImage => needs(Deploy).checks::<skep::SwarmImageRequest>();
        RevealSwarmImage => admin().names::<skep::SwarmImageRequest>();
    }
    "skep.v1.LocalVolumes" {
        ListLocalVolumes => needs(View).filters::<skep::ListLocalVolumesResponse>();
        ListVolumeOperations => needs(View).filters::<skep::VolumeOperations>();
        PinVolume => admin().names::<skep::PinVolumeRequest>();
        AcceptVolume => admin().names::<skep::AcceptVolumeRequest>();
        UnpinVolume => admin().names::<skep::UnpinVolumeRequest>();
        RemoveLocalVolume => admin().names::<skep::RemoveLocalVolumeRequest>();
        ListUnusedVolumes => admin();
        PruneVolume => admin().names::<skep::RemoveLocalVolumeRequest>();
        PruneStickySlots => admin().names::<skep::PruneStickySlotsRequest>();
        ListNodeData => needs(View).filters::<skep::ListNodeDataResponse>();
        DetachVolume => admin().names::<skep::DetachVolumeRequest>();
        MoveVolumes => admin().names::<skep::MoveVolumesRequest>();
        SnapshotVolume => admin().names::<skep::SnapshotVolumeRequest>();
        ExportVolume => admin().names::<skep::ExportVolumeRequest>();
        ImportVolume => admin().names::<skep::ImportVolumeRequest>();
        RestoreVolume => needs(Deploy).checks::<skep::RestoreVolumeRequest>();
        CancelVolumeOperations => admin().names::<skep::CancelVolumeOperationsRequest>();
        ListStackVolumes => needs(Deploy).checks::<skep::ListStackVolumesRequest>();
        ListStackObstacles => needs(Deploy).checks::<skep::ListStackObstaclesRequest>();
        SeedVolume => needs(Deploy).checks::<skep::SeedVolumeRequest>().only_first();
        MergeFiles => needs(Deploy).checks::<skep::MergeFilesRequest>().only_first();
        RestoreFiles => needs(Operate).checks::<skep::RestoreFilesRequest>();
        RemoveStackVolumes => needs(Deploy).checks::<skep::RemoveStackVolumesRequest>();
        UploadVolume => admin().names::<skep::UploadVolumeRequest>().only_first();
    }
    "skep.v1.Maintenance" {
        // Without services, the leader chooses those that the user may deploy.
        UpdateImages => needs(Deploy).checks::<skep::UpdateImagesRequest>();
        ListImageUpdates => needs(View).filters::<skep::ListImageUpdatesResponse>();
        StartReboots => admin().names::<skep::StartRebootsRequest>();
        GetReboots => admin();
        CancelReboots => admin();
    }
    "skep.v1.Moves" {
        Drain => admin().names::<skep::DrainRequest>();
        Rebalance => needs(Operate).checks::<skep::RebalanceRequest>();
        CancelRebalance => needs(Operate).checks::<skep::CancelRebalanceRequest>();
        ListMoves => needs(View).filters::<skep::ListMovesResponse>();
    }
    "skep.v1.Networks" {
        Usage => needs(View).filters::<skep::NetworkUsageResponse>();
        Check => Rule::new(Need::Everywhere(View));
        Shortages => needs(Discover).filters::<skep::NetworkShortagesResponse>();
    }
    "skep.v1.RaftAdmin" {
        GetRaftStatus => needs(View);
        TransferLeadership => admin().names::<skep::TransferLeadershipRequest>();
    }
    "skep.v1.Repository" {
        AddRepository => admin().names::<skep::AddRepositoryRequest>();
        GetRepository => needs(View).filters::<skep::RepositorySummary>();
        RemoveRepository => admin().names::<skep::RemoveRepositoryRequest>();
        // The leader filters the reply, because only the repository knows the stack of a backup.
        ListBackups => needs(Deploy).checks::<skep::ListBackupsRequest>();
        ReadBackup => admin().names::<skep::ReadBackupRequest>();
        StartBackupRuns => needs(Deploy).checks::<skep::StartBackupRunsRequest>().filters::<skep::BackupRuns>();
        StartDrills => admin().names::<skep::StartDrillsRequest>();
        AcceptBackups => admin().names::<skep::AcceptBackupsRequest>();
        RestoreBackups => needs(Deploy).checks::<skep::RestoreBackupsRequest>().filters::<skep::BackupRuns>();
        ListBackupRuns => needs(View).filters::<skep::BackupRuns>();
        CancelBackupRuns => needs(Deploy).checks::<skep::CancelBackupRunsRequest>().filters::<skep::BackupRuns>();
    }
    "skep.v1.Restore" {
        RestoreBackup => admin();
        RehearseRestore => admin();
    }
    "skep.v1.Scheduling" {
        Explain => needs(View).checks::<skep::ExplainRequest>().filters::<skep::ExplainResponse>();
        Plan => needs(Deploy).checks::<skep::PlanRequest>().filters::<skep::PlanResponse>();
    }
    "skep.v1.Stats" {
        GetUsage => needs(View).checks::<skep::GetUsageRequest>().filters::<skep::GetUsageResponse>();
        GetUsageHistory => needs(View).checks::<skep::GetUsageHistoryRequest>();
    }
    "skep.v1.Lists" {
        ListTaskPages => needs(Discover).filters::<swarmkit::ListTasksResponse>();
        ListBriefConfigs => needs(View).filters::<swarmkit::ListConfigsResponse>();
    }
    "skep.v1.Summaries" {
        WatchSummaries => needs(View).filters::<skep::WatchSummariesResponse>();
    }
    "skep.v1.Users" {
        CreateUser => admin().names::<skep::CreateUserRequest>();
        ListUsers => admin();
        RemoveUser => admin().names::<skep::RemoveUserRequest>();
        AddGrant => admin().names::<skep::AddGrantRequest>();
        RemoveGrant => admin().names::<skep::RemoveGrantRequest>();
        CreateToken => admin().names::<skep::CreateTokenRequest>();
        CreateCertificate => admin().names::<skep::CreateCertificateRequest>();
        RemoveCredential => admin().names::<skep::RemoveCredentialRequest>();
        GetPolicy => needs(View).checks::<skep::GetPolicyRequest>();
        UpdatePolicy => admin().names::<skep::UpdatePolicyRequest>();
        SetProvider => admin().names::<skep::SetProviderRequest>();
        ListProviders => admin();
        RemoveProvider => admin().names::<skep::RemoveProviderRequest>();
    }
    "skep.v1.Workloads" {
        ReleaseSlots => needs(Deploy).checks::<skep::ReleaseSlotsRequest>();
        PlanRelease => needs(Deploy).checks::<skep::ReleaseSlotsRequest>();
        PlanWriters => needs(Operate).checks::<skep::PlanWritersRequest>().filters::<skep::PlanWritersResponse>();
        PromoteCanaries => needs(Operate).checks::<skep::PromoteCanariesRequest>().filters::<skep::CanariesResponse>();
        AbortCanaries => needs(Operate).checks::<skep::AbortCanariesRequest>().filters::<skep::CanariesResponse>();
        ListRevisions => needs(View).checks::<skep::ListRevisionsRequest>().filters::<skep::ListRevisionsResponse>();
        RestoreRevision => needs(Operate).checks::<skep::RestoreRevisionRequest>().filters::<skep::RestoreRevisionResponse>();
        StartRun => needs(Operate).checks::<skep::StartRunRequest>();
        ListRuns => needs(View).checks::<skep::ListRunsRequest>();
    }
}
