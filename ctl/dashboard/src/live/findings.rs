//! The findings of `skep doctor`, for as long as a browser is connected.

use std::time::Duration;

use serde::Serialize;
use skep_client::channel::Channel;
use skep_proto::skep::{
    DiagnoseRequest, DiagnosisFinding, DiagnosisManager, DiagnosisSeverity,
    diagnosis_client::DiagnosisClient,
};
use tokio::time::{Instant, sleep, timeout};

use super::{
    Live,
    listing::IDLE_INTERVAL,
    tables::{Kind, Phase},
};

/// A diagnosis reads all tasks and writes to the managers' disks. The delay after it is this many
/// times its duration …
const DELAY_FACTOR: u32 = 20;
/// … within these bounds.
const DELAY_MIN: Duration = Duration::from_secs(3);
const DELAY_MAX: Duration = Duration::from_secs(15);
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Serialize)]
struct Row<'f> {
    kind: &'f str,
    is_problem: bool,
    what: &'f str,
    advice: &'f str,
    /// The words of each.
    commands: Vec<Vec<String>>,
    objects: Vec<String>,
}

/// Never returns. While no current findings are known, there is no row.
pub async fn run(live: Live, channel: Channel) {
    let mut client = DiagnosisClient::new(channel);
    loop {
        if !live.has_browsers() {
            live.change(|tables| tables.remove(Kind::Finding, "all"));
            sleep(IDLE_INTERVAL).await;
            continue;
        }
        let began = Instant::now();
        match timeout(DIAGNOSIS_TIMEOUT, client.diagnose(DiagnoseRequest::default())).await {
            Ok(Ok(answer)) => {
                set(&live, &answer.get_ref().findings);
                set_backups(&live, &answer.get_ref().managers);
            }
            Ok(Err(_)) | Err(_) => live.change(|tables| tables.remove(Kind::Finding, "all")),
        }
        sleep((DELAY_FACTOR * began.elapsed()).clamp(DELAY_MIN, DELAY_MAX)).await;
    }
}

fn set_backups(live: &Live, managers: &[DiagnosisManager]) {
    let rows = Vec::from_iter(managers.iter().map(|manager| {
        let schedule = manager.report.as_ref().and_then(|report| report.backups);
        serde_json::json!({
            "id": manager.node_id,
            "name": manager.hostname,
            "every": schedule.map(|schedule| schedule.every_seconds.saturating_mul(1000)),
            "newest": schedule.map_or(0, |schedule| schedule.newest_at.saturating_mul(1000)),
            "size": schedule.map_or(0, |schedule| schedule.newest_bytes),
        })
    }));
    live.change(|tables| tables.set(Kind::Backup, "all", 0, Phase::default(), &rows));
}

fn set(live: &Live, findings: &[DiagnosisFinding]) {
    use DiagnosisSeverity::{Problem, Warning};
    live.change(|tables| {
        let wrong =
            findings.iter().filter(|finding| matches!(finding.severity(), Problem | Warning));
        let rows: Vec<Row<'_>> = wrong
            .map(|finding| Row {
                kind: &finding.id,
                is_problem: finding.severity() == Problem,
                what: &finding.what,
                advice: &finding.advice,
                commands: finding
                    .commands
                    .iter()
                    .take(3)
                    .filter_map(|line| shlex::split(line))
                    .collect(),
                objects: finding
                    .object_ids
                    .iter()
                    .take(2)
                    .map(|id| tables.paired.row_id(id))
                    .collect(),
            })
            .collect();
        tables.set(Kind::Finding, "all", 0, Phase::default(), &rows);
    });
}
