//! Metrics of the names that are in use.

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{family::Family, gauge::Gauge},
    registry::Registry,
};
use skep_https::listing;
use skep_proto::skep::certificate_summary::Status;
use skep_store::Tables;

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ByName {
    name: String,
}

/// Adds the metrics.
pub fn register(registry: &mut Registry, tables: &Tables, now: i64) {
    let [expiry, failing, unrouted] = [
        (
            "skep_https_certificate_expiry_seconds",
            "When the certificate of a host name expires, in seconds since 1970",
        ),
        (
            "skep_https_certificate_failing",
            "1 while a host name gets no certificate, or its certificate is not replaced in time",
        ),
        ("skep_https_route_failing", "1 while a host name lacks a proxy or a route"),
    ]
    .map(|(name, help)| {
        let family = Family::<ByName, Gauge>::default();
        registry.register(name, help, family.clone());
        family
    });

    for summary in listing::list(tables, &Default::default(), now) {
        let is_failing = match summary.status() {
            Status::Unused => continue,
            Status::Pending | Status::Valid | Status::Renewing => false,
            Status::Expiring | Status::Expired | Status::Failed => true,
        };
        let labels = ByName { name: summary.name };
        unrouted.get_or_create(&labels).set((!summary.route_problems.is_empty()).into());
        failing.get_or_create(&labels).set(is_failing.into());
        if let Some(issued) = summary.issued {
            expiry.get_or_create(&labels).set(issued.not_after);
        }
    }
}
