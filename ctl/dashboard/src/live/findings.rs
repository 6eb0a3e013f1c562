//! The findings of `skep doctor`, for as long as a browser is connected.

use std::time::Duration;

use futures::FutureExt as _;
use serde::Serialize;
use skep_client::channel::{Channel, accepting_recent};
use skep_diagnosis::{Action, Finding, Id, Object, ObjectKind, Severity};
use skep_docker_json::words::capitalized;
use skep_proto::skep::{
    DiagnoseRequest, DiagnoseResponse, DiagnosisFinding, DiagnosisManager, GetRepositoryRequest,
    diagnosis_client::DiagnosisClient, repository_client::RepositoryClient,
};
use tokio::time::{Instant, sleep, timeout};

use super::{
    Live,
    listing::IDLE_INTERVAL,
    tables::{Kind, Phase, Tables},
    tick::next_tick,
    verdicts::{self, Diagnosis},
};

/// A diagnosis reads all tasks and writes to the managers' disks. The delay after it is this many
/// times its duration …
const DELAY_FACTOR: u32 = 20;
/// … but at most this long. The next one then begins at a multiple of the interval.
const DELAY_MAX: Duration = Duration::from_secs(12);
const POLL_INTERVAL: Duration = Duration::from_secs(3);
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(30);
/// The findings wait for this call, which hangs while the swarm has no leader.
const REPOSITORY_TIMEOUT: Duration = Duration::from_secs(2);
/// The actions of a finding that a page offers.
const ACTIONS_MAX: usize = 3;
/// The notes that pages show.
const SHOWN_NOTES: [Id; 3] = [Id::ImageOutdated, Id::QuorumMargin, Id::Rebooting];
/// The page of each of these objects shows the finding.
const OBJECTS_MAX: usize = 500;
/// The findings about the tasks of a service, which pages show as one problem. The first that
/// applies is the likely cause of the others.
const SYMPTOMS: [Id; 5] =
    [Id::ServiceUpdate, Id::ServiceFailures, Id::StickySlots, Id::ServiceReplicas, Id::TaskFailed];

#[derive(Serialize)]
struct Row<'f> {
    kind: &'f str,
    /// The same for the findings that make one problem.
    group: String,
    level: &'static str,
    title: String,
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
            set(&live, None);
            sleep(IDLE_INTERVAL).await;
            continue;
        }

        let (began, group) = (Instant::now(), live.change(|tables| tables.verdicts.group()));
        // Another user's diagnosis may be from before a change of the raft group.
        let request = if live.change(|tables| tables.verdicts.current_diagnosis().is_some()) {
            accepting_recent(DiagnoseRequest::default())
        } else {
            tonic::Request::new(DiagnoseRequest::default())
        };
        match timeout(DIAGNOSIS_TIMEOUT, client.diagnose(request)).await {
            Ok(Ok(answer)) => {
                let answer = answer.into_inner();
                let has_repository = has_repository(channel.clone(), &answer).await;
                set_protection(&live, has_repository, &answer.findings);
                set_backups(&live, &answer.managers);
                let findings = in_order(answer.findings);
                set(&live, Some(Diagnosis { findings, quorum: answer.quorum, group }));
            }
            Ok(Err(_)) | Err(_) => set(&live, None),
        }

        let delay = sleep((DELAY_FACTOR * began.elapsed()).min(DELAY_MAX));
        tokio::select! {
            () = delay.then(|()| next_tick(POLL_INTERVAL)) => {}
            () = live.group_changed.notified() => {}
        }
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

/// Returns the findings by severity, and causes before their symptoms.
fn in_order(findings: Vec<DiagnosisFinding>) -> Vec<Finding> {
    let mut findings = Vec::from_iter(findings.into_iter().map(Finding::from));
    findings.sort_by_key(|finding| {
        (finding.severity, SYMPTOMS.iter().position(|id| *id == finding.id))
    });
    findings
}

/// Returns the key of the problem that a finding belongs to. It does not depend on the other
/// findings, so that details stay open.
pub fn group_key(finding: &Finding) -> String {
    let main = finding.objects.first().map_or("", |object| match &*object.id {
        "" => &object.name,
        id => id,
    });
    if SYMPTOMS.contains(&finding.id) {
        format!("tasks {main}")
    } else {
        format!("{} {} {main}", finding.id, finding.title.as_str())
    }
}

/// Returns the title of a finding, after the name of its object if it has only one of that kind.
pub fn heading(finding: &Finding) -> String {
    let title = finding.title.as_str();
    match &finding.objects[..] {
        [first, second, ..] if first.kind == second.kind => capitalized(title),
        [first, ..] if !first.name.is_empty() => format!("{}: {title}", first.name),
        _ => capitalized(title),
    }
}

/// Returns the class of a finding, or `None` if pages do not list it.
fn level(finding: &Finding) -> Option<&'static str> {
    match finding.severity {
        // The verdict on the service says that it starts.
        _ if finding.is_starting => None,
        Severity::Problem => Some("bad"),
        Severity::Warning => Some("warn"),
        Severity::Unchecked => Some("off"),
        Severity::Note if SHOWN_NOTES.contains(&finding.id) => Some("hint"),
        Severity::Note | Severity::Fine => None,
    }
}

fn set(live: &Live, diagnosis: Option<Diagnosis>) {
    live.change(|tables| {
        let rows = diagnosis.as_ref().map(|diagnosis| {
            Vec::from_iter(diagnosis.findings.iter().filter_map(|finding| row(tables, finding)))
        });
        tables.set_known(Kind::Finding, "all", rows);
        verdicts::change(tables, |verdicts| verdicts.diagnosis = diagnosis);
    });
}

fn row<'f>(tables: &Tables, finding: &'f Finding) -> Option<Row<'f>> {
    // A daemon and its engine share a row. An action still applies to only one of them.
    let object_row = |object| {
        let row = ObjectRow::from(object);
        ObjectRow { id: tables.paired.row_id(&row.id), ..row }
    };
    Some(Row {
        level: level(finding)?,
        kind: finding.id.as_str(),
        group: group_key(finding),
        title: heading(finding),
        detail: &finding.detail,
        advice: &finding.remedy.text,
        objects: finding.objects.iter().take(OBJECTS_MAX).map(object_row).collect(),
        actions: finding.remedy.actions.iter().take(ACTIONS_MAX).map(ActionRow::from).collect(),
    })
}
