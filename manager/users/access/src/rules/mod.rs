//! The permission that each rpc needs, and how its encoded messages are checked and filtered.

mod table;

use std::any::Any;

use bytes::Bytes;
use http::Extensions;
use prost::Message;
use skep_proto::{
    roles::Permission,
    skep::{ContainerFrame, DeploymentRequest, DeploymentRequestPart},
};
use skep_store::Tables;
use tonic::Status;

use crate::{
    Principal, Refusal, Request, Scope, Target,
    replies::Reply,
    targets::{Targeted, service_update},
};

/// The permission that a method requires, whatever the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// Anybody may call the method, even without a credential.
    Anybody,
    /// Every user, also without a grant.
    User,
    /// The caller needs the permission in at least one stack. The request or the replies say which
    /// stack is concerned.
    Somewhere(Permission),
    /// The caller needs the permission in all stacks.
    Everywhere(Permission),
    /// The method is for nodes. No user may call it.
    Node,
}

impl Need {
    /// Checks that the principal may call a method with this need.
    pub fn check(self, principal: &Principal) -> Result<(), Refusal> {
        match self {
            Need::Somewhere(permission) if !principal.may_somewhere(permission) => {
                Err(principal.lacks_in(permission, "", Some(principal.usual_stack())))
            }
            Need::Everywhere(Permission::Administer) if !principal.is_admin() => {
                Err(principal.lacks(Permission::Administer, ""))
            }
            Need::Everywhere(permission) if !principal.may(permission, None) => {
                Err(principal.lacks(permission, " in all stacks"))
            }
            Need::Node => Err(Refusal::Denied("only nodes may call this method".to_owned())),
            Need::Anybody | Need::User | Need::Somewhere(_) | Need::Everywhere(_) => Ok(()),
        }
    }
}

/// A decoded request.
pub struct Decoded {
    message: Box<dyn Any + Send + Sync>,
    target: fn(&dyn Any, &Tables) -> Option<Target>,
    check: fn(&dyn Any, &Scope<'_>) -> Option<Result<(), Refusal>>,
}

impl Decoded {
    fn named<Q: Targeted + Send + Sync + 'static>(message: Q) -> Decoded {
        Decoded {
            message: Box::new(message),
            target: |message, tables| Some(message.downcast_ref::<Q>()?.target(tables)),
            check: |_, _| None,
        }
    }

    fn checked<Q: Request + Targeted + Send + Sync + 'static>(message: Q) -> Decoded {
        Decoded {
            check: |message, scope| Some(message.downcast_ref::<Q>()?.check(scope)),
            ..Decoded::named(message)
        }
    }

    /// Returns the object that the request concerns.
    pub fn target(&self, tables: &Tables) -> Target {
        (self.target)(&*self.message, tables).unwrap_or_default()
    }

    /// Returns the audit target of a user's request. For a service update, the listed changes
    /// depend on the user's permissions, because the user may have seen and sent only a part of the
    /// spec.
    pub fn target_for(&self, scope: &Scope<'_>) -> Target {
        self.get().map_or_else(
            || self.target(scope.tables),
            |update| service_update(scope.tables, update, Some(scope.principal)),
        )
    }

    /// Returns the decoded request, if it has the type `Q`.
    pub fn get<Q: 'static>(&self) -> Option<&Q> {
        self.message.downcast_ref()
    }

    /// Checks that a user who is not an administrator may make this request.
    pub fn check(&self, scope: &Scope<'_>) -> Result<(), Refusal> {
        (self.check)(&*self.message, scope)
            .unwrap_or_else(|| Err(scope.principal.lacks(Permission::Administer, "")))
    }
}

/// Decodes the messages of a request.
pub type Decode = fn(Vec<Bytes>) -> Result<Decoded, Status>;

/// An encoded reply without the parts that the user may not see.
pub type Filtered = Result<Option<Vec<u8>>, Status>;

/// Filters the replies of a method.
#[derive(Clone, Copy)]
pub struct Filter {
    /// Filters an encoded reply; `None` if nothing is left of it.
    pub encoded: fn(Bytes, &Scope<'_>) -> Filtered,
    /// Filters the reply of a direct call, which is in the extensions of the response.
    pub direct: fn(&mut Extensions, &Scope<'_>) -> Result<(), Refusal>,
}

/// The rule of a method.
#[derive(Clone, Copy)]
pub struct Rule {
    pub need: Need,
    /// `None` if the request names nothing.
    pub decode: Option<Decode>,
    /// `None` if the replies have nothing that the check of the request does not cover.
    pub filter: Option<Filter>,
    /// Whether only the first message of the request is decoded. The others are data, which may
    /// never end.
    pub decodes_only_first: bool,
}

impl Rule {
    const fn new(need: Need) -> Rule {
        Rule { need, decode: None, filter: None, decodes_only_first: false }
    }

    /// Returns the rule for a method's path. A method without a rule is only for nodes.
    pub fn of(path: &str) -> Rule {
        table::RULES.get(path).copied().unwrap_or(Rule::new(Need::Node))
    }

    fn names<Q: Targeted + Message + Default + 'static>(self) -> Rule {
        Rule { decode: Some(|messages| only::<Q>(messages).map(Decoded::named)), ..self }
    }

    fn checks<Q: Request + Targeted + Message + Default + 'static>(self) -> Rule {
        Rule { decode: Some(|messages| only::<Q>(messages).map(Decoded::checked)), ..self }
    }

    /// Makes the rule check the request as a call to a container, by its first frame.
    fn checks_call(self) -> Rule {
        self.checks::<ContainerFrame>().only_first()
    }

    fn only_first(self) -> Rule {
        Rule { decodes_only_first: true, ..self }
    }

    /// Makes the rule check the request as a deployment that arrives in parts, which end with an
    /// empty one.
    fn checks_parts(self) -> Rule {
        let join = |messages: Vec<Bytes>| {
            let parts: Vec<DeploymentRequestPart> =
                messages.into_iter().map(decode).collect::<Result<_, _>>()?;
            let end = parts
                .iter()
                .position(|part| part.data.is_empty())
                .ok_or_else(|| Status::aborted("the request is incomplete"))?;
            let joined = parts[..end].iter().map(|part| &*part.data).collect::<Vec<_>>().concat();
            decode::<DeploymentRequest>(joined.into()).map(Decoded::checked)
        };
        Rule { decode: Some(join), ..self }
    }

    fn filters<R: Reply>(self) -> Rule {
        let filter = Filter {
            encoded: |encoded, scope| {
                let mut reply = R::decode(encoded)
                    .map_err(|error| Status::internal(format!("invalid reply: {error}")))?;
                Ok(reply.filter(scope)?.then(|| reply.encode_to_vec()))
            },
            direct: |extensions, scope| {
                extensions.get_mut::<R>().map_or(Ok(()), |reply| reply.filter(scope).map(drop))
            },
        };
        Rule { filter: Some(filter), ..self }
    }
}

fn only<Q: Message + Default>(messages: Vec<Bytes>) -> Result<Q, Status> {
    let [message] = <[Bytes; 1]>::try_from(messages)
        .map_err(|_| Status::invalid_argument("the request must have one message"))?;
    decode(message)
}

fn decode<Q: Message + Default>(encoded: Bytes) -> Result<Q, Status> {
    Q::decode(encoded)
        .map_err(|error| Status::invalid_argument(format!("invalid request: {error}")))
}

#[cfg(test)]
mod tests {
    use skep_proto::access::{METHODS, method};

    use super::*;

    /// Services for nodes. A user who called them would act as the manager's node, so not even an
    /// administrator may.
    const NODE_SERVICES: [&str; 13] = [
        "docker.swarmkit.v1.Dispatcher",
        "docker.swarmkit.v1.LogBroker",
        "docker.swarmkit.v1.NodeCA",
        "docker.swarmkit.v1.Raft",
        "docker.swarmkit.v1.RaftMembership",
        "docker.swarmkit.v1.ResourceAllocator",
        "skep.v1.FormerMembers",
        "skep.v1.ImageFiles",
        "skep.v1.NodeLinks",
        "skep.v1.Pairing",
        "skep.v1.RaftStream",
        "skep.v1.Sessions",
        "skep.v1.Shutdowns",
    ];

    #[test]
    fn every_rpc_declares_its_permission() {
        for method in METHODS {
            let is_for_nodes = NODE_SERVICES.contains(&method.path.split('/').nth(1).unwrap());
            assert!(
                table::RULES.contains_key(method.path) != is_for_nodes,
                "add {} to rules/table.rs",
                method.path
            );
        }
        for (path, rule) in table::RULES.iter() {
            assert!(method(path).is_some(), "{path} is no method");
            let concerns_stacks =
                matches!(rule.need, Need::Somewhere(permission) if permission >= Permission::Logs);
            assert!(!concerns_stacks || rule.decode.is_some(), "{path} must check its request");
        }
    }
}
