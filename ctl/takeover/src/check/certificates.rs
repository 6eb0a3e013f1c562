//! Certificates: the root's, whose private key the new managers need, and the nodes'.

use std::time::SystemTime;

use skep_ca::certificate::Certificate;
use skep_ctl_base::objects::Stored as _;
use skep_diagnosis::{
    Action, Finding, Id, Risk, Severity,
    certificates::{is_overdue, of_node, root_end, root_rotates, root_severity},
    finding::{counted, shortened},
    title,
};
use skep_docker_json::time::timestamp;
use skep_objects::time::unix_seconds;

use super::objects;
use crate::inventory::Inventory;

/// During a rotation every node changes its certificate, and a manager that joins or leaves holds
/// that up.
pub fn root_rotation(inventory: &Inventory) -> Vec<Finding> {
    if !root_rotates(&inventory.cluster) {
        return Vec::new();
    }
    let what = "the swarm's root certificate is being rotated";
    let advice = "Wait until the TLS status of all nodes is Ready. Remove nodes that are down, because the rotation waits for them.";
    let show = Action::run(
        Risk::None,
        [inventory.program, "node", "ls", "--format", "{{.Hostname}} {{.Status}} {{.TLSStatus}}"],
    );
    vec![
        Finding::problem(Id::RootRotation, title!("the root certificate is being rotated"), what)
            .advice(Risk::StopsTasks, advice)
            .actions([show]),
    ]
}

/// Reports a root certificate that has expired, expires soon or cannot be read. No certificate is
/// valid for longer than the root that signs it.
pub fn root(inventory: &Inventory) -> Vec<Finding> {
    const ID: Id = Id::RootCertificate;
    let ends = match root_end(&inventory.cluster) {
        Ok(ends) => ends,
        Err(error) => {
            let what = format!("cannot read the expiry of the root certificate: {error}");
            let advice = "Check it with openssl.";
            let show = Action::shell(
                Risk::None,
                format!("{} swarm ca | openssl x509 -noout -dates", inventory.program),
            );
            let title = title!("the root certificate is unreadable");
            return vec![
                Finding::new(ID, Severity::Unchecked, title, what)
                    .advice(Risk::None, advice)
                    .actions([show]),
            ];
        }
    };
    let Some(severity) = root_severity(&inventory.cluster, ends, inventory.now) else {
        return Vec::new();
    };
    let what = format!("the root certificate expires at {}", shown(ends));
    let advice = "Rotate it before the takeover.";
    let rotate = Action::run(Risk::None, [inventory.program, "swarm", "ca", "--rotate"]);
    let title = title!("the root certificate expires soon or has expired");
    vec![Finding::new(ID, severity, title, what).advice(Risk::None, advice).actions([rotate])]
}

/// Reports node certificates that are overdue for renewal, or unknown. Every manager refuses a node
/// whose certificate has expired.
pub fn nodes(inventory: &Inventory) -> Vec<Finding> {
    const ID: Id = Id::NodeCertificate;
    let (mut overdue, mut unknown) = (Vec::new(), Vec::new());
    for node in &inventory.nodes {
        match of_node(node) {
            Some(Certificate { not_before, not_after, .. })
                if is_overdue(not_before, not_after, inventory.now) =>
            {
                overdue.push((node, not_after));
            }
            Some(_) => {}
            None => unknown.push(node),
        }
    }

    let mut found = Vec::new();
    if !overdue.is_empty() {
        let ends: Vec<String> = overdue
            .iter()
            .map(|(node, ends)| format!("{} ({})", node.name(), shown(*ends)))
            .collect();
        let what = format!(
            "{} with a certificate that is overdue for renewal: {}",
            counted(overdue.len(), "node"),
            shortened(&ends)
        );
        let advice = "Check the log of these engines. A node whose certificate has expired has to leave and join again.";
        found.push(
            Finding::warning(ID, title!("a node certificate was not renewed in time"), what)
                .advice(Risk::StopsTasks, advice)
                .objects(overdue.iter().map(|(node, _)| objects::node(node))),
        );
    }

    if !unknown.is_empty() {
        let names: Vec<&str> = unknown.iter().map(|node| node.name()).collect();
        let what = format!(
            "the certificates of {} are unknown: {}",
            counted(unknown.len(), "node"),
            shortened(&names)
        );
        let advice = "Check them on these nodes.";
        let show =
            "openssl x509 -noout -dates -in /var/lib/docker/swarm/certificates/swarm-node.crt";
        found.push(
            Finding::new(ID, Severity::Unchecked, title!("a node certificate is unknown"), what)
                .advice(Risk::None, advice)
                .actions([Action::shell(Risk::None, show)])
                .objects(objects::nodes(&unknown)),
        );
    }
    found
}

fn shown(time: SystemTime) -> String {
    timestamp(unix_seconds(time))
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};
    use skep_proto::swarmkit::{Certificate as Issued, RootCa, RootRotation};

    use super::*;
    use crate::check::samples::{Sample, brief};

    /// Valid for the ten years from 2020 to 2030 unless said otherwise; the samples' time is in
    /// January 2027.
    fn pem(until: i32) -> Vec<u8> {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        (params.not_before, params.not_after) =
            (date_time_ymd(2020, 1, 1), date_time_ymd(until, 3, 1));
        params.self_signed(&KeyPair::generate().unwrap()).unwrap().pem().into_bytes()
    }

    fn with_root(ca_cert: Vec<u8>, root_rotation: Option<RootRotation>) -> Inventory {
        let mut inventory = Sample::default().inventory();
        let ca_cert = ca_cert.into();
        inventory.cluster.root_ca = Some(RootCa { ca_cert, root_rotation, ..Default::default() });
        inventory
    }

    #[test]
    fn a_root_that_ends_soon_is_found() {
        let table = [
            (pem(2030), None),
            (pem(2027), Some("root-certificate Warning: ")),
            (pem(2026), Some("root-certificate Problem: ")),
            (b"rot".to_vec(), Some("root-certificate Unchecked: ")),
        ];
        for (root_pem, expected) in table {
            let found = brief(&root(&with_root(root_pem, None)));
            assert_eq!(found.first().map(String::as_str), expected);
        }
        assert!(root_rotation(&with_root(pem(2030), None)).is_empty());
        assert!(
            root_rotation(&with_root(pem(2030), Some(RootRotation::default())))[0].is_problem()
        );
    }

    #[test]
    fn nodes_that_do_not_renew_are_found() {
        let with_node = |sample: Sample, name: &str, pem: Vec<u8>| {
            let certificate = Some(Issued { certificate: pem.into(), ..Default::default() });
            sample.worker(name).last_node(|node| node.certificate = certificate)
        };
        let sample = with_node(Sample::default(), "fresh", pem(2030));
        let sample = with_node(sample, "overdue", pem(2027));
        let inventory = with_node(sample, "silent", Vec::new()).inventory();
        let expected =
            ["node-certificate Warning: id-overdue", "node-certificate Unchecked: id-silent"];
        assert_eq!(brief(&nodes(&inventory)), expected);
    }
}
