//! Overlay traffic that crosses the Internet without encryption.

use skep_diagnosis::{Finding, Id, Risk, finding::shortened, title};
use skep_objects::{encryption, names};

use super::Facts;

/// Reports the plain networks of a swarm in which an engine has a public address, and a peer.
pub fn plain_traffic(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let public = names::hostnames(encryption::public_engines(tables));
    if public.is_empty()
        || encryption::setting(tables) == Some(false)
        || encryption::engines(tables).nth(1).is_none()
    {
        return Vec::new();
    }
    let plain = encryption::plain_networks(tables);
    if plain.is_empty() {
        return Vec::new();
    }

    let what = format!(
        "overlay traffic uses the public address of {}, and these networks are not encrypted: {}",
        shortened(&public),
        shortened(&plain)
    );
    let steps = "Follow 'Encrypt the networks of a swarm' in docs/guides/networks.md.";
    let opt_out = "If the path between the machines is private, run 'skep swarm update \
                   --encrypt-networks=false'.";
    let finding =
        Finding::problem(Id::PlainTraffic, title!("overlay traffic is not encrypted"), what);
    vec![finding.advice(Risk::StopsTasks, steps).advice(Risk::None, opt_out)]
}
