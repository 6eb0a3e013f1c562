//! The decisions of this crate on a real store.

mod admission;
mod combinations;
mod missing_paths;
mod questions;
mod records;
mod state;
mod unreadable;
mod waiting;

use skep_proto::{ids::NodeId, swarmkit::*};
use skep_records::RecordError;
use skep_store::{
    Store, Tx,
    solo::{Solo, lead_alone},
};

use self::state::{add, pending_task, service};
use crate::*;

/// The nodes `a`, `b` and `c`, and a pending task of the service `shop_db`. The service `shop_app`
/// is a sticky member of a data group, and mounts the volume `files`.
struct Case {
    store: Store,
    service: Service,
    task: Task,
    _leader: Solo,
}

impl Case {
    /// `traits` describes the service, as in [`service`], and `records` the store, as in [`add`].
    async fn new(traits: &str, records: &str) -> Case {
        let store = Store::system();
        let _leader = lead_alone(&store);
        let db = service("db", traits);
        let spec = db.spec.clone().unwrap();
        let mut task = pending_task(&db);
        let filled = store.update(|tx| {
            for id in ["a", "b", "c"] {
                let description = NodeDescription { hostname: id.into(), ..Default::default() };
                tx.create(Node {
                    id: id.into(),
                    description: Some(description),
                    ..Default::default()
                })?;
            }
            tx.create(db.clone())?;
            tx.create(service("app", "sticky group files"))?;
            records.split_whitespace().try_for_each(|record| add(tx, &spec, &mut task, record))
        });
        filled.await.unwrap();
        Case { store, service: db, task, _leader }
    }

    fn admit(&self, on: &str, seconds: i64) -> Result<Admission, DataWait> {
        admit(&self.store.view(), &self.service, &self.task, node(on), at(seconds))
    }
}

fn node(id: &str) -> NodeId {
    id.parse().unwrap()
}

fn at(seconds: i64) -> skep_proto::prost_types::Timestamp {
    skep_proto::prost_types::Timestamp { seconds, nanos: 0 }
}

fn variant(wait: DataWait) -> String {
    format!("{wait:?}").chars().take_while(char::is_ascii_alphabetic).collect()
}

/// Checks rows of the form `TRAITS | RECORDS | OUTCOME`, or with an argument of the step before the
/// outcome. An outcome that ends with `…` is a prefix.
async fn check(table: &str, step: fn(&mut Tx, &Case, &str) -> String) {
    let mut wrong = Vec::new();
    for row in table.trim().lines() {
        let mut cells: Vec<_> = row.split('|').map(str::trim).collect();
        let expected = cells.pop().unwrap();
        let case = Case::new(cells[0], cells[1]).await;
        let argument = cells.get(2).copied().unwrap_or_default();
        let found = case.store.update(|tx| Ok::<_, RecordError>(step(tx, &case, argument)));
        let found = found.await.unwrap();
        if !expected.strip_suffix('…').map_or(found == expected, |start| found.starts_with(start))
        {
            wrong.push(format!("{row}, but found: {found}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
