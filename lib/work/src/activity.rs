//! The table of all background activities.

use std::time::Duration;

const CHECK_LOG: &str = "Check the log of that manager.";
const CHECK_CA: &str = "Check the leader's log, and the external CA if there is one.";
const JOIN_AGAIN: &str = "It joined, or the root was rotated, after the backup that this swarm was restored from; or it belongs to another \
     swarm. Its containers keep running. Let it leave, which stops them, and join again.";

macro_rules! activities {
    ($($name:ident: $id:literal, $advice:expr;)*) => {
        /// Background work that can keep failing.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Activity {
            $(#[doc = concat!("`", $id, "`")] $name,)*
        }

        impl Activity {
            const ALL: &[Activity] = &[$(Activity::$name),*];

            /// Returns the ID of the activity's finding, which is also its label in metrics. A
            /// released ID never changes.
            pub const fn id(self) -> &'static str {
                match self {
                    $(Activity::$name => $id,)*
                }
            }

            /// Returns the advice for the operator while this activity fails.
            pub const fn advice(self) -> &'static str {
                match self {
                    $(Activity::$name => $advice,)*
                }
            }
        }
    };
}

activities! {
    Allocation: "allocation", CHECK_LOG;
    AuditLog: "audit-log", CHECK_LOG;
    Autoscaler: "autoscaler", CHECK_LOG;
    Backup: "backup", "Check that the folder of --backup-dir is mounted, writable and not full.";
    BackupRuns: "backup-runs", CHECK_LOG;
    CertificateRenewal: "certificate-renewal", CHECK_CA;
    CertificateSigning: "certificate-signing", CHECK_CA;
    ClusterVolumes: "cluster-volumes", CHECK_LOG;
    Deployment: "deployment", CHECK_LOG;
    DuplicateSwarm: "duplicate-swarm",
        "Decide which swarm stays, and stop the managers of the other: see 'Two swarms with one ID' in docs/guides/restores.md.";
    HttpsCertificates: "certificates", CHECK_LOG;
    ImageCleanup: "image-cleanup",
        "Check Docker on that node. 'skep node prune' tries again, and shows all errors.";
    ImageFiles: "image-files",
        "Check the disk of that manager. 'skep image ls' shows how many managers have each image.";
    ImageRecords: "image-records", CHECK_LOG;
    ImageUpdates: "image-updates", CHECK_LOG;
    LeaderStart: "leader-start", CHECK_LOG;
    Listener: "listener", "Raise the limit of open files (LimitNOFILE in the systemd unit).";
    Logging: "logging", "Check what reads the log of skepd, such as journald.";
    ManagerAddress: "manager-address",
        "Check that the other managers can reach the address that this one advertises.";
    ManagerStart: "manager-start", CHECK_LOG;
    NetworkKeys: "network-keys", CHECK_LOG;
    NodeDistrustsRoot: "node-distrusts-root", JOIN_AGAIN;
    NodeUnknown: "node-unknown", JOIN_AGAIN;
    Notifications: "notifications", "Check the receiver with 'skep notify test'.";
    Orchestration: "orchestration", CHECK_LOG;
    Pairing: "pairing", CHECK_LOG;
    ProxyKeyRemoval: "removal of the proxy's keys", CHECK_LOG;
    ProxyUpdates: "updates of proxies", CHECK_LOG;
    RaftSnapshot: "raft-snapshot", "Check the disks of the managers, and their limit of open files.";
    Reboots: "reboots", CHECK_LOG;
    RoleChange: "role-change", CHECK_LOG;
    ScheduledJobs: "scheduled jobs", CHECK_LOG;
    Scheduling: "scheduling", CHECK_LOG;
    StaleVxlan: "stale-vxlan",
        "If the interface is down, tasks of its network cannot start there: delete it as root. skepd needs `ip` and CAP_NET_ADMIN for that.";
    UserCertificate: "user-certificate", CHECK_LOG;
    VolumeOperations: "volume operations", CHECK_LOG;
}

impl Activity {
    /// `None` for an activity of a newer version.
    pub fn from_id(id: &str) -> Option<Activity> {
        Activity::ALL.iter().copied().find(|activity| activity.id() == id)
    }

    /// Returns the advice for an activity ID that another manager has reported.
    pub fn advice_for(id: &str) -> &'static str {
        Activity::from_id(id).map_or(CHECK_LOG, Activity::advice)
    }

    /// Returns how long [`Attempts`](crate::Attempts) ignores failures after the last success.
    pub(crate) fn grace_period(self) -> Duration {
        match self {
            // Nodes need up to 8 s to connect to a new leader.
            Activity::ProxyUpdates => Duration::from_secs(10),
            _ => Duration::ZERO,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_activity_has_another_id() {
        for &activity in Activity::ALL {
            assert_eq!(Activity::from_id(activity.id()), Some(activity));
        }
    }
}
