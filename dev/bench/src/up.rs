//! `skep-bench up`: the everyday loop of one machine, beside `docker compose up`. Each round has a
//! new engine, so its first deployment also builds from an empty cache.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use skep_testkit::{docker_hosts::DockerHosts, skepd_process::SETTLE_LIMIT, wait::until_blocking};

use crate::{
    clusters::named_skepd_programs,
    machine::{IMAGE, Machine, programs_of},
    statistics::Summary,
};

const DOCKERFILE: &str = r#"FROM scratch
COPY busybox /
COPY index.html /www/
CMD ["/busybox", "httpd", "-f", "-h", "/www"]
"#;
/// The port and the endpoint mode need no IPVS, which not every kernel has.
const COMPOSE: &str = "services:
  web:
    build: .
    ports: [{ target: 80, published: 8080, mode: host }]
    depends_on: { db: { condition: service_healthy } }
    stop_signal: KILL
    deploy: { endpoint_mode: dnsrr }
  db:
    image: $IMAGE
    pull_policy: never
    command: httpd -f
    healthcheck: { test: [CMD, 'true'], interval: 10s, start_period: 1m, start_interval: 100ms }
    volumes: [data:/data]
    stop_signal: KILL
    deploy: { endpoint_mode: dnsrr }
volumes: { data: {} }
";
/// Runs `$COMMAND`, and prints each line of its output and the first answer with `$PAGE` behind the
/// time. The loop starts no process, which would take CPU time from the deployment.
const TIMED: &str = r#"
exec 4<> <(:)
answers() {
  exec 3<> /dev/tcp/127.0.0.1/8080 && printf 'GET / HTTP/1.0\r\n\r\n' >&3 || return
  read -r -d '' -t 1 reply <&3
  [[ $reply == *"$PAGE"* ]]
}
trap '' PIPE
echo "$EPOCHREALTIME began"
{ until answers 2> /dev/null || [ $SECONDS -gt 120 ]; do read -t 0.01 <&4; done; answers && echo "$EPOCHREALTIME answers"; } &
$COMMAND 2>&1 | while read -r line; do echo "$EPOCHREALTIME $line"; done || exit
echo "$EPOCHREALTIME returned"
wait
"#;
/// The name of each step, and the page that it deploys.
const STEPS: [(&str, &str); 3] =
    [("first deployment", "first"), ("one changed line", "second"), ("nothing changed", "second")];

/// Measure deployments of a small project.
#[derive(Debug, clap::Args)]
pub struct Up {
    /// The skepd to start, with skep beside it; can be repeated [default: the one beside this
    /// program]
    #[arg(long, value_name = "PROGRAM")]
    skepd: Vec<PathBuf>,
    /// How often each step is measured
    #[arg(long, default_value_t = 5)]
    rounds: usize,
}

/// Seconds from the start of the command.
struct Times {
    /// For Skep, the managers then have the image.
    image_ready: f64,
    answers: f64,
    returned: f64,
}

impl Up {
    /// Prints medians and ranges.
    pub fn run(self) -> anyhow::Result<()> {
        let mut tools = vec![("docker compose".to_owned(), None, Vec::new())];
        for (name, skepd) in named_skepd_programs(&self.skepd)? {
            tools.push((name, Some(skepd.canonicalize()?), Vec::new()));
        }
        for _ in 0..self.rounds {
            for (_, skepd, rounds) in &mut tools {
                rounds.push(measure(skepd.as_deref())?);
            }
        }
        for (index, (step, _)) in STEPS.iter().enumerate() {
            println!("{step}");
            for (name, _, rounds) in &tools {
                let shown = |time: fn(&Times) -> f64| {
                    Summary::shown(rounds.iter().map(|round| time(&round[index])), 2)
                };
                println!(
                    "  {name}: image ready {} s, answers {} s, returns {} s",
                    shown(|times| times.image_ready),
                    shown(|times| times.answers),
                    shown(|times| times.returned)
                );
            }
        }
        Ok(())
    }
}

/// One round of all steps; without `skepd`, that of Compose.
fn measure(skepd: Option<&Path>) -> anyhow::Result<Vec<Times>> {
    let hosts = DockerHosts::start(1)?;
    let host = &hosts.hosts()[0];
    let machine = Machine(host, programs_of(skepd));
    host.install_buildx()?;
    host.import_busybox(IMAGE)?;
    let _daemons = skepd.map(|skepd| machine.form_swarm(skepd, &[])).transpose()?;
    if skepd.is_some() {
        let is_ready =
            "docker network inspect docker_gwbridge && ! skep volume ls 2>&1 | grep Warning";
        until_blocking("the engine to join", SETTLE_LIMIT, || machine.sh(is_ready))?;
    }
    let project = host.lib_dir().join("shop");
    fs::create_dir(&project)?;
    fs::write(project.join("Dockerfile"), DOCKERFILE)?;
    fs::write(project.join("compose.yaml"), COMPOSE.replace("$IMAGE", IMAGE))?;
    fs::copy("/bin/busybox", project.join("busybox"))?;

    let (command, ready_line) = match skepd {
        Some(_) => ("skep up", "image shop/web"),
        None => ("docker-compose --progress plain up -d --build --wait", "Built"),
    };
    let step = |(_, page): &(&str, &str)| {
        fs::write(project.join("index.html"), page)?;
        let printed = machine.sh(&format!("cd shop; COMMAND='{command}' PAGE={page}\n{TIMED}"))?;
        let time = |text: &str| {
            let line = printed.lines().rfind(|line| line.contains(text));
            let time = line.and_then(|line| line.split(' ').next()?.parse::<f64>().ok());
            time.with_context(|| format!("no line has '{text}':\n{printed}"))
        };
        let began = time(" began")?;
        Ok(Times {
            image_ready: time(ready_line)? - began,
            answers: time(" answers")? - began,
            returned: time(" returned")? - began,
        })
    };
    STEPS.iter().map(step).collect()
}
