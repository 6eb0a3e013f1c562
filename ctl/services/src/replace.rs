//! `skep secret replace` and `skep config replace`.

use bytes::Bytes;
use skep_ctl_base::{
    errors::Failure,
    input,
    name_arg::NameArg,
    objects::{Selection, Stored},
    resolve::resolve,
    session::Session,
    stored::all_done,
};
use skep_ctl_operations::{
    change::change,
    dry_run::DryRun,
    payloads, plan,
    wait::{Until, WaitOptions},
};
use skep_deployer::{
    names::{OWN_LABELS, STACK_LABEL, with_suffix},
    payload::{Kind, Payload, StoredPayload},
    references::container,
};
use skep_objects::{
    https::{
        htpasswd,
        https_route::{password_secret, set_password_secret},
    },
    service::{cron::is_scheduled, is_job},
};
use skep_proto::{
    skep::SpecChange,
    swarmkit::{Service, ServiceSpec},
};

/// Create the next version with other content, and update the services that use it
///
/// The new one is named NAME-v2, NAME-v3 and so on, and has the same path in the containers. The
/// old one stays, for a rollback. Jobs without a schedule keep it, because an update runs them.
#[derive(Debug, clap::Args)]
pub struct Replace {
    #[command(flatten)]
    wait: WaitOptions,
    #[command(flatten)]
    dry_run: DryRun,
    /// ID or name
    #[arg(add = NameArg::OF_GROUP)]
    name: String,
    /// File with the new content; '-' reads standard input
    #[arg(value_name = "FILE|-")]
    file: String,
}

impl Replace {
    pub(crate) async fn run<S: Stored + Into<StoredPayload>>(
        self,
        mut session: Session,
    ) -> Result<(), Failure> {
        let connection = session.connection.clone();
        let data = Bytes::copy_from_slice(&input::payload(&self.file)?);
        let old: StoredPayload = resolve::<S>(&connection, &self.name).await?.into();
        if old.payload.driver.is_some() {
            let why = "a driver has its value; change it there, and run 'skep service update --force SERVICE'";
            return Err(Failure::Invalid(why.into()));
        }
        if !data.is_empty() && data == old.payload.data {
            return session.output.line("No changes.");
        }

        let services = users(&session, &old).await?;
        if services.iter().flat_map(|service| &service.spec).any(|spec| has_users(spec, &old)) {
            htpasswd::users(&data)
                .map_err(|why| Failure::Invalid(format!("a route uses this secret: {why}")))?;
        }

        let all = payloads::list(&connection, old.payload.kind, Selection::default()).await?;
        let name = next_name(&old.payload.name, all.iter().map(|stored| &*stored.payload.name));
        let mut new = Payload { name, data, ..old.payload.clone() };
        new.labels.retain(|label, _| !label.starts_with(OWN_LABELS));
        if self.dry_run.is_asked() {
            session.output.line(format!("Would create {} {}", S::NOUN, new.name))?;
            return preview(&mut session, &services).await;
        }

        let created = payloads::create(&connection, &new).await;
        let id = created.map_err(Failure::call(format!("create {} {}", S::NOUN, new.name)))?;
        session.output.line(&new.name)?;

        // Point each service to the new object, and only then wait for them.
        let (mut updated, mut failures) = (Vec::new(), Vec::new());
        for service in &services {
            let edit = async |_: &Service, spec: &mut ServiceSpec| {
                redirect(spec, &old, &id, &new.name);
                Ok(())
            };
            match change(&connection, service.name(), edit).await {
                Ok(service) => updated.push(service),
                Err(failure) => failures.push(failure),
            }
        }
        if !failures.is_empty() {
            eprintln!("Warning: some services keep the old {}; repeat the command", S::NOUN);
        }

        let outcomes = self.wait.wait_for_all(&connection, &updated, Until::Stable).await;
        failures.extend(outcomes.into_iter().filter_map(Result::err));
        all_done(failures)
    }
}

/// Prints where the tasks would go. A forced update replaces them in the same way.
async fn preview(session: &mut Session, services: &[Service]) -> Result<(), Failure> {
    for service in services {
        session.output.line(format!("Would update service {}", service.name()))?;
        let mut spec = service.spec.clone().unwrap_or_default();
        let task = spec.task.get_or_insert_default();
        task.force_update = task.force_update.wrapping_add(1);
        plan::show(session, Some(service), &spec, SpecChange::Update).await?;
    }
    Ok(())
}

/// Finds the services to update, and warns of uses that the change does not reach.
async fn users(session: &Session, old: &StoredPayload) -> Result<Vec<Service>, Failure> {
    let services = Service::list(&session.connection, Selection::default()).await;
    let mut services = services.map_err(Failure::call("list services"))?;
    services.retain(|service| redirect(&mut service.spec.clone().unwrap_or_default(), old, "", ""));
    if services.is_empty() {
        let noun = old.payload.kind.noun();
        let why = format!("no service uses this {noun}; name the version in use, or remove it");
        return Err(Failure::Invalid(why));
    }
    if services.iter().any(|service| skep_objects::labels::has(service, STACK_LABEL)) {
        eprintln!(
            "Warning: the next deployment of the stack undoes this, and replaces the tasks again; \
             to avoid that, deploy the stack with the new content instead"
        );
    }
    for job in services.extract_if(.., |service| is_job(service) && !is_scheduled(service)) {
        eprintln!("Warning: job {} keeps the old content", job.name());
    }
    Ok(services)
}

/// Returns whether `stored` is the secret with the users and passwords of the service's route.
fn has_users(spec: &ServiceSpec, stored: &StoredPayload) -> bool {
    stored.payload.kind == Kind::Secret && password_secret(spec) == Some(&stored.payload.name)
}

/// Points the references to one secret or config at another. Returns whether there were any.
fn redirect(spec: &mut ServiceSpec, old: &StoredPayload, new_id: &str, new_name: &str) -> bool {
    let mut is_used = has_users(spec, old);
    if is_used {
        set_password_secret(spec, new_name);
    }
    let Some(container) = spec.task.as_deref_mut().and_then(container) else { return is_used };
    let secrets =
        container.secrets.iter_mut().map(|secret| (&mut secret.secret_id, &mut secret.secret_name));
    let configs =
        container.configs.iter_mut().map(|config| (&mut config.config_id, &mut config.config_name));
    for (id, name) in secrets.chain(configs).filter(|(id, _)| **id == old.id) {
        (*id, *name, is_used) = (new_id.to_owned(), new_name.to_owned(), true);
    }
    is_used
}

fn next_name<'n>(name: &'n str, taken: impl Iterator<Item = &'n str>) -> String {
    let split = |name: &'n str| {
        let parts = name.rsplit_once("-v");
        parts
            .and_then(|(base, number)| Some((base, number.parse::<u32>().ok()?)))
            .unwrap_or((name, 1))
    };
    let (base, _) = split(name);
    let numbers = taken.map(split).filter(|(other, _)| *other == base).map(|(_, number)| number);
    with_suffix(base, &format!("-v{}", u64::from(numbers.max().unwrap_or(1)) + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_name_follows_the_highest_version() {
        let taken = ["db", "db-v3", "my-vault"];
        assert_eq!(
            taken.map(|name| next_name(name, taken.into_iter())),
            ["db-v4", "db-v4", "my-vault-v2"]
        );
    }
}
