//! `skep-bench all`: every measurement of `docs/reference/performance.md` in one run. Each part is
//! a command of this program, in a process of its own.

mod chart;
mod comparison;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Stdio,
};

use anyhow::Context as _;
use serde_json::Value;
use tokio::process::Command;

use self::comparison::{Comparison, ROWS, Targets};
use crate::{clusters::skepd_program, output::write};

/// In the words of a part, the place of Nomad's program.
const NOMAD: &str = "NOMAD";

/// The parts of the first table, by the names that its rows use. They compare versions and peers.
const COMPARED: [(&str, &str); 6] = [
    (
        "http",
        "writes --self-cluster 3 --http --nomad-cluster 3 --nomad NOMAD --writers 1,64 --window 2s",
    ),
    ("grpc", "writes --self-cluster 3 --docker-cluster 3 --writers 1,64 --window 2s"),
    ("scale", "scale --target both --nodes 100 --tasks 10000 --rounds 3"),
    ("failover", "failover --nomad NOMAD --rounds 10"),
    ("lists", "lists --window 5s"),
    ("waits", "waits --rounds 2"),
];

/// The other parts that compare versions.
const ALSO_COMPARED: [(&str, &str); 9] = [
    ("up", "up"),
    ("commands", "commands"),
    ("commands-50", "commands --services 50"),
    ("commands-distant", "commands --round-trip 40ms"),
    ("commands-50-distant", "commands --services 50 --round-trip 40ms"),
    ("commands-large", "commands --nodes 1000"),
    ("images", "images --changes 1"),
    ("idle", "idle --machines 3 --warm-up 2m --duration 3m"),
    ("large", "scale --nodes 10000 --tasks 100000 --rounds 3"),
];

/// The parts that measure only the new version.
const OTHERS: [(&str, &str); 11] = [
    ("largest", "scale --nodes 30000 --tasks 300000 --rounds 2"),
    ("large-failover", "scale --nodes 10000 --tasks 100000 --kill-leader"),
    ("large-idle", "scale --nodes 10000 --idle 20"),
    ("handover", "failover --graceful --rounds 10"),
    ("unplug", "failover --unplug --rounds 5"),
    ("volumes", "volumes --mebibytes 1024 --files 50000"),
    ("backups", "backups --mebibytes 1024 --rounds 3"),
    ("users", "writes --self-cluster 3 --users 1000 --writers 1,64 --rounds 3 --window 1s"),
    ("exec", "exec --mebibytes 256"),
    ("samples", "samples"),
    ("docker-api", "docker-api --window 2s"),
];

/// Run all measurements.
#[derive(Debug, clap::Args)]
pub struct All {
    /// Folder for the results. Parts that have their result there are not run again
    #[arg(long, value_name = "FOLDER")]
    out: PathBuf,
    /// The skepd of an earlier version, with its skep beside it
    #[arg(long, value_name = "PROGRAM")]
    earlier: Option<PathBuf>,
    /// Path of nomad
    #[arg(long, value_name = "PROGRAM", default_value = "nomad")]
    nomad: PathBuf,
}

impl All {
    /// Runs the parts, and writes `results.md` and `performance.svg`. A part that fails does not
    /// stop the others.
    pub async fn run(self) -> anyhow::Result<()> {
        fs::create_dir_all(&self.out)?;
        let new = skepd_program(None)?;
        let (mut details, mut failed) = (String::new(), Vec::new());
        for (name, words) in COMPARED.into_iter().chain(ALSO_COMPARED).chain(OTHERS) {
            match self.run_part(name, words, &new).await {
                Ok(printed) => details += &format!("\n`skep-bench {words}`\n\n```\n{printed}```\n"),
                Err(error) => failed.push(format!("{words}: {error:#}")),
            }
        }
        let targets = Targets {
            new: ["skep".into(), new.display().to_string()],
            earlier: self.earlier.as_ref().map(|program| program.display().to_string()),
        };
        let compare = |row: &'static comparison::Row| {
            let results: Value = serde_json::from_slice(
                &fs::read(self.out.join(row.part).with_extension("json")).ok()?,
            )
            .ok()?;
            Comparison::of(row, &results, &targets)
        };
        let comparisons: Vec<_> = ROWS.iter().filter_map(compare).collect();
        let table = comparison::markdown(&comparisons);
        println!("{table}");
        write(&self.out.join("results.md"), &(table + &details))?;
        write(&self.out.join("performance.svg"), &chart::svg(&comparisons))?;
        anyhow::ensure!(failed.is_empty(), "these parts have failed:\n{}", failed.join("\n"));
        Ok(())
    }

    /// Returns what the part has printed.
    async fn run_part(&self, name: &str, words: &str, new: &Path) -> anyhow::Result<String> {
        let result = self.out.join(name).with_extension("txt");
        if let Ok(printed) = fs::read_to_string(&result) {
            return Ok(printed);
        }
        eprintln!("skep-bench {words}");
        let mut command = Command::new(std::env::current_exe()?);
        command.args(
            words.split(' ').map(|word| if word == NOMAD { &self.nomad } else { Path::new(word) }),
        );
        let is_among = |parts: &[(&str, &str)]| parts.iter().any(|(part, _)| *part == name);
        if !is_among(&OTHERS) {
            for program in [new].into_iter().chain(self.earlier.as_deref()) {
                command.arg("--skepd").arg(program);
            }
        }
        if is_among(&COMPARED) {
            command.arg("--json").arg(result.with_extension("json"));
        }
        let part = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn();
        let output = part.context("cannot start it")?.wait_with_output().await?;
        anyhow::ensure!(output.status.success(), "{}", output.status);
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        write(&result, &printed)?;
        Ok(printed)
    }
}
