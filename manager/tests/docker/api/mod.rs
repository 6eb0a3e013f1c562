//! `docker` commands print the same with a stock manager and with Skep, which is paired with a
//! stock engine.

pub mod blank;
pub mod kinds;
mod no_quorum;
mod plugins;
pub mod script;
mod side;

use std::{
    path::{Path, PathBuf},
    thread,
};

use skep_testkit::{
    docker_hosts::{DockerHost, IS_NEWER_ENGINE},
    skepd_process::{Skepd, SkepdOptions},
};
use tokio::task::block_in_place;

use crate::docker::{services::spec::IMAGE, support::engines};
use kinds::Kinds;
use script::{Command, Runs};
use side::Side;

const COMMANDS: &str = include_str!("commands.txt");
const PAIRED_COMMANDS: &str = include_str!("paired.txt");
const SKEPD: &str = env!("CARGO_BIN_EXE_skepd");
/// Commands that run together at most: clients are slow to start.
const TOGETHER_MAX: usize = 4;
/// The prefix of each error that comes from a manager.
pub const ERROR: &str = "Error response from daemon: ";

#[tokio::test(flavor = "multi_thread")]
async fn docker_commands_print_what_they_do_with_a_stock_manager() {
    let Some(engines) = engines(4).await else { return };
    // `docker node ls` sorts by name, so each manager comes before its worker.
    let [manager, stock_worker, paired, our_worker] = engines.hosts() else {
        panic!("four were asked for")
    };
    let skepd = start_paired(paired).await;
    let clients = clients();

    // A drained manager and a worker.
    let stock = side(&manager.socket(), manager, stock_worker);
    let ours = side(&socket(&skepd), paired, our_worker);
    compare(COMMANDS, &stock, &ours, &clients);

    // A manager that runs the tasks. This is the same test because engines are slow to start.
    plugins::install(manager);
    plugins::install(paired);
    let stock = side(&manager.socket(), manager, manager);
    let ours = side(&socket(&skepd), paired, paired);
    compare(PAIRED_COMMANDS, &stock, &ours, &clients);
}

async fn start_paired(engine: &DockerHost) -> Skepd {
    let options = SkepdOptions::new(SKEPD, engine.name())
        .on(engine.network().clone())
        .argument("--engine")
        .argument(format!("unix://{}", engine.socket().display()));
    Skepd::start(options).await.unwrap()
}

/// The manager behind `socket`, whose tasks run on `worker`.
fn side(socket: &Path, manager: &DockerHost, worker: &DockerHost) -> Side {
    let image = block_in_place(|| worker.import_busybox(IMAGE)).unwrap();
    Side::new(socket, manager.name(), &manager.addr().to_string(), worker, &image)
}

/// The socket of a daemon's Engine API.
pub fn socket(skepd: &Skepd) -> PathBuf {
    skepd.docker_socket()
}

/// Runs a script on both sides, and fails if they differ in a way that it does not list.
fn compare(script: &str, stock: &Side, ours: &Side, clients: &[PathBuf]) {
    let commands = script::parse(script);
    let mut found = Vec::new();
    for (number, docker) in clients.iter().enumerate() {
        println!("{}", docker.display());
        stock.reset();
        ours.reset();
        let all: Vec<&Command> =
            commands.iter().filter(|c| number == 0 || c.runs == Runs::EachClient).collect();
        for neighbours in all.chunk_by(|a, b| (a.runs, b.runs) == (Runs::Together, Runs::Together))
        {
            for some in neighbours.chunks(TOGETHER_MAX) {
                found.extend(block_in_place(|| differences(some, stock, ours, docker)));
            }
        }
    }
    assert!(found.is_empty(), "{} commands differ:\n{}", found.len(), found.join("\n"));
}

/// The first and the last `docker` in `PATH`: with several, two generations of the client.
fn clients() -> Vec<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found = std::env::split_paths(&path).flat_map(|dir| dir.join("docker").canonicalize());
    let found = Vec::from_iter(found);
    let mut ends = Vec::from_iter(found.first().into_iter().chain(found.last()).cloned());
    ends.dedup();
    ends
}

/// Runs commands at the same time, and tells how the two sides differ.
fn differences(commands: &[&Command], stock: &Side, ours: &Side, docker: &Path) -> Vec<String> {
    thread::scope(|scope| {
        let compare =
            |command: &&Command| unexpected(command, &on_both(stock, ours, docker, &command.line));
        let running: Vec<_> =
            commands.iter().map(|command| scope.spawn(move || compare(command))).collect();
        running.into_iter().filter_map(|one| one.join().unwrap()).collect()
    })
}

/// Runs a command against the stock manager and Skep concurrently, and returns both outputs.
fn on_both(stock: &Side, ours: &Side, docker: &Path, line: &str) -> [Vec<String>; 2] {
    thread::scope(|scope| {
        let stock = scope.spawn(|| stock.run(docker, line));
        let ours = ours.run(docker, line);
        [stock.join().unwrap(), ours]
    })
}

/// How the two differ, unless it is meant so.
pub fn unexpected(command: &Command, answers: &[Vec<String>; 2]) -> Option<String> {
    let [stock, ours] = answers;
    let is_same = stock.len() == ours.len() && stock.iter().zip(ours).all(|(s, o)| says(o, s));
    let different = only_in_one(answers);
    if *IS_NEWER_ENGINE
        && (is_same || Kinds::read(include_str!("newer_engines.txt")).explain(&different))
    {
        return None;
    }
    let [of_stock, of_ours] = different;
    if (&of_stock, &of_ours) == (&command.stock, &command.ours)
        && (is_same || !command.reason.is_empty())
    {
        return None;
    }
    let marked = |mark, lines: &[String]| -> String {
        lines.iter().map(|line| format!("{mark} {line}\n")).collect()
    };
    let (why, of_stock, of_ours) = match (of_stock.is_empty() && of_ours.is_empty(), is_same) {
        (true, true) => ("these do not differ any more\n", &of_stock, &of_ours),
        (true, false) => ("the order or the number of lines differs\n", stock, ours),
        (false, _) => ("", &of_stock, &of_ours),
    };
    Some(format!("$ {}\n{why}{}{}", command.line, marked("-", of_stock), marked("+", of_ours)))
}

/// The lines that only the stock manager has, and those that only Skep has.
pub fn only_in_one([stock, ours]: &[Vec<String>; 2]) -> [Vec<String>; 2] {
    let only_in = |lines: &[String], others: &[String], same: fn(&str, &str) -> bool| {
        let is_new = |line: &&String| !others.iter().any(|other| same(line, other));
        lines.iter().filter(is_new).cloned().collect::<Vec<_>>()
    };
    [only_in(stock, ours, |s, o| says(o, s)), only_in(ours, stock, says)]
}

/// Whether our line says what the stock one does. Clients match on how errors begin, so that ours
/// may go on and say what to do.
fn says(ours: &str, stock: &str) -> bool {
    ours == stock
        || stock.contains(ERROR)
            && ours.strip_prefix(stock).is_some_and(|more| more.starts_with([',', ';', ':', ' ']))
}
