//! Makes the writes of deployments, many in a transaction, with the functions of the Control
//! service.

use std::sync::Arc;

use rand::rngs::StdRng;
use skep_access::spec::Checker;
use skep_control::control::{errors::ControlError, network, payload, service, validate, wanted};
use skep_deployer::{
    Author, Write,
    payload::{Kind, Payload, StoredPayload},
};
use skep_objects::service::cron::is_scheduled;
use skep_orchestrator::revisions::{REVISION_BYTES_MAX, with_author};
use skep_proto::{
    ids::Id,
    swarmkit::{Config, Secret, Service, ServiceSpec},
};
use skep_store::{BATCH_CHANGES_MAX, PROPOSAL_BYTES_MAX, StoreError, Tables, Tx};

use crate::Deployer;

/// Room in a transaction for what a write adds to the bytes that it names: IDs, times, ports and an
/// extension.
const OVERHEAD_BYTES: usize = 64 << 10;

/// The changes of one write: a service, a revision that it adds and one that it removes, a canary,
/// and their extensions.
const WRITE_CHANGES_MAX: usize = 8;

/// The identity on whose behalf writes are made. The default is the manager itself.
#[derive(Default)]
pub(crate) struct Writer<'w> {
    pub stack: &'w str,
    pub author: Author,
    /// A condition that is checked again in each transaction.
    pub precondition: Option<Precondition<'w>>,
}

type Precondition<'p> = &'p (dyn Fn(&Tx) -> Result<(), ControlError> + Sync);

/// Stores a valid spec.
type SpecWrite<'s> = &'s dyn Fn(&mut Tx, &ServiceSpec) -> Result<Arc<Service>, ControlError>;

impl Writer<'_> {
    /// Names get their IDs only now, and the policy may have changed since the plan.
    fn write_spec(
        &self,
        tx: &mut Tx,
        seen: Option<&Service>,
        spec: &ServiceSpec,
        write: SpecWrite<'_>,
    ) -> Result<(), ControlError> {
        if self.author.is_restricted {
            Checker::new(tx, self.stack).service(seen.and_then(|seen| seen.spec.as_ref()), spec)?;
        }
        let write = |tx: &mut Tx| write(tx, validate::service_spec(&Some(spec.clone()))?);
        with_author(tx, seen.map_or("", |seen| &seen.id), &self.author.name, write).map(drop)
    }
}

/// A write that was not made. Those before it were, unless the store has refused their transaction.
pub(crate) struct Failed<'w> {
    pub write: &'w Write,
    pub error: ControlError,
}

impl Failed<'_> {
    /// Whether the write was based on a state that has changed since, or the leadership was in
    /// doubt.
    pub fn is_transient(&self) -> bool {
        match &self.error {
            ControlError::Refused(why) => *why != skep_store::Refusal::TooLarge,
            ControlError::Store(error) => matches!(error, StoreError::OutOfSequence { .. }),
            ControlError::Unknown | ControlError::NotFound { .. } => true,
            _ => false,
        }
    }
}

impl Deployer {
    /// Makes the writes in order, until one fails.
    pub(crate) async fn apply<'w>(
        &self,
        mut writes: &'w [Write],
        writer: &Writer<'_>,
    ) -> Result<(), Failed<'w>> {
        let mut rng = self.fork_rng();
        while let Some(first) = writes.first() {
            // An aborted transaction would make the allocator rebuild its cache, so a failure is
            // its result.
            let made = self
                .store
                .update(|tx| Ok::<_, ControlError>(apply_some(tx, writes, writer, &mut rng)))
                .await;
            writes =
                &writes[made.map_err(|error| Failed { write: first, error: error.into() })??..];
        }
        Ok(())
    }
}

/// Makes as many writes as fit into the transaction, and returns their number.
fn apply_some<'w>(
    tx: &mut Tx,
    writes: &'w [Write],
    writer: &Writer<'_>,
    rng: &mut StdRng,
) -> Result<usize, Failed<'w>> {
    for (made, write) in writes.iter().enumerate() {
        if let Some(check) = writer.precondition.filter(|_| made == 0) {
            check(tx).map_err(|error| Failed { write, error })?;
        }
        if made > 0 && !has_room(tx, std::slice::from_ref(write)) {
            return Ok(made);
        }
        apply_one(tx, write, writer, rng).map_err(|error| Failed { write, error })?;
    }
    Ok(writes.len())
}

pub(crate) fn has_room(tx: &Tx, writes: &[Write]) -> bool {
    tx.changes() + writes.len() * WRITE_CHANGES_MAX <= BATCH_CHANGES_MAX
        && tx.bytes() + writes.iter().map(size).sum::<usize>() + OVERHEAD_BYTES
            <= PROPOSAL_BYTES_MAX
}

/// Estimates how many bytes a write adds to a log entry. An entry contains whole objects, including
/// removed ones.
fn size(write: &Write) -> usize {
    use prost::Message as _;
    let of_payload = |payload: &Payload| payload.secret_spec().map_or(0, |spec| spec.encoded_len());
    match write {
        Write::CreateNetwork(spec) => spec.encoded_len(),
        Write::RemoveNetwork(network) => network.encoded_len(),
        Write::CreatePayload(payload) => of_payload(payload),
        Write::Relabel(stored, labels) => {
            of_payload(&stored.payload)
                + labels.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>()
        }
        Write::RemovePayload(stored) => of_payload(&stored.payload),
        Write::CreateService(spec) => 2 * spec.encoded_len(),
        // With the revision that it adds, and the one that it removes.
        Write::UpdateService(service, spec) | Write::RevertService(service, spec) => {
            2 * (service.encoded_len() + spec.encoded_len()) + REVISION_BYTES_MAX
        }
        Write::RemoveService(service) => service.encoded_len(),
        Write::Resource(write) => write.resource().encoded_len(),
        Write::Optional(write) => size(write),
    }
}

pub(crate) fn apply_one(
    tx: &mut Tx,
    write: &Write,
    writer: &Writer<'_>,
    rng: &mut StdRng,
) -> Result<(), ControlError> {
    let mut id = || Id::random(rng).to_string();
    match write {
        Write::CreateNetwork(spec) => {
            let new = network::new(id(), &Some(spec.clone()))?;
            network::fits(tx, &new)?;
            tx.create(new)?;
        }
        Write::RemoveNetwork(old) => network::delete(tx, &old.id, "")?,
        Write::CreatePayload(new) => match new.kind {
            Kind::Secret => {
                tx.create(payload::new::<Secret>(id(), &new.secret_spec())?)?;
            }
            Kind::Config => {
                tx.create(payload::new::<Config>(id(), &new.config_spec())?)?;
            }
        },
        Write::Relabel(StoredPayload { id, version, payload: old, .. }, labels) => {
            let new = Payload { labels: labels.clone(), ..old.clone() };
            match new.kind {
                Kind::Secret => {
                    payload::update_labels::<Secret>(tx, id, *version, &new.secret_spec())?;
                }
                Kind::Config => {
                    payload::update_labels::<Config>(tx, id, *version, &new.config_spec())?;
                }
            }
        }
        Write::RemovePayload(old) => match old.payload.kind {
            Kind::Secret => payload::remove::<Secret>(tx, &old.id)?,
            Kind::Config => payload::remove::<Config>(tx, &old.id)?,
        },
        Write::CreateService(spec) => {
            let id = id();
            writer.write_spec(tx, None, spec, &|tx, spec| service::insert(tx, id.clone(), spec))?
        }
        Write::UpdateService(seen, spec) => {
            writer.write_spec(tx, Some(seen), spec, &|tx, spec| {
                service::replace(tx, unchanged(tx, seen)?, spec)
            })?
        }
        Write::RevertService(seen, spec) => {
            writer.write_spec(tx, Some(seen), spec, &|tx, spec| {
                service::revert(tx, unchanged(tx, seen)?, spec)
            })?
        }
        Write::RemoveService(old) => service::delete(tx, &old.id)?,
        Write::Resource(write) => write.apply(tx)?,
        Write::Optional(write) => {
            if let Err(error) = apply_one(tx, write, writer, rng) {
                tracing::debug!(%error, "a deployment could not {}", write.describe());
            }
        }
    }
    Ok(())
}

/// Returns the current version of a service, to be updated. Control loops change its status all the
/// time, so the update fails as a conflict only if the service has a new spec since `seen`, or is
/// an unscheduled job with a new run.
fn unchanged(tables: &Tables, seen: &Service) -> Result<Service, ControlError> {
    let mut current = Service::clone(wanted(tables, &seen.id)?);
    if current.spec_version != seen.spec_version
        || current.job_status != seen.job_status && !is_scheduled(seen)
    {
        current.meta = seen.meta;
    }
    Ok(current)
}
