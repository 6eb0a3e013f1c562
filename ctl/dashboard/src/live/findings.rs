//! The findings of `skep doctor`, for as long as a browser is connected.

use std::time::Duration;

use serde::Serialize;
use skep_client::channel::Channel;
use skep_proto::skep::{
    DiagnoseRequest, DiagnosisFinding, DiagnosisSeverity, diagnosis_client::DiagnosisClient,
};
use tokio::time::{Instant, sleep, timeout};

use super::{
    Live,
    tables::{Kind, Phase},
};

/// How often it is checked whether a browser has connected.
const IDLE_INTERVAL: Duration = Duration::from_millis(200);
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
    commands: &'f [String],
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
            Ok(Ok(answer)) => set(&live, &answer.into_inner().findings),
            Ok(Err(_)) | Err(_) => live.change(|tables| tables.remove(Kind::Finding, "all")),
        }
        sleep((DELAY_FACTOR * began.elapsed()).clamp(DELAY_MIN, DELAY_MAX)).await;
    }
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
                commands: &finding.commands[..finding.commands.len().min(2)],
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
