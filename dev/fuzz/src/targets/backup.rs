//! A backup file. Encryption protects its content from mutations, so an input that is no backup
//! counts as the content.

use std::io::Write as _;

use prost::Message as _;
use skep_backup_file::{BackupError, Reader, Writer, decode, objects_by_kind};
use skep_proto::{skep::BackupFacts, swarmkit::Snapshot};
use skep_store::Store;

use crate::objects;

pub fn run(input: &[u8]) -> bool {
    match Reader::open(input, None).and_then(Reader::into_content) {
        Ok((facts, content)) => restore(&facts, &content),
        Err(BackupError::NotABackup) => restore(&facts_of(input), input),
        Err(_) => false,
    }
}

/// Checks that a backup that can be restored can also be backed up and restored again.
fn restore(facts: &BackupFacts, content: &[u8]) -> bool {
    let store = Store::system();
    let Some(members) = decode(facts, content).ok().and_then(|_| store.restore(1, content).ok())
    else {
        return false;
    };
    let again = store.snapshot().encode(&members);
    assert_eq!(facts_of(&again).objects, facts.objects);
    store.restore(2, &again).expect("a snapshot of a store can be restored");
    true
}

fn facts_of(content: &[u8]) -> BackupFacts {
    let objects = Snapshot::decode(content).ok().and_then(|snapshot| snapshot.store);
    BackupFacts {
        objects: objects_by_kind(&objects.unwrap_or_default()),
        content_bytes: content.len() as u64,
        ..Default::default()
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let content =
        |seed| Snapshot { store: Some(objects::swarm(seed)), ..Default::default() }.encode_to_vec();
    let mut seeds: Vec<_> = (0..8).map(content).collect();
    let mut writer = Writer::new(Vec::new(), &facts_of(&seeds[0]), None).unwrap();
    writer.write_all(&seeds[0]).unwrap();
    seeds.push(writer.finish().unwrap());
    seeds
}
