//! The names and paths of `skep.https`. A longer path or a Traefik router takes requests from such
//! a route, so two stacks share a name only if an administrator has allowed exactly that name.

use std::collections::BTreeSet;

use skep_objects::https::{
    https_route::{Claim, claims},
    router_names,
};
use skep_proto::swarmkit::{Service, ServiceSpec};
use skep_records::https::is_of_dashboard;

use super::{Checked, Checker, Forbidden};
use crate::{policy::Exception, scope::stack_in};

#[derive(Default)]
struct Names {
    claims: BTreeSet<Claim>,
    of_routers: BTreeSet<String>,
}

impl Names {
    fn add(&mut self, spec: &ServiceSpec) {
        self.claims.extend(claims(spec));
        self.of_routers.extend(router_names(spec));
    }

    fn has_claim_on(&self, name: &str) -> bool {
        self.claims.iter().any(|claim| claim.name == name)
    }

    /// Returns the length of the longest claimed path that so far gets the requests of the `new`
    /// claim.
    fn longest_above(&self, new: &Claim) -> Option<usize> {
        let above = self.claims.iter().filter(|claim| claim.covers(&new.name, &new.path));
        above.map(|claim| claim.path.len()).max()
    }
}

impl Checker<'_> {
    pub(super) fn host_names(&self, spec: &ServiceSpec) -> Checked {
        let [mut new, mut ours, mut others]: [Names; 3] = Default::default();
        new.add(spec);
        if new.claims.is_empty() && new.of_routers.is_empty() {
            return Ok(());
        }

        let mut names = new.claims.iter().map(|claim| &claim.name).chain(&new.of_routers);
        if let Some(name) = names.find(|name| is_of_dashboard(self.tables, name)) {
            return Err(Forbidden(format!("the host name {name} belongs to the dashboard")));
        }
        new.claims.iter().try_for_each(|claim| self.host(&claim.name))?;

        for stored in self.tables.all::<Service>().filter_map(|service| service.spec.as_ref()) {
            if stack_in(stored.annotations.as_ref()) == Some(self.stack) {
                ours.add(stored);
            } else {
                others.add(stored);
            }
        }

        let by_label = new.claims.iter().filter(|claim| intrudes(claim, &ours, &others));
        let by_router = new
            .of_routers
            .iter()
            .filter(|name| others.has_claim_on(name) && !ours.of_routers.contains(*name));
        for name in by_label.map(|claim| &claim.name).chain(by_router) {
            let exception = Exception::Host(name.clone());
            if !self.policy.has_exactly(&exception) {
                self.lacks(format!("another stack has the host name {name}"), exception)?;
            }
        }
        Ok(())
    }
}

/// Whether a claim takes requests for a name that another stack has, which do not go to ours yet.
fn intrudes(new: &Claim, ours: &Names, others: &Names) -> bool {
    // No exception gives a stack the very claim of another; the Control service refuses that.
    if ours.claims.contains(new) || others.claims.contains(new) {
        return false;
    }
    if ours.longest_above(new) > others.longest_above(new) {
        return false;
    }
    others.has_claim_on(&new.name)
        || others.of_routers.contains(&new.name) && !ours.of_routers.contains(&new.name)
}
