//! The routing table: which services each listener offers, and which calls only the leader serves.

mod table;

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
    /// How the remote listener handles the method.
    pub remote: Exposure,
    /// How the control socket handles the method.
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

    /// Returns whether the method is for members of the raft group and joiners.
    pub fn is_of_raft(&self) -> bool {
        let services =
            ["/docker.swarmkit.v1.Raft", "/docker.swarmkit.v1.Health/", "/skep.v1.RaftStream/"];
        services.iter().any(|service| self.method.path.starts_with(service))
    }

    /// Whether the method only reads. A new method counts as a write unless its name says
    /// otherwise.
    pub fn is_read(&self) -> bool {
        let name = self.method.path.rsplit('/').next().unwrap_or_default();
        READ_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
    }

    /// Returns whether the method is one of Skep's own, which stock managers lack.
    pub fn is_ours(&self) -> bool {
        self.method.path.starts_with("/skep.v1.")
    }

    /// Whether the service itself limits the request size: streams, and raft messages between
    /// managers.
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
    let route = |method: &'static Method| {
        let (service, name) = table::find(method.path)?;
        let table::Listeners { remote, local } = service.listeners_of(name);
        let repeatable = table::lists(service.repeatable, name);
        Some((method.path, Route { method, remote, local, repeatable }))
    };
    access::METHODS.iter().filter_map(route).collect()
});

/// The paths of the methods that the leader answers from memory. There are few, so a list is quick.
static IN_MEMORY: LazyLock<Vec<&'static str>> = LazyLock::new(|| {
    let is_in_memory = |path: &&str| {
        table::find(path).is_some_and(|(service, name)| table::lists(service.in_memory, name))
    };
    access::METHODS.iter().map(|method| method.path).filter(is_in_memory).collect()
});

/// Whether the listener offers any method of the service with this full name.
pub fn offers(listener: Listener, service: &str) -> bool {
    let mut routes = ROUTES.values().filter(|route| route.on(listener) != Exposure::Absent);
    routes.any(|route| route.method.path.split('/').nth(1) == Some(service))
}

/// Returns the route for an HTTP/2 path, or `None` if there is no such method.
pub fn route(path: &str) -> Option<&'static Route> {
    ROUTES.get(path)
}

#[cfg(test)]
mod tests {
    use super::{Exposure::*, *};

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
    fn the_table_matches_the_services_of_the_proto_files() {
        for service in table::SERVICES {
            let exceptions = service.exceptions.iter().map(|(name, _)| name);
            for name in exceptions.chain(service.repeatable).chain(service.in_memory).chain(&["*"])
            {
                let is_meant = |method: &Method| {
                    table::find(method.path).is_some_and(|(row, method)| {
                        row.name == service.name && table::lists(&[name], method)
                    })
                };
                let found = access::METHODS.iter().any(is_meant);
                assert!(found, "{}/{name} is not on the wire", service.name);
            }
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
    fn repeatable_and_in_memory_methods_are_unary() {
        for route in ROUTES.values().filter(|route| route.repeatable || route.is_in_memory()) {
            assert!(route.is_unary(), "{}", route.method.path);
        }
    }

    #[test]
    fn the_control_api_is_passed_on_only_from_the_control_socket() {
        let route = route("/docker.swarmkit.v1.Control/CreateService").expect("in the table");
        assert_eq!((route.on(Listener::Remote), route.on(Listener::Local)), (Here, Leader));
        assert!(!route.repeatable);
    }

    #[test]
    fn the_daemon_service_is_only_on_the_control_socket() {
        let route = route("/skep.v1.Daemon/Leave").expect("in the table");
        assert_eq!(route.on(Listener::Remote), Absent);
        assert!(offers(Listener::Local, "skep.v1.Daemon"));
        assert!(!offers(Listener::Remote, "skep.v1.Daemon"));
        assert!(super::route("/skep.v1.Daemon/Nothing").is_none());
    }
}
