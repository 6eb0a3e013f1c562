//! The allow-list for the specs that users other than administrators write into a stack.
//!
//! The whole spec is checked, not its changes: a new command in a container that has a bind mount
//! is root too. `fields.txt` says of each field whether a rule reads it, and a test fails for a
//! field that it lacks. `labels.txt` does the same for the labels that Skep interprets.

mod container;
mod host_names;
mod image;
#[cfg(test)]
mod label_tests;
mod labels;
mod mounts;
mod names;
mod networks;
mod proxy;
mod resources;
#[cfg(test)]
mod route_tests;
mod stack_volumes;
mod task;
#[cfg(test)]
mod tests;

use std::cell::RefCell;

use skep_objects::{labels::STACK, node::plugins, quote::bare};
use skep_proto::{
    role_constraint::as_written,
    skep::ProjectRecord,
    swarmkit::{Annotations, Driver, NetworkSpec, Secret, Service, ServiceSpec},
};
use skep_records::ReadError;
use skep_store::{Kind, Object, Tables};

use crate::{
    Refusal, name_conflicts,
    policy::{ANY_NAME, Exception, Feature, Policy},
    refusal::shell_word,
    scope::{name_of, stack_in, stack_of},
};

pub(crate) use self::{
    image::{login, repository},
    names::stack_of_volume,
    resources::replicas,
};

/// Why a spec is refused, whatever the exceptions of its stack.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Forbidden(String);

/// The result of a rule. Missing exceptions are collected instead, so that one refusal names all.
type Checked = Result<(), Forbidden>;

/// Something in a spec that needs an exception which the stack lacks.
struct Missing {
    /// `None` once it is among the reasons of the refusal.
    why: Option<String>,
    exception: Exception,
}

/// The most exceptions that a refusal names.
const MISSING_MAX: usize = 32;
/// The most reasons that it spells out.
const REASONS_MAX: usize = 8;

/// Checks specs for one stack.
pub struct Checker<'c> {
    tables: &'c Tables,
    stack: &'c str,
    policy: Policy,
    /// A policy can also set limits, so every spec is refused if it cannot be read.
    policy_error: Option<ReadError>,
    shows_names: bool,
    missing: RefCell<Vec<Missing>>,
}

impl<'c> Checker<'c> {
    pub fn new(tables: &'c Tables, stack: &'c str) -> Checker<'c> {
        let policy = Policy::of(tables, stack);
        Checker {
            tables,
            stack,
            policy_error: policy.as_ref().err().cloned(),
            policy: policy.unwrap_or_default(),
            shows_names: false,
            missing: RefCell::default(),
        }
    }

    /// Lets refusals name the objects outside of the stack, for a reader who has written these
    /// names or may see them.
    #[must_use]
    pub fn with_names(self) -> Checker<'c> {
        Checker { shows_names: true, ..self }
    }

    /// Checks the spec of a service that is new, or has the spec `old`. It refers to other objects
    /// by their IDs.
    pub fn service(&self, old: Option<&ServiceSpec>, spec: &ServiceSpec) -> Result<(), Refusal> {
        self.services([(old, spec)])
    }

    /// Checks the specs of several services, each paired with its old spec.
    pub fn services<'s>(
        &self,
        specs: impl IntoIterator<Item = (Option<&'s ServiceSpec>, &'s ServiceSpec)>,
    ) -> Result<(), Refusal> {
        self.deployment([], specs)
    }

    /// Checks new networks together with services, so that one refusal names all that they lack.
    pub fn deployment<'s>(
        &self,
        networks: impl IntoIterator<Item = &'s NetworkSpec>,
        specs: impl IntoIterator<Item = (Option<&'s ServiceSpec>, &'s ServiceSpec)>,
    ) -> Result<(), Refusal> {
        let mut reasons = Vec::new();
        for spec in networks {
            let forbidden = self.network_fields(spec).err();
            reasons.extend(self.reasons(Kind::Network, spec.annotations.as_ref(), forbidden));
        }
        let mut changed = Vec::new();
        for (old, spec) in specs {
            // The rules must see the host names that the leader carries over.
            let mut spec = spec.clone();
            if let Some(old) = old {
                skep_objects::task::host_names::keep_label(old, &mut spec);
            }

            let forbidden = self.service_fields(old, &spec);
            reasons.extend(self.reasons(Kind::Service, spec.annotations.as_ref(), forbidden));
            changed.extend((old != Some(&spec)).then_some(spec));
        }
        // A spec that is refused may be of another stack.
        if reasons.is_empty() {
            reasons = name_conflicts::described(self.tables, &Vec::from_iter(&changed));
            let exception = Exception::Feature(Feature::Aliases);
            let missing = (!reasons.is_empty()).then_some(Missing { why: None, exception });
            self.missing.borrow_mut().extend(missing);
        }
        self.refuse(reasons)
    }

    /// Checks the services that the stack has now.
    pub fn stored_services(&self) -> Result<(), Refusal> {
        let own = self
            .tables
            .all::<Service>()
            .filter(|service| stack_of(&***service) == Some(self.stack));
        let written: Vec<Service> =
            own.map(|service| as_written(Service::clone(service))).collect();
        self.services(
            written
                .iter()
                .filter_map(|service| service.spec.as_ref())
                .map(|spec| (Some(spec), spec)),
        )
    }

    /// Checks only the number of tasks.
    pub(crate) fn scale(&self, old: &ServiceSpec, spec: &ServiceSpec) -> Result<(), Refusal> {
        let grows = resources::replicas(spec) > resources::replicas(old);
        self.verdict(
            Kind::Service,
            spec.annotations.as_ref(),
            if grows { self.replicas(spec) } else { Ok(()) },
        )
    }

    pub(crate) fn network(&self, spec: &NetworkSpec) -> Result<(), Refusal> {
        let annotations = spec.annotations.as_ref();
        self.verdict(
            Kind::Network,
            annotations,
            self.annotations(None, annotations).and_then(|()| self.network_fields(spec)),
        )
    }

    /// Checks the name and the labels of a new network.
    pub(crate) fn network_owner(&self, spec: &NetworkSpec) -> Result<(), Refusal> {
        let annotations = spec.annotations.as_ref();
        self.verdict(Kind::Network, annotations, self.annotations(None, annotations))
    }

    /// Checks the subnets in a project's record.
    pub(crate) fn project(&self, record: &ProjectRecord) -> Result<(), Refusal> {
        record.adoption.iter().flat_map(|adoption| &adoption.subnets).try_for_each(|kept| {
            let named = Annotations { name: kept.network.clone(), ..Default::default() };
            self.verdict(Kind::Network, Some(&named), self.subnets([&*kept.subnet].into_iter()))
        })
    }

    /// Checks a secret or config that is new, or has the annotations `old`.
    pub(crate) fn payload(
        &self,
        kind: Kind,
        old: Option<&Annotations>,
        new: Option<&Annotations>,
        driver: Option<&Driver>,
    ) -> Result<(), Refusal> {
        self.verdict(
            kind,
            new,
            self.annotations(old, new)
                .and_then(|()| self.secret_driver(driver.map(|driver| &*driver.name))),
        )
    }

    /// Names and labels choose what a driver returns, so a stack needs an exception for it.
    fn secret_driver(&self, driver: Option<&str>) -> Checked {
        let Some(driver) = driver else { return Ok(()) };
        self.needs(Exception::SecretDriver(plugins::short(driver).to_owned()), "a secret driver")
    }

    /// Checks that the stack may use a secret and its driver. The driver also reads the name and
    /// the labels of the service.
    fn secret(&self, id: &str) -> Checked {
        self.reference::<Secret>(id)?;
        let is_usable = |secret: &Secret| {
            stack_of(secret) == Some(self.stack)
                || self.policy.shares(Kind::Secret, name_of(secret))
        };
        let secret = self.tables.get_text::<Secret>(id).filter(|secret| is_usable(secret));
        self.secret_driver(secret.and_then(|secret| plugins::secret_driver(secret)))
    }

    pub(crate) fn choice_of_node(&self, service: &str) -> Result<(), Refusal> {
        let checked = self.needs_feature(true, Feature::Placement, "choosing a node");
        let named = Annotations { name: service.to_owned(), ..Default::default() };
        self.verdict(Kind::Service, Some(&named), checked)
    }

    fn has(&self, feature: Feature) -> bool {
        self.policy.allows(&Exception::Feature(feature))
    }

    /// Returns what no exception allows.
    fn service_fields(&self, old: Option<&ServiceSpec>, spec: &ServiceSpec) -> Vec<Forbidden> {
        let mut results = vec![
            self.ownership(old.and_then(|old| old.annotations.as_ref()), spec.annotations.as_ref()),
            self.service_labels(spec),
            self.replicas(spec),
            self.ports(spec),
            self.attachments(old, spec),
        ];
        match (spec.task.as_deref(), spec.container()) {
            (None, _) => {}
            (Some(_), None) => results.push(never(true, "a runtime other than a container")),
            (Some(task), Some(container)) => results.extend([
                never(!task.resource_references.is_empty(), "a resource reference"),
                self.placement(spec, task),
                self.resources(task),
                self.log_driver(task.log_driver.as_ref()),
                self.container(container),
                self.mounts(spec, container),
                self.image(old.and_then(ServiceSpec::container), container),
            ]),
        }
        results.into_iter().filter_map(Result::err).collect()
    }

    /// Checks that the object stays in the stack, and that a new one has a name of the stack.
    fn ownership(&self, old: Option<&Annotations>, new: Option<&Annotations>) -> Checked {
        if stack_in(new) != Some(self.stack) {
            return Err(Forbidden(format!("it must have the label {STACK}={}", bare(self.stack))));
        }
        never(new.is_some_and(|new| !new.indices.is_empty()), "a custom index")?;
        let name = new.map_or("", |new| &new.name);
        if old.is_some_and(|old| old.name == name) || self.owns_name(name) {
            return Ok(());
        }
        Err(Forbidden(self.foreign_name("its name")))
    }

    /// Checks the annotations of a network, secret or config.
    fn annotations(&self, old: Option<&Annotations>, new: Option<&Annotations>) -> Checked {
        self.ownership(old, new)?;
        labels::no_new_reserved(old, new)
    }

    /// An object that a spec refers to is of the stack, or shared with it. Whether it exists is
    /// checked elsewhere.
    fn reference<T: Object>(&self, id: &str) -> Checked {
        let Some(object) = self.tables.get_text::<T>(id) else { return Ok(()) };
        if stack_of(&**object) == Some(self.stack)
            || self.policy.shares(T::KIND, name_of(&**object))
        {
            return Ok(());
        }
        let (kind, stack) = (T::KIND, bare(self.stack));
        let why = format!("a {kind} outside of stack {stack} is not allowed");
        if self.shows_names {
            self.lacks(why, Exception::Shared(kind, name_of(&**object).to_owned()))
        } else {
            self.lacks(
                format!("{why} without the exception {kind}={ANY_NAME}"),
                Exception::Shared(kind, ANY_NAME.to_owned()),
            )
        }
    }

    /// Refuses `what` unless the policy has the exception.
    fn needs(&self, exception: Exception, what: &str) -> Checked {
        if self.policy.allows(&exception) {
            return Ok(());
        }
        self.lacks(format!("{what} is not allowed"), exception)
    }

    fn needs_feature(&self, is_used: bool, feature: Feature, what: &str) -> Checked {
        if is_used { self.needs(Exception::Feature(feature), what) } else { Ok(()) }
    }

    /// Notes a missing exception, and lets the check continue.
    fn lacks(&self, why: String, exception: Exception) -> Checked {
        let mut missing = self.missing.borrow_mut();
        if let Some(known) = missing.iter_mut().find(|known| exception.replaces(&known.exception)) {
            if exception.exceeds(&known.exception) {
                known.exception = exception;
            }
        } else if missing.len() < MISSING_MAX {
            missing.push(Missing { why: Some(why), exception });
        }
        Ok(())
    }

    /// Turns the result of a check and the missing exceptions into a refusal.
    fn verdict(
        &self,
        kind: Kind,
        annotations: Option<&Annotations>,
        checked: Checked,
    ) -> Result<(), Refusal> {
        self.refuse(self.reasons(kind, annotations, checked.err()))
    }

    /// Collects the reasons for refusing the object that was checked last.
    fn reasons(
        &self,
        kind: Kind,
        annotations: Option<&Annotations>,
        forbidden: impl IntoIterator<Item = Forbidden>,
    ) -> Vec<String> {
        let mut reasons: Vec<String> = forbidden.into_iter().map(|Forbidden(why)| why).collect();
        reasons
            .extend(self.missing.borrow_mut().iter_mut().filter_map(|missing| missing.why.take()));
        if let Some(first) = reasons.first_mut() {
            let name = annotations.map_or("", |annotations| &annotations.name);
            *first = format!("{kind} {}: {first}", bare(name));
        }
        reasons
    }

    /// Ends a check. It has passed if there are no reasons.
    fn refuse(&self, mut reasons: Vec<String>) -> Result<(), Refusal> {
        let missing = self.missing.take();
        if let Some(error) = &self.policy_error {
            return Err(Refusal::Denied(format!("cannot read the stack's policy: {error}")));
        }
        if reasons.is_empty() {
            return Ok(());
        }
        if reasons.len() > REASONS_MAX {
            let more = reasons.drain(REASONS_MAX..).count();
            reasons.push(format!("and {more} more"));
        }
        reasons.extend(self.advice(&missing));
        let warnings = missing.iter().filter_map(|missing| missing.exception.warning());
        reasons.extend(warnings.take(REASONS_MAX).map(|text| format!("warning: {text}")));
        Err(Refusal::Denied(reasons.join("; ")))
    }

    /// Suggests the command that adds the missing exceptions. Those that cannot be pasted into a
    /// shell are left out.
    fn advice(&self, missing: &[Missing]) -> Option<String> {
        let words = missing.iter().map(|missing| missing.exception.to_string());
        let valid = words.filter(|word| word.parse::<Exception>().is_ok());
        let words: Vec<String> = valid.filter_map(|word| shell_word(&word)).collect();
        let stack = shell_word(self.stack).filter(|_| !words.is_empty())?;
        Some(format!("an administrator can run 'skep stack allow {stack} {}'", words.join(" ")))
    }
}

/// Refuses what no exception allows.
fn never(is_used: bool, what: &str) -> Checked {
    if is_used {
        Err(Forbidden(format!("{what} is allowed only to administrators")))
    } else {
        Ok(())
    }
}
