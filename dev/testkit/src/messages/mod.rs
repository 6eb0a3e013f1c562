//! Messages that are generated from their descriptors, for tests of conversions.

pub mod filled;
pub mod random;

use std::collections::BTreeSet;

use prost::Message;

/// Decodes a generated message.
pub fn read<M: Message + Default>(bytes: &[u8]) -> M {
    M::decode(bytes).unwrap()
}

/// Returns the differences that no exception allows, and the exceptions that match no difference.
pub fn unexplained(found: &BTreeSet<String>, exceptions: &[(&str, &str)]) -> Vec<String> {
    let allows = |part: &str, path: &str| format!("{path}.").contains(&format!("{part}."));
    let unknown =
        found.iter().filter(|path| !exceptions.iter().any(|(part, _)| allows(part, path)));
    let unused = exceptions.iter().filter(|(part, _)| !found.iter().any(|path| allows(part, path)));
    unknown.cloned().chain(unused.map(|(part, _)| format!("{part}: no such difference"))).collect()
}
