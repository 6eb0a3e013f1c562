//! How each service and its sites are doing, as the manager judges them.

use serde_json::{Value, json};
use skep_client::channel::Channel;
use skep_proto::skep::{
    ListServiceHealthRequest, ServiceHealth, SiteHealth, diagnosis_client::DiagnosisClient,
    service_health::Level,
};

use super::{Live, listing, tables::Kind};

/// Keeps the dashboard's list of the services' health up to date. Never returns.
pub async fn run(live: Live, channel: Channel) {
    let client = DiagnosisClient::new(channel).max_decoding_message_size(listing::REPLY_BYTES_MAX);
    let list = || async {
        let reply = client.clone().list_service_health(ListServiceHealthRequest {}).await.ok()?;
        Some(reply.get_ref().services.iter().map(row).collect())
    };
    listing::follow(live, Kind::Health, list).await;
}

fn word(level: Level) -> &'static str {
    match level {
        Level::Running => "ok",
        Level::Changing | Level::Unspecified => "busy",
        Level::Problem => "bad",
        Level::Idle => "off",
    }
}

fn site_row(site: &SiteHealth) -> Value {
    json!({ "name": site.name, "path": site.path, "level": word(site.level()), "text": site.summary })
}

fn row(health: &ServiceHealth) -> Value {
    json!({
        "id": health.service_id,
        "level": word(health.level()),
        "text": health.summary,
        "running": health.running_tasks,
        "wanted": health.desired_tasks,
        "done": health.completed_tasks,
        "updates": health.updates,
        "sites": Vec::from_iter(health.sites.iter().map(site_row)),
    })
}
