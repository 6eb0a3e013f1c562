//! `skep doctor` names the cause of each fault in these tables, and reports nothing once it is
//! healed.

mod managers;
mod swarm;
mod workloads;

use serde_json::Value;
use skep_testkit::skepd_process::{SETTLE_LIMIT, Skepd};

use self::swarm::{Step, Swarm};
use crate::managers::support::skep;

/// Findings about the machine that runs the tests.
const OF_THE_MACHINE: [&str; 3] = ["disk-slow", "disk-space", "memory"];

struct Fault {
    inject: &'static [Step],
    /// The ID of the finding, and a part of its text.
    finding: (&'static str, &'static str),
    heal: &'static [Step],
}

async fn check(swarm: &mut Swarm, faults: &[Fault]) {
    wait_for(swarm.asked(), "no finding", <[_]>::is_empty).await;
    for Fault { inject, finding: (id, cause), heal } in faults {
        println!("{inject:?}");
        swarm.run(inject).await;
        wait_for_finding(swarm.asked(), id, cause).await;
        swarm.run(heal).await;
        wait_for(swarm.asked(), &format!("no finding after {heal:?}"), <[_]>::is_empty).await;
    }
}

/// Waits for a problem or warning with this ID, whose text contains `cause`.
pub async fn wait_for_finding(daemon: &Skepd, id: &str, cause: &str) {
    let is_it = |(found, what): &(String, String)| found == id && what.contains(cause);
    wait_for(daemon, &format!("{id}: {cause}"), |found| found.iter().any(is_it)).await;
}

/// Waits until there is no problem or warning with this ID.
pub async fn wait_for_none_of(daemon: &Skepd, id: &str) {
    wait_for(daemon, &format!("no {id}"), |found| found.iter().all(|(found, _)| found != id)).await;
}

async fn wait_for(daemon: &Skepd, what: &str, holds: impl Fn(&[(String, String)]) -> bool) {
    let probe = async |daemon: &Skepd| {
        let found = findings(daemon);
        if holds(&found) {
            return Ok(());
        }
        // Each diagnosis writes to the disks of all managers.
        tokio::time::sleep(std::time::Duration::from_millis(300)).await;
        Err(format!("{found:#?}"))
    };
    skep_testkit::wait::until(what, 2 * SETTLE_LIMIT, async || probe(daemon).await).await.unwrap();
}

/// ID and text of the problems and warnings. Also checks the exit code.
fn findings(daemon: &Skepd) -> Vec<(String, String)> {
    let output = skep(daemon, &["doctor", "--format=json", "--docker-socket=/nowhere"]);
    let printed = String::from_utf8(output.stdout).unwrap();
    let rows: Vec<Value> =
        printed.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let has_problem = rows.iter().any(|row| row["Severity"] == "problem");
    assert_eq!(output.status.code(), Some(if has_problem { 4 } else { 0 }), "{printed}");
    let text = |row: &Value, field: &str| row[field].as_str().unwrap().to_owned();
    let wrong =
        rows.iter().filter(|row| row["Severity"] == "problem" || row["Severity"] == "warning");
    let found = wrong.map(|row| (text(row, "ID"), text(row, "What")));
    found.filter(|(id, _)| !OF_THE_MACHINE.contains(&id.as_str())).collect()
}
