//! Forms the swarm, with its proxy, its certificate, its repository and its receivers.

use std::{
    collections::BTreeSet,
    ffi::OsString,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Context as _;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use skep_testkit::{packages, wait::until_blocking};

use crate::{
    blog::{self, BlogRevision},
    machine::Machine,
    rules::Names,
    workload::{self, BACKUP_SCHEDULE, IMAGE, Order, Revision, SITE, Service},
};

/// The arguments of `skep` that build and deploy the blog.
pub const BLOG_UP: &str = "up --file blog/compose.yaml";
const STEP_TIMEOUT: Duration = Duration::from_secs(300);
/// The size of the `ballast` file of random bytes. It is more than the raft log allocates at a
/// time.
const BALLAST_BYTES: usize = 300_000;

/// The folder that all machines see, and the one for logs.
pub struct Files {
    shared: PathBuf,
    pub logs: PathBuf,
}

impl Files {
    /// `packages` is the folder into which Traefik is installed.
    pub fn write(
        shared: &Path,
        programs: &Path,
        packages: &Path,
        logs: PathBuf,
    ) -> anyhow::Result<Files> {
        let files = Files { shared: shared.to_owned(), logs };
        // A build during the run must not change the programs with which a machine boots.
        for name in ["skep", "skepd"] {
            let (from, to) = (programs.join(name), files.path(name));
            let linked = from.canonicalize().and_then(|from| fs::hard_link(from, &to));
            linked.or_else(|_| fs::copy(&from, &to).map(drop)).with_context(|| {
                format!("cannot read {}; run 'cargo build', or set --programs", from.display())
            })?;
        }
        let traefik = packages::traefik(packages).context("cannot install Traefik with pip")?;
        fs::write(files.path("traefik.yml"), workload::traefik_mount(&traefik).to_string())?;
        fs::write(files.path("password"), "long life")?;
        let ballast = Vec::from_iter(rand::random_iter::<u8>().take(BALLAST_BYTES));
        fs::write(files.path("ballast"), ballast)?;
        fs::create_dir(files.path("repository"))?;
        files.write_certificates()?;
        Ok(files)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.shared.join(name)
    }

    /// The names of the snapshots in the restic repository.
    pub fn snapshots(&self) -> BTreeSet<OsString> {
        let entries = fs::read_dir(self.path("repository/snapshots")).into_iter().flatten();
        entries.flatten().map(|entry| entry.file_name()).collect()
    }

    fn write_certificates(&self) -> anyhow::Result<()> {
        let mut ca = CertificateParams::default();
        ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        ca.distinguished_name.push(DnType::CommonName, "Test CA");
        let ca = CertifiedIssuer::self_signed(ca, KeyPair::generate()?)?;
        let key = KeyPair::generate()?;
        let site =
            CertificateParams::new([SITE, blog::SITE, blog::SECOND_SITE].map(str::to_owned))?
                .signed_by(&key, &ca)?;
        fs::write(self.path("ca.pem"), ca.pem())?;
        Ok(fs::write(self.path("site.pem"), site.pem() + &key.serialize_pem())?)
    }
}

/// Boots the machines, makes each a manager, and deploys the first revisions.
pub fn form_swarm(
    machines: &mut [Machine<'_>],
    files: &Files,
    observer_url: &str,
) -> anyhow::Result<Names> {
    for machine in &mut *machines {
        machine.power_on()?;
    }
    for machine in &*machines {
        machine.host.wait_until_up()?;
    }
    let (first, others) = machines.split_first().context("there is no machine")?;
    let addr = first.host.addr();
    // With the default divisor, nodes then renew their certificates every 10 to 16 minutes.
    first.skep(&format!("--timeout 3m swarm init --advertise-addr {addr} --cert-expiry 160h"))?;
    let token = first.skep("swarm join-token --quiet manager")?;
    for machine in others {
        machine.skep(&format!("--timeout 3m swarm join --token {token} {addr}"))?;
    }
    until_blocking("all nodes to be ready", STEP_TIMEOUT, || {
        let nodes = first.skep("node ls --format '{{.Status}} {{.Availability}}'")?;
        let ready = nodes.lines().filter(|line| *line == "Ready Active").count();
        anyhow::ensure!(ready == machines.len(), nodes);
        Ok(())
    })?;

    let shop = workload::shop(0, Revision::Good, Order::StopFirst, observer_url);
    fs::write(files.path("shop.yml"), shop.to_string())?;
    let repository = files.path("repository");
    for step in [
        "swarm update --image-cleanup on",
        "certificate import site.pem",
        &format!("proxy config --image {IMAGE} > proxy.yml"),
        "stack deploy --quiet --wait 5m -c proxy.yml -c traefik.yml skep-proxy",
    ] {
        first.skep(&format!("--timeout 2m {step}"))?;
    }
    // The build takes as long as the next steps.
    blog::write(&files.path("blog"), 0, BlogRevision::Good, observer_url)?;
    let blog = first.spawn_skep(&format!("--timeout 2m {BLOG_UP} --quiet --wait 5m"))?;
    for step in [
        format!(
            "backup repository add --password-file password --schedule '{BACKUP_SCHEDULE}' '{}'",
            repository.display()
        )
        .as_str(),
        "stack deploy --quiet --wait 5m -c shop.yml shop",
        &format!("notify add --type json observer {observer_url}/message"),
        &format!("notify add --type heartbeat alive {observer_url}/heartbeat"),
    ] {
        first.skep(&format!("--timeout 2m {step}"))?;
    }
    let output = blog.wait_with_output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(output.status.success(), "cannot deploy the blog: {errors}");
    names(machines, first)
}

fn names(machines: &[Machine<'_>], manager: &Machine<'_>) -> anyhow::Result<Names> {
    let mut names = Names::default();
    for machine in machines {
        let id = machine.host.docker(&["info", "--format", "{{.Swarm.NodeID}}"])?;
        names.machines.push((id.trim().to_owned(), machine.name().to_owned()));
    }
    for service in Service::ALL {
        let id = manager.skep(&format!("service inspect -f '{{{{.ID}}}}' {}", service.name()))?;
        names.services.push((id, service));
    }
    Ok(names)
}
