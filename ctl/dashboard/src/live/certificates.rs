//! The host names of services, with their certificates.

use serde_json::{Value, json};
use skep_client::channel::{Channel, accepting_recent};
use skep_proto::skep::{
    CertificateSummary, ListCertificatesRequest, certificates_client::CertificatesClient,
};

use super::{Live, listing, tables::Kind};

/// Keeps the dashboard's list of certificates up to date. Never returns.
pub async fn run(live: Live, channel: Channel) {
    let client =
        CertificatesClient::new(channel).max_decoding_message_size(listing::REPLY_BYTES_MAX);
    let list = || async {
        let reply = client
            .clone()
            .list_certificates(accepting_recent(ListCertificatesRequest::default()))
            .await
            .ok()?;
        Some(reply.get_ref().certificates.iter().map(row).collect())
    };
    listing::follow(live, Kind::Certificate, list).await;
}

fn row(summary: &CertificateSummary) -> Value {
    json!({
        "id": summary.name,
        "service": summary.service_name,
        "source": summary.source().word(),
        "status": summary.status().word(),
        "expires": summary.issued.as_ref().map_or(0, |issued| issued.not_after.saturating_mul(1000)),
    })
}
