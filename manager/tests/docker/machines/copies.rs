//! `skep cp` and `docker cp` make the same of random trees, in both directions.

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};

use super::machine::Machine;

/// Trees have few names, so that a copy meets what is in its target.
const NAMES: [&str; 7] = ["a", "b c", "é", "dir", "dir/a", "dir/dir", "dir/dir/b c"];
const ENTRIES: [&str; 9] = [
    "mkdir @",
    "echo $RANDOM > @",
    "seq 3000 > @",
    ": > @",
    "mkfifo @",
    "ln file @",
    "ln -s ./dir/ @",
    "ln -s a @",
    "ln -s missing @",
];
const MODES: [&str; 6] = ["644", "600", "755", "555", "777", "1770"];
/// A shell command that lists a tree. For folders it shows only old modification times, because a
/// copy itself changes the times of its parent folders.
const LIST: &str = r"{ find . ! -type d -printf '%p %y %m %U:%G %n %s %l %Ts\n'
    find . -type d -printf '%p %m %U:%G\n'; find . -type d -mtime +1 -printf '%p %Ts\n'
    find . -type f -exec md5sum {} +; } | sort";

/// A script that fills a new folder.
fn random_tree(rng: &mut StdRng, folder: &str) -> String {
    let long = "n".repeat(120);
    let mut script = format!("(mkdir {folder}; cd {folder}; echo {folder} > file; ln file {long}");
    for name in NAMES {
        let entry = if name.ends_with("dir") { "mkdir @" } else { ENTRIES.choose(rng).unwrap() };
        let (mode, owner) = (MODES.choose(rng).unwrap(), rng.random_range(0..3));
        if rng.random_bool(0.8) {
            script += &format!("; {entry}; chown -h {owner} @; chmod {mode} @")
                .replace('@', &format!("'{name}'"));
        }
    }
    let time = rng.random_range(1_000_000..2_000_000);
    format!("{script}; find . -exec touch -h -d @{time} {{}} +) 2> /dev/null")
}

fn random_path(rng: &mut StdRng, tree: &str) -> String {
    let name = ["", "", "/dir", "/a", "/b c", "/file", "/new"].choose(rng).unwrap();
    format!("{tree}{name}{}", ["", "", "", "/", "/."].choose(rng).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_equal_those_of_dockers_client() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    machine.start_skepd(&[]);
    machine.init();
    let id = machine.start_box();
    let root = machine.sh(&format!("docker inspect --format '/proc/{{{{.State.Pid}}}}/root' {id}"));

    let seeds = std::env::var("SKEP_TEST_COPIES").map_or(30, |text| text.parse().unwrap());
    let (mut different, mut successes) = (Vec::new(), 0);
    for seed in 0..seeds {
        let rng = &mut StdRng::seed_from_u64(seed);
        let trees = ["source", "target"].map(|folder| random_tree(rng, folder)).join("; ");
        machine.sh(&format!("rm -rf trees; mkdir trees; cd trees; {trees}"));
        let [source, target] = ["w/source", "w/target"].map(|tree| random_path(rng, tree));

        let option = if rng.random_bool(0.2) { "-L" } else { "" };
        let (paths, written) = if rng.random() {
            (format!("'{source}' '{id}:/{target}'"), root.as_str())
        } else {
            (format!("'{id}:/{source}' '{target}'"), ".")
        };
        let [ours, theirs] = ["skep", "env -u DOCKER_HOST docker"].map(|program| {
            machine.try_sh(&format!(
                "rm -rf w {root}/w; cp -a trees w; cp -a trees {root}/w; \
                 {program} cp {option} {paths} && cd {written}/w/target && {LIST}"
            ))
        });

        successes += u64::from(theirs.0 == 0);
        if ours != theirs && (ours.0 == 0 || theirs.0 == 0) {
            let only = |one: &str, other: &str| {
                Vec::from_iter(
                    one.lines().filter(|line| !other.lines().any(|other_line| other_line == *line)),
                )
                .join("; ")
            };
            different.push(format!(
                "seed {seed}, {option} {paths}\n skep: {}\n docker: {}",
                only(&ours.1, &theirs.1),
                only(&theirs.1, &ours.1)
            ));
        }
    }

    assert!(different.is_empty(), "{}", different.join("\n"));
    assert!(successes > seeds / 4, "only {successes} copies were possible");
}
