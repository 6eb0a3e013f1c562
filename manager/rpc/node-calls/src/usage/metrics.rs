//! Metrics of what services use, and of the autoscaler. A service has a series only where it
//! applies.

use std::sync::atomic::AtomicU64;

use prometheus_client::{
    metrics::{family::Family, gauge::Gauge},
    registry::Registry,
};
use skep_objects::{labels, names};
use skep_proto::{skep::UsageGroup, swarmkit::Service};
use skep_resource_usage::{
    Samples,
    totals::{Selection, totals},
};
use skep_store::Tables;

use skep_rpc_workloads::workloads::ByService;

/// The name, help text and divisor of each usage metric, in the order of `ResourceUsage::values`.
const USAGE: [(&str, &str, f64); 6] = [
    ("skep_service_cpu_cores", "CPU that the tasks use", 1e9),
    ("skep_service_memory_bytes", "Memory that the tasks use", 1.0),
    ("skep_service_receive_bytes_per_second", "What the tasks receive from networks", 1.0),
    ("skep_service_send_bytes_per_second", "What the tasks send to networks", 1.0),
    ("skep_service_read_bytes_per_second", "What the tasks read from disks", 1.0),
    ("skep_service_write_bytes_per_second", "What the tasks write to disks", 1.0),
];

/// Adds the metrics.
pub fn register(registry: &mut Registry, tables: &Tables, samples: &Samples) {
    let mut family = |name: &str, help: &str| {
        let family = Family::<ByService, Gauge<f64, AtomicU64>>::default();
        registry.register(name, help, family.clone());
        move |service: &str, value: f64| {
            family.get_or_create(&ByService { service: service.to_owned() }).set(value);
        }
    };
    let usage = USAGE.map(|(name, help, divisor)| (family(name, help), divisor));
    let sampled = family("skep_service_sampled_tasks", "Tasks whose usage is known");
    let holds = family("skep_service_autoscale_holding", "1 while the autoscaler has no data");
    let rows = (!samples.is_empty())
        .then(|| totals(tables, samples, UsageGroup::Service, &Selection::default()).rows);
    for row in rows.into_iter().flatten().filter(|row| row.sampled_tasks > 0) {
        sampled(&row.name, row.sampled_tasks as f64);
        for ((set, divisor), value) in usage.iter().zip(row.usage.unwrap_or_default().values()) {
            set(&row.name, value as f64 / divisor);
        }
    }
    for service in
        tables.all::<Service>().filter(|service| labels::has(service, labels::AUTOSCALE_MAX))
    {
        let record = skep_records::autoscaling::get(tables, &service.id);
        let is_holding = !record.is_ok_and(|record| record.hold.is_empty());
        holds(names::service(service), u8::from(is_holding).into());
    }
}
