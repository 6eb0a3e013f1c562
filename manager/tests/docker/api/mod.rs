//! `docker` commands print the same with a stock manager and with Skep, which is paired with a stock engine.

pub mod blank;
mod no_quorum;
mod plugins;
pub mod script;
mod side;

use std::{
    path::{Path, PathBuf},
    thread,
};

use script::{Command, Runs};
use side::Side;
use skep_testkit::{
    docker_hosts::DockerHost,
    skepd_process::{Skepd, SkepdOptions},
};
use tokio::task::block_in_place;

use crate::{services::spec::IMAGE, support::engines};

const COMMANDS: &str = include_str!("commands.txt");
const PAIRED_COMMANDS: &str = include_str!("paired.txt");
const SKEPD: &str = env!("CARGO_BIN_EXE_skepd");
/// `docker node ls` sorts by name: both managers come before their workers.
const MANAGER: &str = "a-manager";
/// Commands that run together at most: clients are slow to start.
const TOGETHER_MAX: usize = 4;
/// What the errors of a manager begin with.
pub const ERROR: &str = "Error response from daemon: ";

#[tokio::test(flavor = "multi_thread")]
async fn docker_commands_print_what_they_do_with_a_stock_manager() {
    let Some(engines) = engines(3).await else { return };
    let [manager, worker, paired] = engines.hosts() else { panic!("three were asked for") };
    let images =
        [manager, worker, paired].map(|e| block_in_place(|| e.import_busybox(IMAGE)).unwrap());
    let addrs = [manager, paired].map(|engine| engine.addr().to_string());
    let clients = clients();

    // A manager without tasks, and a worker. The commands join the engine, as they do with the stock worker.
    let skepd =
        Skepd::start(beside(paired, MANAGER).argument("--engine-worker=false")).await.unwrap();
    let stock = Side::new(&manager.socket(), manager.name(), &addrs[0], worker, &images[1]);
    let ours = Side::new(&socket(&skepd), MANAGER, &addrs[1], paired, &images[2]);
    compare(COMMANDS, &stock, &ours, &clients);
    drop(skepd);

    // One machine that is manager and runs the tasks. It reuses the engines, which are slow to start.
    plugins::install(manager);
    plugins::install(paired);
    let skepd = Skepd::start(beside(paired, paired.name())).await.unwrap();
    let stock = Side::new(&manager.socket(), manager.name(), &addrs[0], manager, &images[0]);
    let ours = Side::new(&socket(&skepd), paired.name(), &addrs[1], paired, &images[2]);
    compare(PAIRED_COMMANDS, &stock, &ours, &clients);

    let second =
        Skepd::start(SkepdOptions::new(SKEPD, MANAGER).on(worker.network().clone())).await.unwrap();
    no_quorum::local_commands_work(&skepd, second, &ours, &clients[0]).await;
}

/// A daemon on the machine of this engine.
fn beside(engine: &DockerHost, hostname: &str) -> SkepdOptions {
    SkepdOptions::new(SKEPD, hostname)
        .on(engine.network().clone())
        .argument("--engine")
        .argument(format!("unix://{}", engine.socket().display()))
}

/// The socket of a daemon's Engine API.
pub fn socket(skepd: &Skepd) -> PathBuf {
    skepd.control().with_file_name("docker.sock")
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

/// Each `docker` of the machine, in the order in which shells find them.
fn clients() -> Vec<PathBuf> {
    let mut found: Vec<PathBuf> = Vec::new();
    for dir in std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()) {
        let Ok(client) = dir.join("docker").canonicalize() else { continue };
        if !found.contains(&client) {
            found.push(client);
        }
    }
    found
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

/// What the stock manager and Skep make of a command, at the same time.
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
    let [of_stock, of_ours] = only_in_one(answers);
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

/// Whether our line says what the stock one does. Clients match on how errors begin, so that ours may go on and say what to
/// do.
fn says(ours: &str, stock: &str) -> bool {
    ours == stock
        || stock.contains(ERROR)
            && ours.strip_prefix(stock).is_some_and(|more| more.starts_with([',', ';', ':', ' ']))
}
