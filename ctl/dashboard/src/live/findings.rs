//! The findings of `skep doctor`, for as long as a browser is connected.

use std::time::Duration;

use serde::Serialize;
use skep_client::channel::Channel;
use skep_diagnosis::{Action, Finding, Id, Object, ObjectKind, Severity};
use skep_proto::skep::{
    DiagnoseRequest, DiagnoseResponse, DiagnosisFinding, DiagnosisManager, GetRepositoryRequest,
    diagnosis_client::DiagnosisClient, repository_client::RepositoryClient,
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
/// The findings wait for this call, which hangs while the swarm has no leader.
const REPOSITORY_TIMEOUT: Duration = Duration::from_secs(2);
/// The actions of a finding that a page offers.
const ACTIONS_MAX: usize = 3;
/// Enough objects to tell whether a finding is about a single one.
const OBJECTS_MAX: usize = 2;
/// The notes that pages show.
const SHOWN_HINTS: [Id; 2] = [Id::ImageOutdated, Id::Rebooting];
/// The page of each service shows the hint about its new image.
const HINT_OBJECTS_MAX: usize = 500;

#[derive(Serialize)]
struct Row<'f> {
    kind: &'f str,
    is_problem: bool,
    is_hint: bool,
    title: &'f str,
    detail: &'f str,
    advice: &'f str,
    objects: Vec<ObjectRow<'f>>,
    actions: Vec<ActionRow<'f>>,
}

#[derive(Serialize)]
struct ObjectRow<'f> {
    kind: &'f str,
    id: String,
    name: &'f str,
}

#[derive(Serialize)]
struct ActionRow<'f> {
    kind: &'f str,
    object: Option<ObjectRow<'f>>,
    skep_args: Option<&'f [String]>,
    line: String,
}

impl<'f> From<&'f Object> for ObjectRow<'f> {
    fn from(object: &'f Object) -> ObjectRow<'f> {
        ObjectRow { kind: object.kind.as_str(), id: object.id.clone(), name: &object.name }
    }
}

impl<'f> From<&'f Action> for ActionRow<'f> {
    fn from(action: &'f Action) -> ActionRow<'f> {
        ActionRow {
            kind: action.kind.as_str(),
            object: action.object.as_ref().map(ObjectRow::from),
            skep_args: action.command.skep_args(),
            line: action.line(),
        }
    }
}

/// Keeps the dashboard's findings up to date while a browser is connected. While no current
/// findings are known, there is no row. Never returns.
pub async fn run(live: Live, channel: Channel) {
    let mut client = DiagnosisClient::new(channel.clone());
    loop {
        if !live.has_browsers() {
            live.change(|tables| tables.remove(Kind::Finding, "all"));
            sleep(IDLE_INTERVAL).await;
            continue;
        }
        let began = Instant::now();
        match timeout(DIAGNOSIS_TIMEOUT, client.diagnose(DiagnoseRequest::default())).await {
            Ok(Ok(answer)) => {
                let answer = answer.into_inner();
                let has_repository = has_repository(channel.clone(), &answer).await;
                set_protection(&live, has_repository, &answer.findings);
                set(&live, answer.findings);
                set_backups(&live, &answer.managers);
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

/// A user of some stacks gets no findings about the swarm's state, and so has to ask.
async fn has_repository(channel: Channel, answer: &DiagnoseResponse) -> bool {
    if answer.findings.iter().any(|finding| finding.id == Id::SwarmBackup.as_str()) {
        return true;
    }
    // Only administrators get the reports of the managers.
    if !answer.managers.is_empty() {
        return false;
    }
    let mut client = RepositoryClient::new(channel);
    let reply =
        timeout(REPOSITORY_TIMEOUT, client.get_repository(GetRepositoryRequest::default())).await;
    matches!(reply, Ok(Ok(_)))
}

/// Publishes whether a backup repository exists, and which volumes lack backups. Pages cannot
/// derive that from the findings, because they do not get those that report nothing wrong.
fn set_protection(live: &Live, has_repository: bool, findings: &[DiagnosisFinding]) {
    let missing = findings.iter().filter(|finding| finding.id == Id::BackupMissing.as_str());
    let objects = missing.flat_map(|finding| &finding.objects);
    let volumes = objects.filter(|object| object.kind == ObjectKind::Volume.as_str());
    let unsaved = Vec::from_iter(volumes.map(|volume| &volume.name));
    let row = serde_json::json!({ "has_repository": has_repository, "unsaved": unsaved });
    live.change(|tables| tables.set(Kind::Protection, "all", 0, Phase::default(), &row));
}

fn set(live: &Live, findings: Vec<DiagnosisFinding>) {
    let findings = findings.into_iter().map(Finding::from);
    let is_hint = |finding: &Finding| finding.severity > Severity::Warning;
    let wrong = Vec::from_iter(
        findings.filter(|finding| !is_hint(finding) || SHOWN_HINTS.contains(&finding.id)),
    );
    live.change(|tables| {
        // A daemon and its engine share a row. An action still applies to only one of them.
        let object_row = |object| {
            let row = ObjectRow::from(object);
            ObjectRow { id: tables.paired.row_id(&row.id), ..row }
        };
        let rows = Vec::from_iter(wrong.iter().map(|finding| {
            Row {
                kind: finding.id.as_str(),
                is_problem: finding.is_problem(),
                is_hint: is_hint(finding),
                title: finding.title.as_str(),
                detail: &finding.detail,
                advice: &finding.remedy.text,
                objects: finding
                    .objects
                    .iter()
                    .take(if is_hint(finding) { HINT_OBJECTS_MAX } else { OBJECTS_MAX })
                    .map(object_row)
                    .collect(),
                actions: finding
                    .remedy
                    .actions
                    .iter()
                    .take(ACTIONS_MAX)
                    .map(ActionRow::from)
                    .collect(),
            }
        }));
        tables.set(Kind::Finding, "all", 0, Phase::default(), &rows);
    });
}
