//! The routing table: which services each listener offers, and which calls only the leader serves.
//!
//! The services and their order are SwarmKit's: a worker may call any manager, and on the remote listener each manager
//! answers the control API itself. Skep's own services are at the end.

use std::{collections::HashMap, sync::LazyLock};

use skep_proto::access::{self, Method};

/// The listeners of a manager.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Listener {
    /// TCP with TLS: other nodes.
    Remote,
    /// The control socket: local operators and this node's agent.
    Local,
}

/// How a listener handles a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exposure {
    /// Rejects it: the service is not available here.
    Absent,
    /// Serves it locally, whether or not this manager leads.
    Here,
    /// Serves it locally if this manager leads; otherwise forwards it to the leader.
    Leader,
}

use Exposure::{Absent, Here, Leader};

/// Full name of a service, or of a method that differs from its service; remote listener; control socket.
const TABLE: &[(&str, Exposure, Exposure)] = &[
    ("docker.swarmkit.v1.CA", Leader, Leader),
    ("docker.swarmkit.v1.NodeCA", Leader, Leader),
    ("docker.swarmkit.v1.Raft", Here, Absent),
    ("docker.swarmkit.v1.RaftMembership", Leader, Absent),
    ("docker.swarmkit.v1.Health", Here, Here),
    ("docker.swarmkit.v1.Control", Here, Leader),
    ("docker.swarmkit.v1.Watch", Here, Here),
    ("docker.swarmkit.v1.Logs", Here, Leader),
    ("docker.swarmkit.v1.LogBroker", Leader, Leader),
    ("docker.swarmkit.v1.ResourceAllocator", Leader, Leader),
    ("docker.swarmkit.v1.Dispatcher", Leader, Leader),
    ("skep.v1.Audit", Here, Here),
    ("skep.v1.Authentication", Absent, Here),
    ("skep.v1.Authentication/SignIn", Here, Leader),
    ("skep.v1.Authentication/SignOut", Here, Leader),
    ("skep.v1.Containers", Absent, Here),
    ("skep.v1.Daemon", Absent, Here),
    ("skep.v1.Deployments", Here, Leader),
    // Any manager validates a stack, also while a stock or older one leads.
    ("skep.v1.Deployments/PlanDeployment", Here, Here),
    ("skep.v1.Diagnosis", Here, Here),
    ("skep.v1.Diagnosis/Diagnose", Absent, Here),
    ("skep.v1.RaftAdmin", Absent, Here),
    // Followers ask the leader for what only that knows.
    ("skep.v1.RaftAdmin/GetRaftStatus", Here, Here),
    // Forwarded to this manager from another one's control socket.
    ("skep.v1.RaftAdmin/TransferLeadership", Here, Leader),
    ("skep.v1.RaftStream", Here, Absent),
    ("skep.v1.Lists", Absent, Here),
    ("skep.v1.Moves", Here, Leader),
    ("skep.v1.Networks", Here, Leader),
    ("skep.v1.NodeLinks", Here, Absent),
    ("skep.v1.Stats", Absent, Here),
    ("skep.v1.Workloads", Here, Leader),
    ("skep.v1.Pairing", Leader, Leader),
    ("skep.v1.Backups", Absent, Here),
    ("skep.v1.Restore", Absent, Here),
    ("skep.v1.FormerMembers", Here, Absent),
    ("skep.v1.Scheduling", Here, Leader),
    ("skep.v1.Sessions", Leader, Leader),
    ("skep.v1.Summaries", Absent, Here),
    ("skep.v1.Users", Here, Leader),
];

/// Methods that can be repeated safely, because they only read, or report a fact. Only these are retried if the first
/// attempt may have been executed.
const REPEATABLE: &[&str] = &[
    "/docker.swarmkit.v1.CA/GetRootCACertificate",
    "/docker.swarmkit.v1.CA/GetUnlockKey",
    "/docker.swarmkit.v1.NodeCA/NodeCertificateStatus",
    "/docker.swarmkit.v1.Dispatcher/Heartbeat",
    "/docker.swarmkit.v1.Dispatcher/UpdateTaskStatus",
    "/docker.swarmkit.v1.Dispatcher/UpdateVolumeStatus",
    "/docker.swarmkit.v1.RaftMembership/Join",
    "/skep.v1.Deployments/ClearDeployments",
    "/skep.v1.Deployments/WaitDeployment",
    "/skep.v1.Moves/CancelRebalance",
    "/skep.v1.Moves/ListMoves",
    "/skep.v1.Networks/Check",
    "/skep.v1.Networks/Shortages",
    "/skep.v1.Networks/Usage",
    "/skep.v1.Pairing/Pair",
    "/skep.v1.Scheduling/Explain",
    "/skep.v1.Scheduling/Plan",
    "/skep.v1.Sessions/Heartbeats",
    "/skep.v1.Users/GetPolicy",
    "/skep.v1.Users/ListProviders",
    "/skep.v1.Users/ListUsers",
    "/skep.v1.Workloads/ListRevisions",
    "/skep.v1.Workloads/ListRuns",
];

/// Unary methods that the leader answers from memory. They write nothing that could be refused because it does not lead any
/// more, so they need none of what it takes to ask the next leader.
const IN_MEMORY: &[&str] = &[
    "/docker.swarmkit.v1.Dispatcher/Heartbeat",
    "/docker.swarmkit.v1.Dispatcher/UpdateTaskStatus",
    "/docker.swarmkit.v1.Dispatcher/UpdateVolumeStatus",
    "/skep.v1.Sessions/Heartbeats",
];

/// Prefixes of the names of the methods that change nothing.
const READ_PREFIXES: &[&str] = &[
    "Check",
    "Diagnose",
    "Explain",
    "Get",
    "List",
    "Plan",
    "Shortages",
    "Subscribe",
    "Usage",
    "Wait",
    "Watch",
];

/// The route of a method.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    /// The method, with the roles that may call it.
    pub method: &'static Method,
    /// On the remote listener.
    pub remote: Exposure,
    /// On the control socket.
    pub local: Exposure,
    /// Whether the call can be repeated safely.
    pub repeatable: bool,
}

impl Route {
    /// How this listener handles the method.
    pub fn on(&self, listener: Listener) -> Exposure {
        match listener {
            Listener::Remote => self.remote,
            Listener::Local => self.local,
        }
    }

    /// Whether it is a method for members of the raft group and joiners.
    pub fn is_of_raft(&self) -> bool {
        let services =
            ["/docker.swarmkit.v1.Raft", "/docker.swarmkit.v1.Health/", "/skep.v1.RaftStream/"];
        services.iter().any(|service| self.method.path.starts_with(service))
    }

    /// Whether the method only reads. A new method counts as a write unless its name says otherwise.
    pub fn is_read(&self) -> bool {
        let name = self.method.path.rsplit('/').next().unwrap_or_default();
        READ_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
    }

    /// Whether stock managers lack the method.
    pub fn is_ours(&self) -> bool {
        self.method.path.starts_with("/skep.v1.")
    }

    /// Whether the service itself limits the request size: streams, and raft messages between managers.
    pub fn takes_large_messages(&self) -> bool {
        self.method.client_streaming || self.method.path.starts_with("/docker.swarmkit.v1.Raft/")
    }

    /// Whether the leader answers from memory, and writes nothing that could be refused.
    pub fn is_in_memory(&self) -> bool {
        IN_MEMORY.contains(&self.method.path)
    }

    /// Whether the request and the response are single messages.
    pub fn is_unary(&self) -> bool {
        !self.method.client_streaming && !self.method.server_streaming
    }
}

static ROUTES: LazyLock<HashMap<&'static str, Route>> = LazyLock::new(|| {
    let exposure = |name: &str| TABLE.iter().find(|(n, _, _)| *n == name);
    let mut routes = HashMap::with_capacity(access::METHODS.len());
    for method in access::METHODS {
        let name = method.path.trim_start_matches('/');
        let service = name.split('/').next().unwrap_or(name);
        let (remote, local) = exposure(name)
            .or_else(|| exposure(service))
            .map_or((Absent, Absent), |(_, remote, local)| (*remote, *local));
        let repeatable = REPEATABLE.contains(&method.path)
            || (service == "docker.swarmkit.v1.Control"
                && ["Get", "List"].iter().any(|verb| name[service.len() + 1..].starts_with(verb)));
        routes.insert(method.path, Route { method, remote, local, repeatable });
    }
    routes
});

/// The route for an HTTP/2 path; `None` if there is no such method.
pub fn route(path: &str) -> Option<&'static Route> {
    ROUTES.get(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_are_told_from_writes() {
        for (path, is_read) in [
            ("/docker.swarmkit.v1.Control/ListTasks", true),
            ("/docker.swarmkit.v1.Control/RemoveTask", false),
            ("/skep.v1.Daemon/GetStatus", true),
            ("/skep.v1.Daemon/Leave", false),
            ("/skep.v1.Scheduling/Plan", true),
            ("/skep.v1.Moves/Drain", false),
        ] {
            assert_eq!(route(path).unwrap().is_read(), is_read, "{path}");
        }
    }

    #[test]
    fn every_service_of_the_wire_has_its_row_and_every_row_its_service() {
        for (name, _, _) in TABLE {
            let found = access::METHODS.iter().any(|m| {
                let path = m.path.trim_start_matches('/');
                path == *name || path.split('/').next() == Some(name)
            });
            assert!(found, "{name} is not on the wire");
        }
        for method in access::METHODS {
            let route = route(method.path).expect("in the table");
            assert!(
                (route.remote, route.local) != (Absent, Absent),
                "{} is served nowhere",
                method.path
            );
        }
    }

    #[test]
    fn what_may_be_repeated_exists_and_is_unary() {
        for path in REPEATABLE.iter().chain(IN_MEMORY) {
            assert!(route(path).expect("in the table").is_unary(), "{path}");
        }
    }

    #[test]
    fn the_control_api_is_passed_on_only_from_the_control_socket() {
        let route = route("/docker.swarmkit.v1.Control/CreateService").expect("in the table");
        assert_eq!((route.on(Listener::Remote), route.on(Listener::Local)), (Here, Leader));
        assert!(!route.repeatable);
    }

    #[test]
    fn the_life_of_a_daemon_is_nobody_elses_business() {
        let route = route("/skep.v1.Daemon/Leave").expect("in the table");
        assert_eq!(route.on(Listener::Remote), Absent);
        assert!(super::route("/skep.v1.Daemon/Nothing").is_none());
    }
}
