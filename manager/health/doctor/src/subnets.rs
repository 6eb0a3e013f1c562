//! Networks of the swarm whose subnets overlap a route of a machine.

use std::collections::{BTreeMap, BTreeSet};

use skep_diagnosis::{
    Action, Finding, Id, Risk, Severity,
    finding::{command, shortened},
    title,
};
use skep_objects::{
    https::{
        project_networks::{self, stacks_on},
        proxy,
    },
    labels::STACK,
    names,
    network::{dns_names::attachments, is_ingress, subnets},
    service::needs_ingress,
    task::containers,
    volumes::host_paths::is_compose,
};
use skep_proto::swarmkit::{Network, Node, Service};
use skep_records::machine_routes::{self, Overlap};
use skep_store::{By, Tables};

use super::{Facts, LISTED_MAX, objects};

const REPLACE: &str = "see 'Replace a network' in docs/guides/networks.md";

/// What gives a network another subnet. The findings are in this order, in which the remedies work.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Cure<'t> {
    /// The project is removed and deployed again.
    Project(&'t str),
    /// The same, for a stack file.
    Stack(&'t str),
    /// A deployment of the proxy replaces the networks that its spec names.
    ProxyDeployment,
    /// The leader removes the proxy's other free networks when no task is on them.
    ProxyRestart,
    Ingress,
    /// Somebody replaces the network, or the subnet that its spec names.
    ByHand(&'t str),
    /// Somebody has chosen the subnet or its pool within a wider route.
    Nothing,
}

/// Reports the overlaps, with one finding for each remedy.
pub fn overlaps(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let networks = tables.all::<Network>().map(|network| &**network);
    let overlaps = machine_routes::overlaps(tables, networks);
    let mut groups = BTreeMap::<Cure<'_>, Vec<&Overlap<'_>>>::new();
    for overlap in &overlaps {
        for cure in cures(tables, overlap) {
            groups.entry(cure).or_default().push(overlap);
        }
    }
    let groups = groups.iter().take(LISTED_MAX);
    groups
        .map(|(cure, group)| with_remedy(tables, finding(tables, cure, group), cure, group))
        .collect()
}

fn cures<'t>(tables: &'t Tables, overlap: &Overlap<'t>) -> Vec<Cure<'t>> {
    let network = overlap.network;
    let name = names::network(network);
    let labels = network.spec.as_ref().and_then(|spec| spec.annotations.as_ref());
    let stack = labels.and_then(|it| it.labels.get(STACK)).map(String::as_str);
    let users = users(tables, network);
    let has_only_users_of =
        |stack| users.iter().all(|user| skep_objects::labels::stack(user) == Some(stack));
    let own_proxy = containers::service(tables, proxy::SERVICE).and_then(|it| it.spec.as_ref());

    if overlap.is_deliberate {
        vec![Cure::Nothing]
    } else if is_ingress(network) {
        vec![Cure::Ingress]
    } else if !overlap.is_avoidable() {
        vec![Cure::ByHand(name)]
    } else if let Some(own_proxy) = own_proxy
        && (project_networks::is_name(name)
            || name == proxy::STACK && has_only_users_of(proxy::STACK))
    {
        let is_named = attachments(own_proxy).any(|config| config.target == network.id);
        let of_proxy = if is_named { Cure::ProxyDeployment } else { Cure::ProxyRestart };
        let owners = BTreeSet::from_iter(stacks_on(tables, network).flatten());
        owners.into_iter().map(|stack| cure_of_stack(&users, stack)).chain([of_proxy]).collect()
    } else if let Some(stack) = stack.filter(|it| *it != proxy::STACK && has_only_users_of(it)) {
        vec![cure_of_stack(&users, stack)]
    } else {
        vec![Cure::ByHand(name)]
    }
}

fn users<'t>(tables: &'t Tables, network: &Network) -> Vec<&'t Service> {
    let by = network.id.parse().ok().map(By::ReferencedNetwork);
    by.into_iter().flat_map(|by| tables.find::<Service>(by)).map(|it| &**it).collect()
}

fn cure_of_stack<'t>(users: &[&Service], stack: &'t str) -> Cure<'t> {
    let is_project = users.iter().filter_map(|user| user.spec.as_ref()).any(is_compose);
    if is_project { Cure::Project(stack) } else { Cure::Stack(stack) }
}

fn finding(tables: &Tables, cure: &Cure<'_>, group: &[&Overlap<'_>]) -> Finding {
    let nodes = BTreeSet::from_iter(group.iter().map(|overlap| &overlap.node_id));
    let nodes = nodes.into_iter().filter_map(|id| tables.get_text::<Node>(id));
    let nodes = Vec::from_iter(nodes.map(|node| &**node));
    let distinct = |text: fn(&Overlap<'_>) -> String| {
        Vec::from_iter(BTreeSet::from_iter(group.iter().map(|overlap| text(overlap))))
    };
    let networks = distinct(|it| format!("{} ({})", names::network(it.network), it.subnet));
    let routes = distinct(|it| format!("{} on {}", it.route.subnet, it.route.interface));
    let effect = if group.iter().all(|overlap| overlap.route.is_bridge_of_engine) {
        "The engine there starts no task on such a network"
    } else {
        "Containers on such a network cannot reach those addresses, or answer them"
    };
    let what = format!(
        "{} has the route {}, which overlaps {}. {effect}",
        shortened(&names::hostnames(nodes.iter().copied())),
        shortened(&routes),
        shortened(&networks),
    );

    let severity = if *cure == Cure::Nothing { Severity::Note } else { Severity::Problem };
    Finding::new(Id::SubnetOverlap, severity, title!("a network hides a route of a machine"), what)
        .objects(nodes.into_iter().take(LISTED_MAX).map(objects::node))
        .parts(networks)
}

fn with_remedy(
    tables: &Tables,
    finding: Finding,
    cure: &Cure<'_>,
    group: &[&Overlap<'_>],
) -> Finding {
    let run = |words: &[&str]| Action::run(Risk::StopsTasks, words.iter().copied());
    let has_site = group.iter().any(|it| stacks_on(tables, it.network).next().is_some());
    let step = |verb: &str| {
        let later = || format!("After the steps for the projects, {}", verb.to_lowercase());
        if has_site { later() } else { verb.to_owned() }
    };
    let (advice, actions) = match cure {
        Cure::Project(stack) => (
            format!(
                "In the folder of project {stack}, run 'skep down' and 'skep up'. Its data stays."
            ),
            Vec::new(),
        ),
        Cure::Stack(stack) => (
            format!("Run '{}', and deploy it again.", command(["skep", "stack", "rm", stack])),
            Vec::new(),
        ),
        Cure::ProxyDeployment => (
            format!("{} the proxy again; it is down for some seconds:", step("Deploy")),
            vec![run(&["skep", "proxy", "enable"])],
        ),
        Cure::ProxyRestart => (
            format!("{} the proxy:", step("Restart")),
            vec![run(&["skep", "service", "update", "--force", proxy::SERVICE])],
        ),
        Cure::Ingress if tables.all::<Service>().any(|service| needs_ingress(service)) => {
            (format!("Close the published ports, and replace it; {REPLACE}."), Vec::new())
        }
        Cure::Ingress => {
            let name = group.first().map_or("", |overlap| names::network(overlap.network));
            let remove = run(&["skep", "network", "rm", "--force", name]);
            let create = run(&["skep", "network", "create", "--ingress", name]);
            ("No service uses it, so replace it:".to_owned(), vec![remove, create])
        }
        Cure::ByHand(_) if group.iter().any(|it| subnets::is_named(it.network, &it.subnet)) => (
            format!(
                "Give the network another subnet, or remove that route or bridge; {REPLACE}. If an \
                 adoption has kept the subnet, an administrator's 'skep down' and 'skep up' choose a \
                 free one."
            ),
            Vec::new(),
        ),
        Cure::ByHand(_) => (format!("A new network gets a free subnet; {REPLACE}."), Vec::new()),
        Cure::Nothing => {
            let advice =
                "The range was chosen for the swarm. That is fine if no other machine uses it.";
            return finding.advice(Risk::None, advice);
        }
    };
    finding.advice(Risk::StopsTasks, advice).actions(actions)
}

#[cfg(test)]
mod tests {
    use skep_proto::{
        skep::{MachineRoutes, machine_routes::Route},
        swarmkit::{IpamConfig, IpamOptions, NetworkSpec},
    };
    use skep_store::{Store, solo::lead_alone};

    use super::*;
    use crate::samples::*;

    #[tokio::test]
    async fn an_overlap_is_a_problem_unless_the_subnet_was_named_within_a_wider_route() {
        for (route, interface, is_named, expected) in [
            ("10.0.9.0/24", "eth0", false, None),
            ("10.0.8.5/32", "eth0", false, Some((Severity::Problem, "gets a free subnet"))),
            ("10.0.0.0/8", "wg0", false, Some((Severity::Problem, "gets a free subnet"))),
            ("10.0.0.0/8", "wg0", true, Some((Severity::Note, "was chosen"))),
            ("10.0.8.0/24", "eth0", true, Some((Severity::Problem, "another subnet"))),
            ("10.0.0.0/16", "docker_gwbridge", true, Some((Severity::Problem, "another subnet"))),
        ] {
            let configs = vec![IpamConfig { subnet: "10.0.8.0/24".into(), ..Default::default() }];
            let ipam = Some(IpamOptions { configs, driver: None });
            let asked = ipam.clone().filter(|_| is_named);
            let spec =
                NetworkSpec { annotations: Some(named("shop")), ipam: asked, ..Default::default() };
            let network = Network { id: id("shop"), spec: Some(spec), ipam, ..Default::default() };
            let is_bridge_of_engine = subnets::is_bridge_of_engine(interface);
            let routes = vec![Route {
                subnet: route.into(),
                interface: interface.into(),
                is_bridge_of_engine,
            }];
            let store = Store::system();
            let _leader = lead_alone(&store);
            let written = store.update(|tx| {
                let node_id = tx.create(engine("a"))?.id.clone();
                tx.create(network)?;
                machine_routes::set(tx, &MachineRoutes { node_id, routes, mtu: 0 })
            });
            written.await.unwrap();

            let found = overlaps(&Facts { tables: Some(&store.view()), ..facts(&[]) });

            assert_eq!(found.first().map(|it| it.severity), expected.map(|it| it.0), "{route}");
            let has_advice = |(_, text)| found[0].remedy.text.contains(text);
            assert!(expected.is_none_or(has_advice), "{found:?}");
        }
    }
}
