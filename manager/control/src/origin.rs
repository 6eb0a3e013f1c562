//! The origin of a call, as a service on the leader sees it.

use std::fmt;

use skep_access::{Principal, Refusal, Scope};
use skep_api::Caller;
use skep_client::{entrance::Entrance, identity::Identity};
use skep_proto::prost_types::Timestamp;
use skep_store::Tables;
use tonic::metadata::{MetadataMap, MetadataValue};

/// The metadata that carries the entrance of a forwarded call. It is binary, because a subject may
/// have any characters.
const ENTRANCE_KEY: &str = "skep-entrance-bin";

/// The metadata that carries the identity of a forwarded call, unless that is root.
const IDENTITY_KEY: &str = "skep-identity-bin";

/// The node that made a call, and how its client connected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The calling node. For a client's call, it is the manager that the client connected to.
    pub caller: Caller,
    /// How the client reached that manager. `None` for calls of a node itself, and of stock and
    /// older managers.
    pub entrance: Option<Entrance>,
}

impl Origin {
    /// Returns the origin of a request, or `None` if it did not pass a gateway.
    pub fn of<T>(request: &tonic::Request<T>) -> Option<Origin> {
        let caller = request.extensions().get::<Caller>()?.clone();
        let forwarded = || {
            let value = request.metadata().get_bin(ENTRANCE_KEY).filter(|_| caller.is_manager())?;
            Entrance::parse(std::str::from_utf8(&value.to_bytes().ok()?).ok()?)
        };
        let entrance = request.extensions().get::<Entrance>().cloned().or_else(forwarded);
        Some(Origin { caller, entrance })
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(entrance) = &self.entrance {
            write!(f, "{entrance} on ")?;
        }
        write!(f, "node {}", self.caller.node_id)
    }
}

/// The user who made a call, for the checks that the leader repeats in a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Author(pub Identity);

impl Default for Author {
    fn default() -> Author {
        Author(Identity::Root)
    }
}

impl Author {
    /// Returns the author of a request. Calls that managers make themselves count as root's.
    pub fn of<T>(request: &tonic::Request<T>) -> Author {
        let forwarded = || {
            let value = request.metadata().get_bin(IDENTITY_KEY)?;
            Some(value.to_bytes().map_or(Identity::Anonymous, |bytes| Identity::from_bytes(&bytes)))
        };
        request
            .extensions()
            .get::<Identity>()
            .cloned()
            .or_else(forwarded)
            .map(Author)
            .unwrap_or_default()
    }

    /// Returns the name that is stored with the author's writes. It is empty for root.
    pub fn name(&self) -> &str {
        self.0.author()
    }

    /// Calls `decide`, unless the user is an administrator in these tables.
    pub fn if_restricted<R>(
        &self,
        tables: &Tables,
        now: Timestamp,
        decide: impl FnOnce(&Scope<'_>) -> Result<R, Refusal>,
    ) -> Result<Option<R>, Refusal> {
        if self.0 == Identity::Root {
            return Ok(None);
        }
        let principal = Principal::of(tables, &self.0, now)?;
        (!principal.is_admin())
            .then(|| decide(&Scope { tables, principal: &principal }))
            .transpose()
    }

    /// Checks a request on the state that a transaction is about to change.
    pub fn check(
        &self,
        tx: &skep_store::Tx,
        request: &impl skep_access::Request,
    ) -> Result<(), Refusal> {
        self.if_restricted(tx, tx.now(), |scope| request.check(scope)).map(drop)
    }
}

/// Copies the entrance and the identity of a request into its metadata, which the gateway forwards
/// to the leader. It replaces what the client sent there.
pub fn add_to_metadata<B>(request: &mut http::Request<B>) {
    let mut metadata = MetadataMap::from_headers(std::mem::take(request.headers_mut()));
    metadata.remove_bin(ENTRANCE_KEY);
    metadata.remove_bin(IDENTITY_KEY);
    if let Some(identity) =
        request.extensions().get::<Identity>().filter(|identity| **identity != Identity::Root)
    {
        metadata.insert_bin(IDENTITY_KEY, MetadataValue::from_bytes(&identity.to_bytes()));
    }
    if let Some(entrance) = request.extensions().get::<Entrance>() {
        metadata
            .insert_bin(ENTRANCE_KEY, MetadataValue::from_bytes(entrance.to_string().as_bytes()));
    }
    *request.headers_mut() = metadata.into_headers();
}

#[cfg(test)]
mod tests {
    use skep_api::caller::{MANAGER_UNIT, WORKER_UNIT};

    use super::*;

    #[test]
    fn only_a_manager_can_name_the_entrance_and_its_client_cannot() {
        let entrance = Entrance::DockerTls { subject: "CN=zoë\n".into() };
        let mut sent = http::Request::new(());
        // "daemon", as a client's own claim.
        sent.headers_mut().insert(ENTRANCE_KEY, "ZGFlbW9u".parse().unwrap());
        sent.extensions_mut().insert(entrance.clone());
        add_to_metadata(&mut sent);
        for (unit, expected) in [(MANAGER_UNIT, Some(entrance)), (WORKER_UNIT, None)] {
            let mut received = tonic::Request::new(());
            *received.metadata_mut() = MetadataMap::from_headers(sent.headers().clone());
            let caller = Caller { units: [unit.to_owned()].into(), ..Caller::anonymous("") };
            received.extensions_mut().insert(caller);
            assert_eq!(Origin::of(&received).unwrap().entrance, expected);
        }
    }
}
