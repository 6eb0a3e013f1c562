//! The table of gRPC services. The roles that may call a method are in its `.proto` file.
//!
//! SwarmKit's services are offered as SwarmKit offers them: a worker may call any manager, and on
//! the remote listener each manager answers the control API itself.

use super::Exposure::{self, Absent, Here, Leader};

/// How the two listeners handle a call.
#[derive(Clone, Copy)]
pub(super) struct Listeners {
    pub remote: Exposure,
    pub local: Exposure,
}

/// Each manager answers for itself, on both listeners.
const ANY_MANAGER: Listeners = Listeners { remote: Here, local: Here };
/// Nodes and clients may call any manager, and the leader answers.
const LEADER: Listeners = Listeners { remote: Leader, local: Leader };
/// Clients' calls are forwarded to the leader, which gets them on its remote listener.
const LEADER_FOR_CLIENTS: Listeners = Listeners { remote: Here, local: Leader };
/// Offered only on the control socket, to the clients of this manager.
const CLIENTS_ONLY: Listeners = Listeners { remote: Absent, local: Here };
/// Offered only on the remote listener, to other nodes.
const NODES_ONLY: Listeners = Listeners { remote: Here, local: Absent };

/// One service. Methods are named without their service, and `Get*` matches a prefix.
pub(super) struct Service {
    pub name: &'static str,
    pub listeners: Listeners,
    /// The methods that the listeners handle differently from the rest.
    pub exceptions: &'static [(&'static str, Listeners)],
    /// The methods that can be repeated safely, because they only read, or report a fact. Only
    /// these are retried if the first attempt may have been executed.
    pub repeatable: &'static [&'static str],
    /// The unary methods that the leader answers from memory. They write nothing that could be
    /// refused after a change of leader, so they are never passed on to the next one.
    pub in_memory: &'static [&'static str],
}

const fn service(name: &'static str, listeners: Listeners) -> Service {
    Service { name, listeners, exceptions: &[], repeatable: &[], in_memory: &[] }
}

const REPORTS_OF_WORKERS: &[&str] = &["Heartbeat", "UpdateTaskStatus", "UpdateVolumeStatus"];

pub(super) const SERVICES: &[Service] = &[
    Service {
        repeatable: &["GetRootCACertificate", "GetUnlockKey"],
        ..service("docker.swarmkit.v1.CA", LEADER)
    },
    Service {
        repeatable: &["Get*", "List*"],
        ..service("docker.swarmkit.v1.Control", LEADER_FOR_CLIENTS)
    },
    Service {
        repeatable: REPORTS_OF_WORKERS,
        in_memory: REPORTS_OF_WORKERS,
        ..service("docker.swarmkit.v1.Dispatcher", LEADER)
    },
    service("docker.swarmkit.v1.Health", ANY_MANAGER),
    service("docker.swarmkit.v1.LogBroker", LEADER),
    service("docker.swarmkit.v1.Logs", LEADER_FOR_CLIENTS),
    Service {
        repeatable: &["NodeCertificateStatus"],
        ..service("docker.swarmkit.v1.NodeCA", LEADER)
    },
    service("docker.swarmkit.v1.Raft", NODES_ONLY),
    Service {
        repeatable: &["Join"],
        ..service("docker.swarmkit.v1.RaftMembership", Listeners { remote: Leader, local: Absent })
    },
    service("docker.swarmkit.v1.ResourceAllocator", LEADER),
    service("docker.swarmkit.v1.Watch", ANY_MANAGER),
    service("skep.v1.Audit", ANY_MANAGER),
    Service {
        exceptions: &[("SignIn", LEADER_FOR_CLIENTS), ("SignOut", LEADER_FOR_CLIENTS)],
        ..service("skep.v1.Authentication", CLIENTS_ONLY)
    },
    service("skep.v1.Backups", CLIENTS_ONLY),
    Service {
        repeatable: &["Check*", "List*"],
        ..service("skep.v1.Certificates", LEADER_FOR_CLIENTS)
    },
    service("skep.v1.Containers", CLIENTS_ONLY),
    service("skep.v1.Daemon", CLIENTS_ONLY),
    Service {
        // Any manager validates a stack, also while a stock one leads.
        exceptions: &[("PlanDeployment", ANY_MANAGER)],
        repeatable: &["ClearDeployments", "Get*", "SetVariables", "Wait*"],
        ..service("skep.v1.Deployments", LEADER_FOR_CLIENTS)
    },
    Service {
        exceptions: &[("Diagnose", CLIENTS_ONLY), ("ListServiceHealth", CLIENTS_ONLY)],
        ..service("skep.v1.Diagnosis", ANY_MANAGER)
    },
    service("skep.v1.FormerMembers", NODES_ONLY),
    service("skep.v1.ImageFiles", NODES_ONLY),
    service("skep.v1.Images", CLIENTS_ONLY),
    service("skep.v1.Lists", CLIENTS_ONLY),
    Service {
        exceptions: &[("ExportVolume", CLIENTS_ONLY), ("UploadVolume", CLIENTS_ONLY)],
        repeatable: &["List*"],
        ..service("skep.v1.LocalVolumes", LEADER_FOR_CLIENTS)
    },
    Service {
        repeatable: &["CancelReboots", "Get*", "List*"],
        ..service("skep.v1.Maintenance", LEADER_FOR_CLIENTS)
    },
    Service {
        repeatable: &["CancelRebalance", "ListMoves"],
        ..service("skep.v1.Moves", LEADER_FOR_CLIENTS)
    },
    Service {
        repeatable: &["Check", "Shortages", "Usage"],
        ..service("skep.v1.Networks", LEADER_FOR_CLIENTS)
    },
    service("skep.v1.NodeLinks", NODES_ONLY),
    Service { repeatable: &["List*"], ..service("skep.v1.Notifications", LEADER_FOR_CLIENTS) },
    Service { repeatable: &["Pair"], ..service("skep.v1.Pairing", LEADER) },
    Service {
        // Followers ask the leader for the part of the status that only it knows.
        exceptions: &[("GetRaftStatus", ANY_MANAGER), ("TransferLeadership", LEADER_FOR_CLIENTS)],
        ..service("skep.v1.RaftAdmin", CLIENTS_ONLY)
    },
    service("skep.v1.RaftStream", NODES_ONLY),
    Service { repeatable: &["Get*", "List*"], ..service("skep.v1.Repository", LEADER_FOR_CLIENTS) },
    service("skep.v1.Restore", CLIENTS_ONLY),
    Service {
        repeatable: &["Explain", "Plan"],
        ..service("skep.v1.Scheduling", LEADER_FOR_CLIENTS)
    },
    Service {
        repeatable: &["Heartbeats"],
        in_memory: &["Heartbeats"],
        ..service("skep.v1.Sessions", LEADER)
    },
    Service { repeatable: &["EmptyMachine"], ..service("skep.v1.Shutdowns", LEADER) },
    service("skep.v1.Stats", CLIENTS_ONLY),
    service("skep.v1.Summaries", CLIENTS_ONLY),
    Service {
        exceptions: &[
            ("PutSwarmImage", LEADER_FOR_CLIENTS),
            ("RemoveSwarmImage", LEADER_FOR_CLIENTS),
        ],
        repeatable: &["PutSwarmImage", "RemoveSwarmImage"],
        ..service("skep.v1.SwarmImages", ANY_MANAGER)
    },
    Service {
        repeatable: &["GetPolicy", "ListProviders", "ListUsers"],
        ..service("skep.v1.Users", LEADER_FOR_CLIENTS)
    },
    Service {
        repeatable: &["ListRevisions", "ListRuns", "PlanRelease", "PlanWriters"],
        ..service("skep.v1.Workloads", LEADER_FOR_CLIENTS)
    },
];

/// Splits a path of the form `/SERVICE/METHOD` into the service's row and the method's name.
pub(super) fn find(path: &str) -> Option<(&'static Service, &str)> {
    let (service, method) = path.strip_prefix('/')?.split_once('/')?;
    Some((SERVICES.iter().find(|row| row.name == service)?, method))
}

/// Returns whether `method` matches one of `names`, where a trailing `*` matches a prefix.
pub(super) fn lists(names: &[&str], method: &str) -> bool {
    names.iter().any(|name| match name.strip_suffix('*') {
        Some(prefix) => method.starts_with(prefix),
        None => *name == method,
    })
}

impl Service {
    pub fn listeners_of(&self, method: &str) -> Listeners {
        let exception = self.exceptions.iter().find(|(name, _)| *name == method);
        exception.map_or(self.listeners, |(_, listeners)| *listeners)
    }
}
