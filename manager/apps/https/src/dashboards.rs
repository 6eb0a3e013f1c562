//! Dashboards that are served under a host name. Each one stores its own route.
//!
//! Dashboards on several managers may have one name. Sessions are in a dashboard's memory, so only
//! one gets the requests, and another takes over when that one has stopped calling.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use parking_lot::Mutex;
use skep_objects::{
    https::{host_name, https_route::claims, router_names},
    names,
};
use skep_proto::{
    skep::{CertificateChange, CheckDashboardRouteResponse, DashboardRoute},
    swarmkit::Service,
};
use skep_records::{ReadError, RecordError};
use skep_store::{Tables, Tx};
use tokio::time::Instant;

use crate::{
    Https,
    error::{Result, invalid},
    listing,
    sites::Sites,
};

/// How long a dashboard may be silent before it counts as gone. This is longer than a restart of
/// the dashboard or its daemon.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);
const PEM_BYTES_MAX: usize = 8 << 10;

/// The time at which each dashboard last called this manager, by the dashboard's host name.
#[derive(Default)]
pub(crate) struct Calls(Mutex<BTreeMap<String, Instant>>);

impl Https {
    /// Notes that a dashboard runs, and says whether it must set its route.
    pub fn check_dashboard(&self, route: &DashboardRoute) -> Result<CheckDashboardRouteResponse> {
        let (view, now) = (self.store.view(), Instant::now());
        let mut calls = self.dashboard_calls.0.lock();
        let stored = match skep_records::get::<DashboardRoute>(&view, &[&route.name]) {
            Err(ReadError::Damaged(_)) => None,
            stored => stored?,
        };
        let mut reply = CheckDashboardRouteResponse::default();
        match stored {
            None => {
                calls.remove(&route.name);
                check_free(&view, &route.name)?;
                reply.must_set = true;
            }
            Some(stored) if stored.address == route.address => {
                calls.insert(route.name.clone(), now);
                reply.must_set = stored != *route;
            }
            Some(stored) => {
                let last_call = calls.entry(route.name.clone()).or_insert(now);
                if now - *last_call >= SILENCE_TIMEOUT {
                    (*last_call, reply.must_set) = (now, true);
                } else {
                    reply.other_address = stored.address;
                }
            }
        }
        Ok(reply)
    }
}

/// Stores the route of a dashboard. The warnings say what keeps its name from working.
pub fn set(tx: &mut Tx, route: &DashboardRoute) -> Result<CertificateChange> {
    if host_name(&route.name).map_err(invalid)? != route.name {
        return Err(invalid("write the host name in lower case"));
    }
    // Traefik reads its file as a template, and any other text as the path of a file.
    let is_pem = |text: &String| {
        text.starts_with("-----BEGIN ")
            && text.len() <= PEM_BYTES_MAX
            && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/=- \n".contains(&byte))
    };
    let pems = [&route.server_certificate, &route.client_certificate, &route.client_key];
    if route.address.parse::<SocketAddr>().is_err() || !pems.into_iter().all(is_pem) {
        return Err(invalid("the route needs IP:PORT, and its certificates and key in PEM form"));
    }
    check_free(tx, &route.name)?;
    let all = skep_records::list_readable::<DashboardRoute>(tx, &[]);
    let renamed = all.filter(|other| other.address == route.address && other.name != route.name);
    for other in Vec::from_iter(renamed) {
        skep_records::delete::<DashboardRoute>(tx, &[&other.name])?;
    }
    skep_records::repair(tx, route)?.apply(tx).map_err(RecordError::from)?;
    let warnings = Vec::from_iter(listing::order_obstacle(&Sites::of(tx)));
    Ok(CertificateChange { names: vec![route.name.clone()], warnings })
}

/// Fails if any service routes the name. Even a service with only a path would share the
/// dashboard's origin, and so its sessions.
fn check_free(tables: &Tables, name: &str) -> Result<()> {
    let has_name = |service: &Service| {
        service.spec.as_ref().is_some_and(|spec| {
            claims(spec).iter().any(|claim| claim.name == name)
                || router_names(spec).any(|routed| routed == name)
        })
    };
    match tables.all::<Service>().find(|service| has_name(service)) {
        Some(service) => Err(invalid(format!(
            "service {} has the host name {name}; give the dashboard another one",
            names::service(service)
        ))),
        None => Ok(()),
    }
}
