//! Versions of the Docker Engine with faults that this swarm can meet.

use skep_diagnosis::{Finding, Id, Risk, Severity, finding::shortened, title};
use skep_objects::{
    names,
    network::overlay::{self, Overlay},
    node::{engine_release, engine_version, machines},
};
use skep_proto::swarmkit::{Node, Service};
use skep_store::Tables;

use super::{Facts, objects};

/// Engines with a known fault that applies here.
pub fn known_faults(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    [encrypted_overlays(tables), unauthorized_pulls(tables)].into_iter().flatten().collect()
}

/// Returns whether the node's engine is one of the releases that number their IPsec tunnels
/// differently from all others.
fn has_other_ipsec(node: &Node) -> bool {
    matches!(
        engine_release(node),
        Some((25, 0, 13 | 14) | (28, 2, 2) | (29, 0 | 1, _) | (29, 2, 0))
    )
}

fn encrypted_overlays(tables: &Tables) -> Option<Finding> {
    let engines = machines(tables).filter(|node| engine_version(node).is_some());
    let (faulty, others): (Vec<&Node>, Vec<&Node>) =
        engines.partition(|node| has_other_ipsec(node));
    if faulty.is_empty() || others.is_empty() {
        return None;
    }

    let mut encrypted = overlay::all(tables);
    encrypted.retain(Overlay::is_encrypted);
    if encrypted.is_empty() {
        return None;
    }

    // The fault has an effect only on a network with tasks that spans both kinds of engine.
    let is_split = encrypted.iter().any(|overlay| {
        let count = overlay.members.iter().filter(|member| has_other_ipsec(member.node)).count();
        overlay.has_tasks() && 0 < count && count < overlay.members.len()
    });

    let names: Vec<&str> = encrypted.iter().map(Overlay::name).collect();
    let what = format!(
        "encrypted overlay networks ({}) pass no traffic between the Docker Engine on {} and \
         those of the other nodes",
        shortened(&names),
        with_versions(&faulty)
    );
    let severity = if is_split { Severity::Problem } else { Severity::Warning };
    let title = title!("the engine's version breaks encrypted networks");
    let advice = "Upgrade these engines to 29.2.1 or later.";
    Some(
        Finding::new(Id::EngineVersion, severity, title, what)
            .advice(Risk::StopsTasks, advice)
            .objects(objects::nodes(&faulty)),
    )
}

fn unauthorized_pulls(tables: &Tables) -> Option<Finding> {
    let faulty: Vec<&Node> =
        machines(tables).filter(|node| engine_version(node) == Some((29, 6))).collect();
    if faulty.is_empty() {
        return None;
    }
    let services = tables.all::<Service>().filter(|service| pulls_at_each_start(service));
    let mut services: Vec<&str> = services.map(|service| names::service(service)).collect();
    if services.is_empty() {
        return None;
    }
    services.sort_unstable();
    let what = format!(
        "the Docker Engine on {} rejects a task if the registry refuses its credentials, even if \
         it has the image; that can stop {}",
        with_versions(&faulty),
        shortened(&services)
    );
    let title = title!("the engine's version can reject tasks");
    let advice = "Upgrade these engines to 29.7 or later.";
    Some(
        Finding::warning(Id::EngineVersion, title, what)
            .advice(Risk::StopsTasks, advice)
            .objects(objects::nodes(&faulty)),
    )
}

/// An engine does not pull an image that it has, if the service names it by digest or ID.
fn pulls_at_each_start(service: &Service) -> bool {
    let container = service.task_spec().and_then(|task| task.container());
    container.is_some_and(|container| !container.image.contains("sha256:"))
}

fn with_versions(nodes: &[&Node]) -> String {
    let text = |node: &&Node| {
        let engine = node.description.as_ref().and_then(|description| description.engine.as_ref());
        let version = engine.map_or("", |engine| engine.engine_version.as_str());
        format!("{} ({version})", names::hostname(node))
    };
    shortened(&nodes.iter().map(text).collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{
        ContainerSpec, ServiceSpec, TaskSpec, node_status::State, task_spec::Runtime,
    };
    use skep_store::{Store, solo::lead_alone};

    use super::{
        super::{
            overlays::tests::{in_state, network, swarm},
            samples::*,
        },
        *,
    };

    fn running(name: &str, version: &str) -> Node {
        let mut node = in_state(name, State::Ready);
        node.description.as_mut().unwrap().engine.as_mut().unwrap().engine_version = version.into();
        node
    }

    #[tokio::test]
    async fn encrypted_networks_break_only_between_the_two_groups_of_versions() {
        for (first, second, option, is_found) in [
            ("29.1.3+dfsg1", "28.5.2", "encrypted", true),
            ("29.2.0", "29.2.1", "encrypted", true),
            ("25.0.14", "25.0.12", "encrypted", true),
            ("29.0.0", "28.2.2", "encrypted", false),
            ("29.2.1", "28.5.2", "encrypted", false),
            ("29.1.3", "28.5.2", "other", false),
        ] {
            let nodes = vec![running("a", first), running("b", second)];
            let view = swarm(nodes, &[network("back", &[(option, "")])]).await;
            let found = with_objects(known_faults(&Facts { tables: Some(&view), ..facts(&[]) }));
            let expected = Vec::from_iter(is_found.then_some("engine-version Problem: id-a"));
            assert_eq!(found, expected, "{first} {second} {option}");
        }
    }

    #[tokio::test]
    async fn a_refused_pull_matters_only_without_a_digest() {
        for (version, image, expected) in
            [("29.6.1", "app:1", 1), ("29.6.1", "app:1@sha256:00", 0), ("29.7.0", "app:1", 0)]
        {
            let container = ContainerSpec { image: image.into(), ..Default::default() };
            let task =
                TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() };
            let annotations = Some(named("web"));
            let spec = ServiceSpec { annotations, task: Some(task.into()), ..Default::default() };
            let service = Service { id: "web".into(), spec: Some(spec), ..Default::default() };
            let store = Store::system();
            let _solo = lead_alone(&store);
            store.update(|tx| tx.create(running("a", version))).await.unwrap();
            store.update(|tx| tx.create(service)).await.unwrap();
            let found = unauthorized_pulls(&store.view());
            assert_eq!(usize::from(found.is_some()), expected, "{version} {image}");
        }
    }
}
