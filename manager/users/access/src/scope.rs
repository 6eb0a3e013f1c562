//! Which objects a principal may see and change. The stack label of an object decides, never its
//! name.

use std::sync::Arc;

use skep_objects::{labels::STACK, network::is_ingress, quote::bare};
use skep_proto::{
    roles::Permission,
    swarmkit::{Annotations, Config, Network, Secret, Service, Task},
};
use skep_records::ReadResult as _;
use skep_store::{By, Kind, Object, Tables};

use crate::{Principal, Refusal, policy::Policy, principal::ANY_STACK};

/// The placeholder for the name of an object that the reader may not see.
pub(crate) const HIDDEN: &str = "(hidden)";

/// A principal, and the state by which its calls are judged.
#[derive(Clone, Copy)]
pub struct Scope<'s> {
    pub tables: &'s Tables,
    pub principal: &'s Principal,
}

/// Returns the stack that an object with these annotations belongs to.
pub(crate) fn stack_in(annotations: Option<&Annotations>) -> Option<&str> {
    annotations?.labels.get(STACK).map(String::as_str).filter(|stack| !stack.is_empty())
}

pub(crate) fn stack_of(object: &impl Object) -> Option<&str> {
    stack_in(object.annotations())
}

pub(crate) fn stack_of_task(task: &Task) -> Option<&str> {
    stack_in(task.service_annotations.as_ref())
}

pub(crate) fn name_of(object: &impl Object) -> &str {
    object.annotations().map_or("", |annotations| &annotations.name)
}

impl<'s> Scope<'s> {
    pub(crate) fn may(&self, permission: Permission, stack: Option<&str>) -> bool {
        self.principal.may(permission, stack)
    }

    /// Requires the permission in a stack that the caller has named, or without one in all stacks.
    pub fn require(&self, permission: Permission, stack: Option<&str>) -> Result<(), Refusal> {
        match stack {
            _ if self.may(permission, stack) => Ok(()),
            Some(stack) => Err(self.principal.lacks_in(
                permission,
                &format!(" in stack {}", bare(stack)),
                Some(stack),
            )),
            None => Err(self.principal.lacks(permission, " in all stacks")),
        }
    }

    /// Requires the permission for a stored object. Its stack is named only to who may see it.
    pub(crate) fn require_for(
        &self,
        permission: Permission,
        kind: Kind,
        stack: Option<&str>,
    ) -> Result<(), Refusal> {
        if self.may(permission, stack) {
            Ok(())
        } else {
            let shown = if self.may(Permission::Discover, stack) { stack } else { Some(ANY_STACK) };
            Err(self.principal.lacks_in(permission, &format!(" for this {kind}"), shown))
        }
    }

    pub(crate) fn find<T: Object>(&self, id: &str) -> Result<&'s Arc<T>, Refusal> {
        self.tables
            .get_text::<T>(id)
            .ok_or_else(|| Refusal::NotFound { kind: T::KIND, id: id.to_owned() })
    }

    /// Returns the object with this ID, if the caller has the permission in its stack.
    pub(crate) fn object<T: Object>(
        &self,
        permission: Permission,
        id: &str,
    ) -> Result<&'s Arc<T>, Refusal> {
        let object = self.find::<T>(id)?;
        self.require_for(permission, T::KIND, stack_of(&**object)).map(|()| object)
    }

    pub(crate) fn task(&self, permission: Permission, id: &str) -> Result<(), Refusal> {
        self.require_for(permission, Kind::Task, stack_of_task(self.find::<Task>(id)?))
    }

    /// Returns whether the user has the permission for the service with this ID.
    pub(crate) fn may_for_service(&self, permission: Permission, id: &str) -> bool {
        // Lists ask this for each service, so it builds no refusal.
        let service = || self.tables.get_text::<Service>(id);
        self.may(permission, None)
            || service().is_some_and(|it| self.may(permission, stack_of(&**it)))
    }

    /// Whether the policy of a stack in which it has the permission shares this object.
    pub(crate) fn is_shared<T: Object>(&self, permission: Permission, object: &T) -> bool {
        let mut grants = self.principal.grants.iter().filter(|grant| grant.has(permission));
        grants.any(|grant| {
            let policy = Policy::of(self.tables, &grant.stack).unreadable_as_absent();
            policy.shares(T::KIND, name_of(object))
        })
    }

    pub(crate) fn sees_payload<T: Object>(&self, payload: &T) -> bool {
        self.may(Permission::View, stack_of(payload)) || self.is_shared(Permission::View, payload)
    }

    /// Returns whether the caller may see a network: one of a visible stack, the ingress network, a
    /// shared one, or one that a visible service is on.
    pub(crate) fn sees_network(&self, network: &Network) -> bool {
        let sees = |stack| self.may(Permission::Discover, stack);
        let is_used = |id| {
            self.tables
                .find::<Service>(By::ReferencedNetwork(id))
                .any(|service| sees(stack_of(&**service)))
        };
        sees(stack_of(network))
            || is_ingress(network)
            || self.is_shared(Permission::Discover, network)
            || network.id.parse().is_ok_and(is_used)
    }

    /// Hides the names and IDs of other stacks' objects in a sentence, such as the service that
    /// holds a port.
    pub fn scrub(&self, text: &mut String) {
        if self.may(Permission::View, None) {
            return;
        }
        // A task is named after its service.
        *text = without_words(text, |word| {
            self.hides(word) || word.split_once('.').is_some_and(|(service, _)| self.hides(service))
        });
    }

    fn hides(&self, word: &str) -> bool {
        fn named<'t, T: Object>(tables: &'t Tables, word: &str) -> Option<&'t Arc<T>> {
            tables.get_text::<T>(word).or_else(|| tables.find_one::<T>(By::Name(word.to_owned())))
        }
        let tables = self.tables;
        let is_predefined = ["host", "bridge"].contains(&word);
        !word.is_empty()
            && (named::<Service>(tables, word)
                .is_some_and(|found| !self.may(Permission::Discover, stack_of(&**found)))
                || named::<Network>(tables, word)
                    .is_some_and(|found| !is_predefined && !self.sees_network(found))
                || named::<Secret>(tables, word).is_some_and(|found| !self.sees_payload(&**found))
                || named::<Config>(tables, word).is_some_and(|found| !self.sees_payload(&**found)))
    }
}

/// Replaces each word of the text for which `is_hidden` is true with [`HIDDEN`].
pub(crate) fn without_words(text: &str, is_hidden: impl Fn(&str) -> bool) -> String {
    let is_separator = |c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c);
    let pieces = text.split_inclusive(is_separator).flat_map(|piece| {
        let word = piece.trim_end_matches(is_separator).trim_end_matches('.');
        [if is_hidden(word) { HIDDEN } else { word }, &piece[word.len()..]]
    });
    pieces.collect()
}
