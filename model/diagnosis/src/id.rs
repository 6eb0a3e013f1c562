//! The IDs of findings. Scripts rely on them, so a released one never changes.

use crate::string_enum::string_enum;

string_enum! {
    /// The kind of a finding. A background activity that keeps failing has the ID of that activity,
    /// which is not in this table.
    Id {
        AddressLost = "address-lost",
        AdminSockets = "admin-sockets",
        Autolock = "autolock",
        AutoscaleHold = "autoscale-hold",
        Background = "background",
        BackupCheck = "backup-check",
        BackupCleanup = "backup-cleanup",
        BackupDamage = "backup-damage",
        BackupDrill = "backup-drill",
        BackupFailed = "backup-failed",
        BackupForeign = "backup-foreign",
        BackupMissing = "backup-missing",
        BackupRepository = "backup-repository",
        BackupSameDisk = "backup-same-disk",
        BackupShrunk = "backup-shrunk",
        ClockDifference = "clock-difference",
        ClusterVolume = "cluster-volume",
        DaemonDown = "daemon-down",
        DaemonOutdated = "daemon-outdated",
        DaemonState = "daemon-state",
        DeploymentFailed = "deployment-failed",
        Diagnosis = "diagnosis",
        DiskHangs = "disk-hangs",
        DiskSlow = "disk-slow",
        DiskSpace = "disk-space",
        Disks = "disks",
        Engine = "engine",
        EngineFrozen = "engine-frozen",
        EngineStillManager = "engine-still-manager",
        EngineStopped = "engine-stopped",
        EngineVersion = "engine-version",
        EvenManagers = "even-managers",
        ExternalCa = "external-ca",
        Fips = "fips",
        ForeignWriter = "foreign-writer",
        GossipPort = "gossip-port",
        Https = "https",
        ImageCleanupOff = "image-cleanup-off",
        ImageLost = "image-lost",
        ImageOutdated = "image-outdated",
        ImageUnchecked = "image-unchecked",
        ImageUpdateFailed = "image-update-failed",
        IpamDriver = "ipam-driver",
        Ipvs = "ipvs",
        JobFailed = "job-failed",
        LargeLog = "large-log",
        ManagerConstraint = "manager-constraint",
        ManagerStalled = "manager-stalled",
        ManagerUnreachable = "manager-unreachable",
        ManagerUnsupported = "manager-unsupported",
        ManagerVersions = "manager-versions",
        Memory = "memory",
        MixedManagers = "mixed-managers",
        NameConflict = "name-conflict",
        SubnetOverlap = "subnet-overlap",
        TaskFailed = "task-failed",
        TaskName = "task-name",
        TaskPaused = "task-paused",
        NetworkAddresses = "network-addresses",
        NetworkDriver = "network-driver",
        NftablesFirewall = "nftables-firewall",
        NoDaemon = "no-daemon",
        NoLeader = "no-leader",
        NodeCertificate = "node-certificate",
        NodeClone = "node-clone",
        NodeDisk = "node-disk",
        NodeDown = "node-down",
        Nodes = "nodes",
        NodesHeld = "nodes-held",
        OpenFiles = "open-files",
        OverlayEncryption = "overlay-encryption",
        OverlayMtu = "overlay-mtu",
        OverlayPeers = "overlay-peers",
        OverlayTraffic = "overlay-traffic",
        Overlays = "overlays",
        PlacedAsWorker = "placed-as-worker",
        PluginMissing = "plugin-missing",
        Ports = "ports",
        ProxyIpv6 = "proxy-ipv6",
        ProxyOptions = "proxy-options",
        PlainTraffic = "plain-traffic",
        PublishedPorts = "published-ports",
        QuorumLost = "quorum-lost",
        QuorumMargin = "quorum-margin",
        RebootFailed = "reboot-failed",
        RebootNeeded = "reboot-needed",
        Rebooting = "rebooting",
        RecipientRefused = "recipient-refused",
        RootCertificate = "root-certificate",
        RootRotation = "root-rotation",
        RouterCertificate = "router-certificate",
        ScheduledJobs = "scheduled-jobs",
        SecretDriver = "secret-driver",
        ServiceCanary = "service-canary",
        ServiceFailures = "service-failures",
        ServiceReplicas = "service-replicas",
        ServiceSpec = "service-spec",
        ServiceStopped = "service-stopped",
        ServiceUpdate = "service-update",
        SiteCertificate = "site-certificate",
        SiteDown = "site-down",
        SiteRoute = "site-route",
        SnapshotCrash = "snapshot-crash",
        SocketMount = "socket-mount",
        StickySlots = "sticky-slots",
        SwarmBackup = "swarm-backup",
        SwarmPort = "swarm-port",
        SystemdUnit = "systemd-unit",
        UnsupportedVersion = "unsupported-version",
        UpdateRolledBack = "update-rolled-back",
        UserCredentials = "user-credentials",
        VolumeAnonymous = "volume-anonymous",
        VolumeBackup = "volume-backup",
        VolumeData = "volume-data",
        VolumeMissing = "volume-missing",
        VolumeOperation = "volume-operation",
        VolumeSplit = "volume-split",
        WithdrawnException = "withdrawn-exception",
        WorkerConstraint = "worker-constraint",
    }
}

impl Id {
    /// The findings whose advice can quote an error of the repository for backups. That may have
    /// its URL, which only administrators see.
    pub const QUOTING_REPOSITORY: [Id; 6] = [
        Id::BackupCheck,
        Id::BackupCleanup,
        Id::BackupDamage,
        Id::BackupDrill,
        Id::BackupFailed,
        Id::SwarmBackup,
    ];
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Returns the IDs in the troubleshooting page. Its table of symptoms has each ID as code in
    /// bold, and nothing else in that form.
    fn documented() -> BTreeSet<&'static str> {
        let page = include_str!("../../../docs/operations/troubleshooting.md");
        page.split("**`").skip(1).filter_map(|rest| Some(rest.split_once("`**")?.0)).collect()
    }

    #[test]
    fn the_manual_lists_exactly_these_ids() {
        let known: BTreeSet<&str> = Id::KNOWN.iter().copied().collect();
        let documented = documented();
        let differing: Vec<_> = known.symmetric_difference(&documented).collect();
        assert!(differing.is_empty(), "only in Id or in the manual: {differing:?}");
    }
}
