//! Which stack a name is reserved for. `a_b_c` belongs to stack `a_b` if there is one, and
//! otherwise to `a`.

use skep_objects::{quote::bare, volumes::is_valid_name};
use skep_proto::{
    skep::{Deployment, StackPolicy},
    swarmkit::Service,
};
use skep_store::{By, Tables};

use super::Checker;
use crate::scope::stack_of;

/// Returns the stack that the name of a volume is reserved for, if that stack exists.
pub(crate) fn stack_of_volume<'n>(tables: &Tables, name: &'n str) -> Option<&'n str> {
    if !is_valid_name(name) {
        return None;
    }
    let mut stacks = name.rmatch_indices('_').map(|(end, _)| &name[..end]);
    stacks.find(|stack| Checker::new(tables, stack).is_stack(stack))
}

impl Checker<'_> {
    /// Returns whether the stack may give this name to an object or a volume. The name must start
    /// with the stack's name and `_`, and must not belong to a stack with a longer name.
    pub fn owns_name(&self, name: &str) -> bool {
        name.strip_prefix(self.stack).is_some_and(|rest| rest.starts_with('_'))
            && !self.has_longer_owner(name, &['_'])
    }

    /// Returns whether the stack owns the name of a Traefik router, service or middleware. Traefik
    /// treats `_` as `-`.
    pub(super) fn owns_proxy_name(&self, name: &str) -> bool {
        let (name, stack) =
            (name.replace('_', "-"), self.stack.replace('_', "-").to_ascii_lowercase());
        let name = format!("{name}-");
        name.strip_prefix(&stack).is_some_and(|rest| rest.starts_with('-'))
            && !self.has_longer_owner(&name, &['-'])
            && !self.has_longer_owner(&name.replace('-', "_"), &['_'])
    }

    /// Formats the reason for refusing a name that does not belong to the stack. `what` is the
    /// subject of the sentence.
    pub(super) fn foreign_name(&self, what: &str) -> String {
        format!(
            "{what} must begin with {}_, and not with the name of another stack",
            bare(self.stack)
        )
    }

    fn has_longer_owner(&self, name: &str, separators: &[char]) -> bool {
        let mut ends = name
            .match_indices(separators)
            .map(|(end, _)| end)
            .filter(|end| *end > self.stack.len());
        ends.any(|end| self.is_stack(&name[..end]))
    }

    /// A stack exists from its first grant, deployment or service on.
    pub(super) fn is_stack(&self, name: &str) -> bool {
        let mut services = self.tables.find::<Service>(By::NamePrefix(format!("{name}_")));
        skep_records::stored::<StackPolicy>(self.tables, &[name]).is_some()
            || skep_records::list::<Deployment>(self.tables, &[name]).next().is_some()
            || services.any(|service| {
                stack_of(&**service).is_some_and(|stack| stack.eq_ignore_ascii_case(name))
            })
    }
}
