//! Tests the ports between a new machine and the swarm: TCP before it joins, and overlay traffic
//! afterwards.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use skep_ctl_base::{
    connect::Connection,
    errors::Failure,
    remote::{MANAGER_PORT, ssh::SshHost},
};
use skep_ctl_operations::cluster::cluster;
use skep_objects::{
    cluster::DEFAULT_DATA_PATH_PORT,
    network::{encryption::is_public, is_ingress, overlay::Overlay},
    node::GOSSIP_PORT,
};
use skep_proto::swarmkit::{Network, Node};
use tokio::time::{Instant, sleep};

use super::{
    machine::{Machine, failed, run},
    members::{self, Member},
    nat,
};

/// The network namespace in which an engine is attached to the ingress network.
const INGRESS_NAMESPACE: &str = "/var/run/docker/netns/ingress_sbox";
/// Nothing listens on this port, so a refusal proves that packets have passed in both directions.
const CLOSED_PORT: u16 = 9;
/// If this port answers, the address can be reached, and only other ports are closed.
const SSH_PORT: u16 = 22;
/// The machines that overlay traffic is sent to.
const PEERS_MAX: usize = 8;
/// Engines learn each other's addresses within seconds, or else at their next full exchange, which
/// is every 30 s.
const OVERLAY_TIMEOUT: Duration = Duration::from_secs(45);
const OVERLAY_RETRY_DELAY: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, PartialEq)]
enum Answer {
    Open,
    Refused,
    /// No answer, or one from a firewall.
    Blocked,
}

/// Connects from a machine to each target. One that could not be tried is left out.
async fn connect(
    from: &SshHost,
    namespace: &str,
    targets: &[SocketAddr],
) -> Result<BTreeMap<SocketAddr, Answer>, Failure> {
    let texts =
        Vec::from_iter(targets.iter().map(|target| format!("{}/{}", target.ip(), target.port())));
    let arguments = Vec::from_iter([namespace].into_iter().chain(texts.iter().map(String::as_str)));
    let output = run(from, include_str!("connect.sh"), &arguments)
        .await
        .map_err(failed(from, "test ports"))?;

    let answer = |line: &str| {
        let (text, word) = line.split_once(' ')?;
        let answer = match word {
            "open" => Answer::Open,
            "refused" => Answer::Refused,
            _ => Answer::Blocked,
        };
        Some((targets[texts.iter().position(|known| known == text)?], answer))
    };
    Ok(String::from_utf8_lossy(&output).lines().filter_map(answer).collect())
}

/// What keeps a new machine from the managers.
#[derive(Default)]
pub struct Closed {
    /// A text for each closed port, or for each manager that may be behind NAT.
    pub obstacles: Vec<String>,
    /// Whether the machine has no way to the private address of a manager.
    pub is_in_other_network: bool,
}

/// Tests the ports of these managers from the machine. Each comes with its SSH address, if known.
pub async fn closed_on_managers(
    machine: &Machine,
    managers: &[(&Member, Option<SshHost>)],
) -> Result<Closed, Failure> {
    let targets = |manager: &Member| {
        let address = manager.manager_address();
        let has_engine = manager.engine.as_ref().is_some_and(Node::is_ready);
        let gossip = address.filter(|_| has_engine).map(|it| SocketAddr::new(it.ip(), GOSSIP_PORT));
        Vec::from_iter(address.into_iter().chain(gossip))
    };
    let all = Vec::from_iter(managers.iter().flat_map(|(manager, _)| targets(manager)));
    let answers = connect(&machine.host, "", &all).await?;

    let mut closed = Closed::default();
    for (manager, host) in managers {
        let (name, targets) = (manager.name(), targets(manager));
        let is_silent = targets.iter().all(|target| answers.get(target) == Some(&Answer::Blocked));
        if is_silent && let Some(text) = behind_nat(machine, name, &targets, host.as_ref()).await? {
            closed.obstacles.push(text);
            closed.is_in_other_network = true;
            continue;
        }
        let is_closed =
            |target: &&SocketAddr| answers.get(target).is_some_and(|it| *it != Answer::Open);
        closed.obstacles.extend(targets.iter().filter(is_closed).map(|target| {
            let (port, ip) = (target.port(), target.ip());
            format!("it cannot reach TCP port {port} of {name} ({ip}); open that port for it")
        }));
    }
    Ok(closed)
}

/// Explains why none of a manager's `targets` answers, unless closed ports are the only cause.
async fn behind_nat(
    machine: &Machine,
    name: &str,
    targets: &[SocketAddr],
    host: Option<&SshHost>,
) -> Result<Option<String>, Failure> {
    let Some(&own) = targets.first().filter(|target| !is_public(target.ip())) else {
        return Ok(None);
    };
    let others = match host {
        Some(host) => nat::other_addresses(host, own.ip()).await,
        None => Vec::new(),
    };
    let ssh = SocketAddr::new(own.ip(), SSH_PORT);
    let outer = others.into_iter().map(|ip| SocketAddr::new(ip, own.port()));
    let answers = connect(&machine.host, "", &Vec::from_iter(outer.chain([ssh]))).await?;
    if answers.get(&ssh) != Some(&Answer::Blocked) {
        return Ok(None);
    }

    let outer = answers.iter().find(|(_, answer)| **answer == Answer::Open).map(|(it, _)| it.ip());
    let ports = Vec::from_iter(targets.iter().map(|target| format!("TCP port {}", target.port())));
    Ok(Some(nat::of_manager(name, own.ip(), outer, &ports.join(" and "))))
}

/// Returns the machine's own address on the route to a manager, which its daemon advertises.
pub async fn address_towards(
    machine: &Machine,
    manager: IpAddr,
) -> Result<Option<IpAddr>, Failure> {
    let script = r#"ip route get "$1" 2> /dev/null || true"#;
    let output = run(&machine.host, script, &[&manager.to_string()]).await;
    let output = output.map_err(failed(&machine.host, "read its routes"))?;
    let output = String::from_utf8_lossy(&output);
    let mut words = output.split_whitespace().skip_while(|word| *word != "src");
    Ok(words.nth(1).and_then(|word| word.parse().ok()))
}

/// Returns the ports of a new machine that a manager cannot reach. Nothing listens there yet, so a
/// port that a firewall lets pass refuses the connection.
pub async fn closed_on_machine(
    manager: &SshHost,
    is_manager_public: bool,
    address: IpAddr,
    is_manager: bool,
) -> Result<Vec<String>, Failure> {
    let ports = is_manager.then_some(MANAGER_PORT).into_iter().chain([GOSSIP_PORT]);
    let may_be_nat = is_manager_public && !is_public(address);
    let ports = ports.chain(may_be_nat.then_some(SSH_PORT));
    let answers =
        connect(manager, "", &Vec::from_iter(ports.map(|port| SocketAddr::new(address, port))))
            .await?;
    let is_silent = !answers.is_empty() && answers.values().all(|it| *it == Answer::Blocked);
    if may_be_nat && is_silent {
        return Ok(vec![nat::of_new_machine(&manager.host, address)]);
    }

    let closed = answers
        .into_iter()
        .filter(|(target, answer)| *answer == Answer::Blocked && target.port() != SSH_PORT);
    let texts = closed.map(|(target, _)| {
        format!(
            "the manager {} cannot reach its TCP port {} at {address}; open that port, or add --advertise-addr with another address",
            manager.host,
            target.port()
        )
    });
    Ok(texts.collect())
}

/// Returns a node's ingress network, and its address there.
fn in_ingress(node: &Node) -> Option<(&Network, IpAddr)> {
    node.attachments.iter().find_map(|attachment| {
        let network = attachment.network.as_deref().filter(|network| is_ingress(network))?;
        Some((network, attachment.addresses.first()?.split('/').next()?.parse().ok()?))
    })
}

/// Waits until packets pass through the ingress network between the machine and some others, the
/// managers first. Otherwise the error names the port that is blocked.
pub async fn check_overlay(
    swarm: &Connection,
    machine: &Machine,
    node_id: &str,
) -> Result<(), Failure> {
    let mut others = members::list(swarm).await?;
    others.retain(|member| !member.has_id(node_id));
    others.sort_by_key(|member| member.manager().is_none());
    let engines =
        others.iter().filter_map(|member| member.engine.as_ref()).filter(|node| node.is_ready());
    let peers =
        Vec::from_iter(engines.filter_map(|node| Some((node, in_ingress(node)?))).take(PEERS_MAX));
    let Some((_, (network, _))) = peers.first() else {
        machine.report(
            "overlay traffic is not tested, because no other engine is in an ingress network",
        );
        return Ok(());
    };

    machine.report("testing overlay traffic");
    let mut waiting = BTreeMap::from_iter(
        peers.iter().map(|(node, (_, ip))| (SocketAddr::new(*ip, CLOSED_PORT), *node)),
    );
    let deadline = Instant::now() + OVERLAY_TIMEOUT;
    loop {
        let is_last = Instant::now() >= deadline;
        let answers =
            connect(&machine.host, INGRESS_NAMESPACE, &Vec::from_iter(waiting.keys().copied()))
                .await?;
        waiting.retain(|target, _| {
            answers.get(target).is_none_or(|answer| *answer == Answer::Blocked)
        });
        if waiting.is_empty() {
            return Ok(());
        }
        if is_last {
            let advice = if answers.is_empty() {
                "The test needs bash there, and Docker's ingress network; see 'skep doctor'"
                    .to_owned()
            } else {
                advice(swarm, machine, network, peers.len()).await?
            };
            let names = skep_objects::names::hostnames(waiting.into_values()).join(", ");
            return Err(Failure::Rollout(format!(
                "{} has joined, but no overlay traffic passes between it and {names}. {advice}, and run the command again",
                machine.host.host
            )));
        }
        sleep(OVERLAY_RETRY_DELAY).await;
    }
}

/// Names the port that is blocked. Engines that list each other as peers have reached each other's
/// gossip port, so then it is the port of the data.
async fn advice(
    swarm: &Connection,
    machine: &Machine,
    ingress: &Network,
    others: usize,
) -> Result<String, Failure> {
    let script = r#"docker --host unix:///var/run/docker.sock network inspect --format '{{len .Peers}}' "$1" || true"#;
    let output = run(&machine.host, script, &[&ingress.id])
        .await
        .map_err(failed(&machine.host, "list its peers"))?;
    let peers: usize = String::from_utf8_lossy(&output).trim().parse().unwrap_or_default();
    if peers <= others {
        return Ok(format!("Open port {GOSSIP_PORT} for TCP and UDP between these machines"));
    }

    let port = Some(cluster(swarm).await?.vxlanudp_port)
        .filter(|port| *port > 0)
        .unwrap_or(DEFAULT_DATA_PATH_PORT);
    let is_encrypted = Overlay { network: ingress, members: Vec::new() }.is_encrypted();
    if !is_encrypted {
        return Ok(format!("Open UDP port {port} between these machines, in both directions"));
    }
    Ok(format!(
        "If one of them is behind NAT, which encrypted traffic does not pass, use a VPN. Otherwise \
         open UDP port {port} and IP protocol 50 (ESP) between them, in both directions"
    ))
}
