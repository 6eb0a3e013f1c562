//! `skep node add`.

use std::time::{Duration, SystemTime};

use skep_ca::Role;
use skep_ctl_base::{
    connect::Connection, errors::Failure, output::Output, remote::ssh::SshHost, target::Target,
};
use skep_objects::{network::encryption::is_public, time::unix_seconds};
use skep_proto::{
    skep::{DiagnosisReportRequest, GetKeysRequest, GetStatusResponse, JoinRequest},
    swarmkit::raft_member_status::Reachability,
};

use super::{
    machine::{Machine, parse_address, run},
    members::{self, Member},
    obstacles, ports, refuse,
    release::{Release, numbers},
    subnets, until_interrupted,
};
use crate::swarm::membership;

/// Prints the release that `install.sh` has kept.
const SEND_KEPT_RELEASE: &str = "tar -C /var/cache/skep/release -cf - .";

/// Install Skep on a machine over SSH, and let it join the swarm
///
/// First lists all that stands in the way, and then changes nothing. Ends when the node is ready
/// and overlay traffic has passed. After an interruption, run it again.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep node add ssh://root@192.0.2.2 --manager
  skep node add ssh://admin@worker-1.example.org")]
pub struct Add {
    /// The machine; a user other than root needs sudo
    #[arg(value_name = "ssh://[USER@]HOST[:PORT]")]
    machine: String,
    /// Join as a manager instead of a worker
    #[arg(long)]
    manager: bool,
    /// Folder or HTTPS address of the release to install [default: the one that a manager has kept]
    #[arg(long, value_name = "RELEASE")]
    release: Option<String>,
    /// Address by which the other machines reach it [default: that of its route to the managers]
    #[arg(long, value_name = "ADDR")]
    advertise_addr: Option<String>,
    /// Do not ask before installing Docker, or if the swarm's subnets overlap the machine's routes
    #[arg(short, long)]
    yes: bool,
}

/// The swarm that a machine is added to.
struct Swarm<'s> {
    connection: &'s Connection,
    /// The status of the manager that `connection` leads to.
    status: GetStatusResponse,
    members: &'s [Member],
    /// The managers that work, each with its SSH address if that is known.
    managers: Vec<(&'s Member, Option<SshHost>)>,
}

impl Swarm<'_> {
    /// Returns the known SSH addresses of the managers that work.
    fn hosts(&self) -> impl Iterator<Item = &SshHost> {
        self.managers.iter().filter_map(|(_, host)| host.as_ref())
    }
}

impl Add {
    /// Adds the machine to the swarm of `target`.
    pub async fn run(self, target: &Target, timeout: Duration) -> Result<(), Failure> {
        let host = parse_address(&self.machine)?;
        let release = self.release.as_deref().map(Release::open).transpose()?;
        let connection = &target.open(timeout).await?;
        let (status, members) = (connection.status().await?, members::list(connection).await?);

        let works = |member: &&Member| {
            member.manager().is_some_and(|it| it.reachability() == Reachability::Reachable)
        };
        let mut managers = Vec::from_iter(members.iter().filter(works));
        managers.sort_by_key(|manager| !manager.has_id(&status.node_id));
        let with_host =
            |manager| Ok((manager, Member::known_host(manager, target, &status.node_id)?));
        let managers = managers.into_iter().map(with_host).collect::<Result<_, Failure>>()?;

        until_interrupted(self.add(
            &Swarm { connection, status, members: &members, managers },
            host,
            release,
        ))
        .await
    }

    fn role(&self) -> (Role, &'static str) {
        if self.manager { (Role::Manager, "manager") } else { (Role::Worker, "worker") }
    }

    async fn add(
        &self,
        swarm: &Swarm<'_>,
        host: SshHost,
        release: Option<Release>,
    ) -> Result<(), Failure> {
        // Only an administrator gets the tokens, so others are refused before any change.
        let keys =
            swarm.connection.daemon().get_keys(swarm.connection.request(GetKeysRequest {})).await;
        let keys = keys.map_err(Failure::call("read the join tokens"))?.into_inner();

        let machine = Machine::examine(host, release.as_ref(), swarm.connection.timeout()).await?;
        let is_new = self.is_new(swarm, &machine)?;
        if is_new {
            let release = match release {
                Some(given) => Some(given),
                None if machine.facts.skepd == swarm.status.version
                    && machine.facts.docker.is_some() =>
                {
                    None
                }
                None => Some(kept_release(swarm).await?),
            };
            refuse(&machine.named(self.obstacles(swarm, &machine, release.as_ref()).await?))?;
            let networks = subnets::networks(swarm.connection).await?;
            subnets::confirm_overlaps(swarm.connection, &machine, &networks, self.yes).await?;
            machine.prepare(release.as_ref(), self.yes).await?;
            subnets::create_gateway_bridge(&machine, &networks).await?;
        }

        let daemon = machine.connect().await?;
        if is_new {
            machine.report(format_args!("joining as a {}", self.role().1));
            let request = JoinRequest {
                remote_addrs: swarm
                    .managers
                    .iter()
                    .filter_map(|(it, _)| Some(it.manager()?.addr.clone()))
                    .collect(),
                token: if self.manager { keys.manager_join_token } else { keys.worker_join_token },
                advertise_addr: self.advertise_addr.clone().unwrap_or_default(),
                ..JoinRequest::default()
            };
            let reply = daemon.daemon().join(membership::request(&daemon, request)).await;
            reply.map_err(Failure::call("join the swarm"))?;
            membership::warn_about_engine(&daemon.status().await?);
        }

        let node_id = members::admit(swarm.connection, &machine, &daemon).await?;
        ports::check_overlay(swarm.connection, &machine, &node_id).await?;
        Output::stdout().line(format!(
            "{} is a {} of the swarm, and ready.",
            machine.host.host,
            self.role().1
        ))
    }

    /// Returns whether the machine is in no swarm yet. Fails if it is in another one, or has
    /// another role.
    fn is_new(&self, swarm: &Swarm<'_>, machine: &Machine) -> Result<bool, Failure> {
        let obstacle = match machine.membership() {
            Ok(None) => return Ok(true),
            Ok(Some(status)) if status.cluster_id != swarm.status.cluster_id => {
                "it is in another swarm; run 'skep swarm leave' there".to_owned()
            }
            Ok(Some(status)) if status.role != self.role().0.organizational_unit() => {
                let (role, verb) =
                    if self.manager { ("worker", "promote") } else { ("manager", "demote") };
                format!("it is a {role} of this swarm; run 'skep node {verb} {}'", status.hostname)
            }
            Ok(Some(_)) => return Ok(false),
            Err(why) => why.to_string(),
        };
        refuse(&machine.named([obstacle])).map(|()| false)
    }

    async fn obstacles(
        &self,
        swarm: &Swarm<'_>,
        machine: &Machine,
        release: Option<&Release>,
    ) -> Result<Vec<String>, Failure> {
        let now = machine.examined_at + clock_offset(swarm.connection).await?;
        let mut found = obstacles::of_new_machine(&machine.facts, self.manager, now);
        found.extend(machine.obstacle_to_release(release));
        let (running, given) =
            (&swarm.status.version, release.and_then(|it| it.version_for(&machine.facts).ok()));
        if let Some(older) = given.filter(|given| numbers(given) < numbers(running)) {
            found.push(format!("the release is {older}, and the swarm runs the newer {running}"));
        }
        if machine.facts.lack_of_root.is_some() {
            return Ok(found);
        }

        let closed = ports::closed_on_managers(machine, &swarm.managers).await?;
        found.extend(closed.obstacles);
        // The machine will get another address, so nothing is said about its present one.
        if closed.is_in_other_network {
            return Ok(found);
        }
        let manager_ip = swarm.managers.iter().find_map(|(it, _)| Some(it.manager_address()?.ip()));
        let address = match (&self.advertise_addr, manager_ip) {
            (Some(given), _) => given.parse().ok(),
            (None, Some(manager)) => ports::address_towards(machine, manager).await?,
            (None, None) => None,
        };
        let former =
            swarm.members.iter().filter(|member| address.is_some() && member.ip() == address);
        found.extend(former.map(|member| {
            format!(
                "the swarm still has a node {} at its address; when that is down, run {}",
                member.name(),
                member.removal()
            )
        }));

        // Without SSH to a manager, the join and the overlay test find a closed port.
        if let Some((manager, address)) = swarm.hosts().next().zip(address) {
            let is_public = manager_ip.is_some_and(is_public);
            match ports::closed_on_machine(manager, is_public, address, self.manager).await {
                Ok(closed) => found.extend(closed),
                Err(failure) => eprintln!("Warning: {failure}"),
            }
        }
        Ok(found)
    }
}

/// Returns the seconds by which the clock of a manager is ahead of this computer's.
async fn clock_offset(connection: &Connection) -> Result<i64, Failure> {
    let request = connection.request(DiagnosisReportRequest::default());
    let report = connection.diagnosis().get_report(request).await;
    let report = report.map_err(Failure::call("read the clock of a manager"))?.into_inner();
    Ok(report.clock_micros / 1_000_000 - unix_seconds(SystemTime::now()))
}

/// Fetches the release that the swarm runs, from the first manager that has kept it.
async fn kept_release(swarm: &Swarm<'_>) -> Result<Release, Failure> {
    let version = &swarm.status.version;
    for host in swarm.hosts() {
        eprintln!("{}: fetching its release", host.host);
        let archive = run(host, SEND_KEPT_RELEASE, &[]).await;
        match archive
            .map_err(|error| error.to_string())
            .and_then(|it| Release::unpack(&it).map_err(|error| error.to_string()))
        {
            Ok(release) if release.has_files_of(version) => return Ok(release),
            Ok(_) => eprintln!("{}: it has kept another release than {version}", host.host),
            Err(error) => eprintln!("{}: {error}", host.host),
        }
    }
    Err(Failure::Invalid(format!(
        "no manager has sent the release {version}, and nothing was changed; add --release with a folder or an HTTPS address"
    )))
}
