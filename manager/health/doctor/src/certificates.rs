//! Certificates that expire, roots that differ, and keys on disk.

use std::{
    collections::BTreeSet,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use humantime::format_rfc3339_seconds;
use skep_ca::rotation::ExpectedTls;
use skep_diagnosis::{
    Action, ActionKind, Finding, Id, Object, ObjectKind, Risk, Severity,
    certificates::{is_overdue, of_node, root_end, root_rotates, root_severity},
    finding::{counted, shortened},
    title,
};
use skep_objects::names;
use skep_proto::swarmkit::{Cluster, Node};

use super::{Facts, name, objects};

struct Validity<'a> {
    node_id: &'a String,
    name: &'a str,
    not_before: SystemTime,
    not_after: SystemTime,
}

/// Nodes that do not renew their certificates. Managers say themselves which one they use.
pub fn nodes(facts: &Facts<'_>) -> Vec<Finding> {
    const ID: Id = Id::NodeCertificate;
    let time = |seconds: i64| UNIX_EPOCH + Duration::from_secs(seconds.try_into().unwrap_or(0));

    // Managers report their own certificates. The other nodes' certificates come from the store.
    let mut all: Vec<Validity<'_>> = facts
        .reports()
        .filter(|(_, report)| report.certificate_not_after != 0)
        .map(|(manager, report)| Validity {
            node_id: &manager.node_id,
            name: name(manager),
            not_before: time(report.certificate_not_before),
            not_after: time(report.certificate_not_after),
        })
        .collect();
    let reported: BTreeSet<&String> = all.iter().map(|known| known.node_id).collect();
    let others = facts.tables.iter().flat_map(|tables| tables.all::<Node>());
    let others = others.filter(|node| !reported.contains(&node.id));
    all.extend(others.filter_map(|node| {
        let certificate = of_node(node)?;
        let (not_before, not_after) = (certificate.not_before, certificate.not_after);
        Some(Validity { node_id: &node.id, name: names::hostname(node), not_before, not_after })
    }));

    let early: Vec<&Validity<'_>> = all.iter().filter(|node| node.not_before > facts.now).collect();
    if !early.is_empty() {
        return vec![not_valid_yet(&early, facts.now)];
    }

    let is_late = |node: &&Validity<'_>| is_overdue(node.not_before, node.not_after, facts.now);
    let late: Vec<&Validity<'_>> = all.iter().filter(is_late).collect();
    if late.is_empty() {
        let what = "all nodes renew their certificates in time";
        return (!all.is_empty()).then(|| Finding::fine(ID, what)).into_iter().collect();
    }

    let has_expired = late.iter().any(|node| node.not_after <= facts.now);
    let ends: Vec<String> = late
        .iter()
        .map(|node| format!("{} ({})", node.name, format_rfc3339_seconds(node.not_after)))
        .collect();
    let what = format!(
        "{} with a certificate that has expired or should have been renewed: {}",
        counted(late.len(), "node"),
        shortened(&ends)
    );
    let advice = "Check the date and the log of these nodes.";
    let last_resort = "A worker whose certificate has expired has to leave and join again.";
    let severity = if has_expired { Severity::Problem } else { Severity::Warning };
    vec![
        Finding::new(ID, severity, title!("a node certificate was not renewed in time"), what)
            .advice(Risk::None, advice)
            .advice(Risk::StopsTasks, last_resort)
            .objects(
                late.iter().map(|node| Object::new(ObjectKind::Node, node.node_id, node.name)),
            ),
    ]
}

fn not_valid_yet(nodes: &[&Validity<'_>], now: SystemTime) -> Finding {
    let starts: Vec<String> = nodes
        .iter()
        .map(|node| format!("{} ({})", node.name, format_rfc3339_seconds(node.not_before)))
        .collect();
    let what = format!(
        "{} with a certificate that is not valid yet at {}: {}",
        counted(nodes.len(), "node"),
        format_rfc3339_seconds(now),
        shortened(&starts)
    );
    let advice = "The date is wrong, or was when they were issued. Correct it.";
    let last_resort =
        "A manager's machine then replaces its certificates; a worker has to leave and join again.";
    let title = title!("a node certificate is not valid yet");
    Finding::problem(Id::NodeCertificate, title, what)
        .advice(Risk::None, advice)
        .advice(Risk::StopsTasks, last_resort)
        .objects(nodes.iter().map(|node| Object::new(ObjectKind::Node, node.node_id, node.name)))
}

/// Checks the root certificate. No other certificate can outlive it, and all managers must have the
/// same.
pub fn root(facts: &Facts<'_>) -> Vec<Finding> {
    const ID: Id = Id::RootCertificate;
    let Some(cluster) = facts.cluster() else { return Vec::new() };
    if let Some(finding) = rotation(facts, cluster) {
        return vec![finding];
    }

    let digests: BTreeSet<&String> =
        facts.reports().map(|(_, report)| &report.root_digest).collect();
    if digests.len() > 1 {
        let each: Vec<String> = facts
            .reports()
            .map(|(manager, report)| format!("{} has {}", name(manager), report.root_digest))
            .collect();
        let what = format!("the managers trust different root certificates: {}", shortened(&each));
        let advice = "Wait a minute, as after a rotation.";
        let last_resort = "If it stays so, let the manager that differs join again.";
        return vec![
            Finding::problem(ID, title!("the managers trust different root certificates"), what)
                .advice(Risk::None, advice)
                .advice(Risk::StopsTasks, last_resort),
        ];
    }

    let ends = match root_end(cluster) {
        Ok(ends) => ends,
        Err(error) => {
            let what = format!("cannot read the root certificate: {error}");
            let title = title!("the root certificate is unreadable");
            return vec![Finding::new(ID, Severity::Unchecked, title, what)];
        }
    };
    let what = format!("the root certificate expires at {}", format_rfc3339_seconds(ends));
    vec![match root_severity(cluster, ends, facts.now) {
        None => Finding::fine(ID, what),
        Some(severity) => Finding::new(
            ID,
            severity,
            title!("the root certificate expires soon or has expired"),
            what,
        )
        .advice(Risk::None, "Rotate it.")
        .actions([Action::run(Risk::None, ["skep", "swarm", "ca", "--rotate"])]),
    }]
}

/// Reports a root rotation that is in progress, or whose end a node has missed.
fn rotation(facts: &Facts<'_>, cluster: &Cluster) -> Option<Finding> {
    let expected = ExpectedTls::of(cluster.root_ca.as_ref()?);
    let nodes = facts.tables?.all::<Node>().map(|node| &**node);
    let late: Vec<&Node> = nodes.filter(|node| expected.is_late(node)).collect();
    let names = shortened(&names::hostnames(late.iter().copied()));
    let what = match (root_rotates(cluster), late.is_empty()) {
        (false, true) => return None,
        (true, true) => {
            return Some(Finding::fine(Id::RootRotation, "the root rotation is about to end"));
        }
        (true, false) => format!(
            "the root rotation waits for nodes that are down or have not renewed their certificates: {names}"
        ),
        (false, false) => format!(
            "the root cannot be rotated again until these nodes trust the current one: {names}"
        ),
    };
    let advice = "Start these nodes, with both skepd and Docker if they have them.";
    let last_resort = "If one is gone for good, remove it, after demoting it if it is a manager.";
    let show = ["node", "ls", "--format", "{{.Hostname}} {{.TLSStatus}}"];
    Some(
        Finding::warning(Id::RootRotation, title!("the root rotation waits for nodes"), what)
            .advice(Risk::None, advice)
            .advice(Risk::StopsTasks, last_resort)
            .actions([Action::skep(Risk::None, ActionKind::ListNodes, show)])
            .objects(objects::nodes(&late)),
    )
}

/// Checks that the managers' keys on disk are encrypted if autolock is on, and only then.
pub fn keys(facts: &Facts<'_>) -> Vec<Finding> {
    const ID: Id = Id::Autolock;
    let Some(cluster) = facts.cluster() else { return Vec::new() };
    let spec = cluster.spec.as_ref().and_then(|spec| spec.encryption_config.as_ref());
    let locks = spec.is_some_and(|config| config.auto_lock_managers);
    let differ: Vec<_> =
        facts.reports().filter(|(_, report)| report.key_encrypted != locks).collect();
    if differ.is_empty() {
        let what = if locks {
            "autolock is on: a manager needs 'skep swarm unlock' after each start"
        } else {
            "autolock is off: whoever can read a manager's state folder has all secrets"
        };
        return vec![Finding::fine(ID, what)];
    }
    let names: Vec<&str> = differ.iter().map(|(manager, _)| name(manager)).collect();
    let is = if locks {
        "not encrypted although autolock is on"
    } else {
        "still encrypted although autolock is off"
    };
    let what = format!("the key on the disk of {} is {is}", shortened(&names));
    let advice = "Wait some seconds after a change. If it stays so, check the disks and logs of these managers.";
    vec![
        Finding::warning(ID, title!("the key on disk does not match the autolock setting"), what)
            .advice(Risk::None, advice)
            .objects(differ.iter().map(|(manager, _)| objects::manager(manager))),
    ]
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{ClusterSpec, EncryptionConfig, NodeTlsInfo, RootCa, RootRotation};

    use super::{super::samples::*, *};

    fn cluster(locks: bool, rotates: bool) -> Cluster {
        let encryption_config = Some(EncryptionConfig { auto_lock_managers: locks });
        let root_rotation = rotates.then(RootRotation::default);
        Cluster {
            id: "swarm".into(),
            spec: Some(ClusterSpec {
                annotations: Some(named("default")),
                encryption_config,
                ..Default::default()
            }),
            root_ca: Some(RootCa { root_rotation, ca_cert: root_pem(), ..Default::default() }),
            ..Default::default()
        }
    }

    #[tokio::test]
    async fn certificates_that_end_are_found() {
        let mut managers = [manager("a"), manager("b")];
        assert_eq!(brief(nodes(&facts(&managers))), ["node-certificate Fine"]);
        report(&mut managers[0]).certificate_not_after = seconds(NOW) + 60;
        assert_eq!(with_objects(nodes(&facts(&managers))), ["node-certificate Warning: id-a"]);
        report(&mut managers[1]).certificate_not_after = seconds(NOW) - 60;
        let found = with_objects(nodes(&facts(&managers)));
        assert_eq!(found, ["node-certificate Problem: id-a id-b"]);
    }

    #[test]
    fn a_certificate_from_a_wrong_date_is_found() {
        let mut managers = [manager("a"), manager("b")];
        report(&mut managers[1]).certificate_not_before = seconds(NOW) + 86_400;
        assert_eq!(with_objects(nodes(&facts(&managers))), ["node-certificate Problem: id-b"]);
    }

    #[tokio::test]
    async fn the_root_and_the_keys_must_be_the_same_everywhere() {
        let mut managers = [manager("a"), manager("b")];
        let (_store, view) = stored([cluster(false, false)]).await;
        let look = |managers: &[_], check: fn(&Facts<'_>) -> Vec<Finding>| {
            brief(check(&Facts { tables: Some(&view), ..facts(managers) }))
        };
        assert_eq!(look(&managers, root), ["root-certificate Fine"]);
        assert_eq!(look(&managers, keys), ["autolock Fine"]);
        report(&mut managers[1]).key_encrypted = true;
        report(&mut managers[1]).root_digest = "sha256:other".into();
        assert_eq!(look(&managers, root), ["root-certificate Problem"]);
        assert_eq!(look(&managers, keys), ["autolock Warning"]);

        let (_store, view) = stored([cluster(true, true)]).await;
        let rotating = Facts { tables: Some(&view), ..facts(&managers) };
        assert_eq!(brief(root(&rotating)), ["root-rotation Fine"]);
        assert_eq!(with_objects(keys(&rotating)), ["autolock Warning: id-a"]);
    }

    #[tokio::test]
    async fn a_node_that_has_missed_the_end_of_a_rotation_is_named() {
        let (managers, cluster) = ([manager("a")], cluster(false, false));
        let current = cluster.root_ca.as_ref().unwrap().ca_cert.clone();
        let store = skep_store::Store::system();
        let _solo = skep_store::solo::lead_alone(&store);
        store.update(|tx| tx.create(cluster)).await.unwrap();
        for (name, trust_root) in [("b", current), ("c", "an earlier root".into())] {
            let mut node = engine(name);
            node.description.get_or_insert_default().tls_info =
                Some(NodeTlsInfo { trust_root, ..Default::default() });
            store.update(|tx| tx.create(node)).await.unwrap();
        }

        let found = root(&Facts { tables: Some(&store.view()), ..facts(&managers) });

        assert_eq!(with_objects(found), ["root-rotation Warning: id-c"]);
    }
}
