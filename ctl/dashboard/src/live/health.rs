//! How each service, site and stack is doing, as the manager judges them.

use serde_json::{Value, json};
use skep_client::channel::{Channel, accepting_recent};
use skep_proto::skep::{
    HealthVerdict, ListServiceHealthRequest, ListServiceHealthResponse, ServiceHealth, SiteHealth,
    StackHealth, diagnosis_client::DiagnosisClient, service_health::Level,
};

use super::{
    Live, listing,
    tables::{Kind, Tables},
    verdicts,
};

/// Keeps the dashboard's verdicts on services and stacks up to date. Never returns.
pub async fn run(live: Live, channel: Channel) {
    let client = DiagnosisClient::new(channel).max_decoding_message_size(listing::REPLY_BYTES_MAX);
    let list = || async {
        let reply = client
            .clone()
            .list_service_health(accepting_recent(ListServiceHealthRequest::default()))
            .await;
        Some(reply.ok()?.into_inner())
    };
    listing::repeat(live, list, set).await;
}

fn set(tables: &mut Tables, health: Option<ListServiceHealthResponse>) {
    let services = health.as_ref().map(|all| Value::from_iter(all.services.iter().map(row)));
    tables.set_known(Kind::Health, "all", services);
    let stacks = health.as_ref().map(|all| Value::from_iter(all.stacks.iter().map(stack_row)));
    tables.set_known(Kind::StackHealth, "all", stacks);
    verdicts::change(tables, |verdicts| verdicts.health = health);
}

/// Returns the class and the words of a verdict.
fn shown(verdict: Option<&HealthVerdict>) -> (&'static str, &str) {
    verdict.map_or(("off", "not known"), |known| (verdicts::class(known.level()), &known.summary))
}

fn site_row(site: &SiteHealth) -> Value {
    let level = match site.level() {
        Level::Running => "ok",
        Level::Changing => "busy",
        Level::Problem => "bad",
        Level::Idle | Level::Unspecified => "off",
    };
    json!({ "name": site.name, "path": site.path, "level": level, "text": site.summary })
}

fn stack_row(stack: &StackHealth) -> Value {
    let (level, text) = shown(stack.verdict.as_ref());
    json!({ "name": stack.name, "level": level, "text": text })
}

fn row(health: &ServiceHealth) -> Value {
    let (level, text) = shown(health.verdict.as_ref());
    json!({
        "id": health.service_id,
        "level": level,
        "text": text,
        "running": health.running_tasks,
        "wanted": health.desired_tasks,
        "done": health.completed_tasks,
        "updates": health.updates,
        "sites": Vec::from_iter(health.sites.iter().map(site_row)),
    })
}
