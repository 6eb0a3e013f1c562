//! Chooses the socket for a container. Pure.

/// The owner of a socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    Engine,
    Skep,
    /// Skep's socket that has only the role `discovery`.
    Discovery,
}

/// Which process on this machine answers swarm calls for the engine's containers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SwarmApi {
    /// The daemon is a manager of the engine's swarm.
    Skep,
    /// The engine is a manager, and the daemon is not.
    Engine,
    Neither,
    /// One of them is starting, locked or has failed, or the daemon does not know the engine's
    /// node.
    Unknown,
}

impl SwarmApi {
    /// Returns which socket a mount should have, given the `source` that it was created from and
    /// the socket that is `present` now. `None` stands for a deleted socket.
    pub fn side(self, source: Side, present: Option<Side>) -> Side {
        match self {
            // A running container never gains rights, so the discovery socket is never replaced.
            _ if source == Side::Discovery || present == Some(Side::Discovery) => Side::Discovery,
            SwarmApi::Skep => Side::Skep,
            SwarmApi::Engine => Side::Engine,
            SwarmApi::Neither => source,
            // A deleted socket was Skep's: in a swarm, containers do not survive a restart of their
            // engine.
            SwarmApi::Unknown => present.unwrap_or(Side::Skep),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Side::*, SwarmApi};

    #[test]
    fn containers_follow_the_manager_and_stay_while_it_is_unknown() {
        for (api, source, present, expected) in [
            (SwarmApi::Skep, Engine, Some(Engine), Skep),
            (SwarmApi::Engine, Skep, Some(Skep), Engine),
            (SwarmApi::Neither, Engine, Some(Skep), Engine),
            (SwarmApi::Neither, Skep, None, Skep),
            (SwarmApi::Unknown, Engine, Some(Skep), Skep),
            (SwarmApi::Unknown, Skep, Some(Engine), Engine),
            (SwarmApi::Unknown, Engine, None, Skep),
        ] {
            assert_eq!(api.side(source, present), expected, "{api:?} {source:?} {present:?}");
        }
    }
}
