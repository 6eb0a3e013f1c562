//! Why a service does not get the requests for a name or a path, beyond what the list of
//! certificates says about each name. Pure.

use skep_objects::{
    https::{self, https_route},
    labels, names,
    quote::bare,
};
use skep_proto::{
    skep::{ListCertificatesRequest, RouteWarning},
    swarmkit::Service,
};
use skep_store::Tables;

use crate::{
    obstacles::route_obstacle,
    routers::{Matcher, Routers},
    sites::{Sites, is_serving},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Requests for the route fail.
    Refused,
    /// Traefik's own labels route to it without the options of its route.
    Bypassed,
    /// Requests for the route go to another service or router.
    Hidden,
}

pub struct RouteProblem<'t> {
    pub kind: Kind,
    pub service: &'t Service,
    /// The service that gets the requests instead, or whose protection they pass.
    pub receiver: Option<&'t Service>,
    /// A sentence that names the service.
    pub text: String,
}

impl<'t> RouteProblem<'t> {
    fn new(kind: Kind, service: &'t Service, what: &str) -> RouteProblem<'t> {
        let text = format!("service {}: {what}", names::service(service));
        RouteProblem { kind, service, receiver: None, text }
    }
}

/// Returns the route problems of all services, worst first.
pub fn all(tables: &Tables) -> Vec<RouteProblem<'_>> {
    let sites = Sites::of(tables);
    let mut found = Vec::new();
    for &service in &sites.services {
        found.extend(invalid_option(&sites, service).or_else(|| path_obstacle(&sites, service)));
        found.extend(standby_path(&sites, service));
    }
    found.extend(hidden(&sites));
    found.sort_by_key(|problem| problem.kind);
    found
}

/// Returns warnings for the route problems that the selected services have or cause.
pub fn warnings(tables: &Tables, request: &ListCertificatesRequest) -> Vec<RouteWarning> {
    if !request.names.is_empty() {
        return Vec::new();
    }
    let selected = all(tables).into_iter().filter(|problem| {
        is_selected(problem.service, request)
            || problem.receiver.is_some_and(|service| is_selected(service, request))
    });
    selected
        .map(|problem| RouteWarning { service_id: problem.service.id.clone(), text: problem.text })
        .collect()
}

pub(crate) fn is_selected(service: &Service, request: &ListCertificatesRequest) -> bool {
    (request.service_id.is_empty() || service.id == request.service_id)
        && (request.stack.is_empty() || labels::stack(service) == Some(&request.stack))
}

/// Managers refuse such a spec, but older ones do not, and they let its secret be removed.
fn invalid_option<'t>(sites: &Sites<'t>, service: &'t Service) -> Option<RouteProblem<'t>> {
    let (spec, invalid) = (service.spec.as_ref()?, sites.policy(service).err()?);
    Some(if https::is_routed(spec) {
        let what = format!("its route refuses all requests, because of the {invalid}");
        RouteProblem::new(Kind::Refused, service, &what)
    } else {
        RouteProblem::new(Kind::Bypassed, service, &invalid.to_string())
    })
}

/// Returns what blocks the requests of a service that routes only paths of other services' names.
/// The list of certificates reports an obstacle for only one service of each name.
fn path_obstacle<'t>(sites: &Sites<'t>, service: &'t Service) -> Option<RouteProblem<'t>> {
    let spec = service.spec.as_ref().filter(|spec| https::is_routed(spec))?;
    let claims = https_route::claims(spec);
    if sites.proxies.is_empty() || claims.iter().any(|claim| sites.is_owner(service, &claim.name)) {
        return None;
    }
    let claim = claims.iter().find(|claim| !claim.path.is_empty())?;
    let what = format!("requests for {claim} fail: {}", route_obstacle(sites, spec)?);
    Some(RouteProblem::new(Kind::Refused, service, &what))
}

fn standby_path<'t>(sites: &Sites<'t>, service: &'t Service) -> Option<RouteProblem<'t>> {
    let spec = service.spec.as_ref().filter(|spec| https::is_routed(spec))?;
    let mut paths = https_route::claims(spec).into_iter().filter(|claim| !claim.path.is_empty());
    let (claim, receiver) = paths.find_map(|claim| {
        let receiver = *sites.claims.get(&claim).filter(|other| other.id != service.id)?;
        Some((claim, receiver))
    })?;
    let what = format!(
        "the requests for {claim} go to {}, which has that path too",
        names::service(receiver)
    );
    let problem = RouteProblem::new(Kind::Hidden, service, &what);
    is_serving(sites.tables, service)
        .then_some(RouteProblem { receiver: Some(receiver), ..problem })
}

/// Finds the routes whose requests go to another service or router. Returns at most one problem for
/// each service.
fn hidden<'t>(sites: &Sites<'t>) -> Vec<RouteProblem<'t>> {
    let routers = Routers::of(sites);
    let claims = sites.claims.iter();
    let routes = Vec::from_iter(
        claims.map(|(claim, &service)| Matcher::of_route(service, &claim.name, &claim.path)),
    );
    let mut found =
        Vec::from_iter(routes.iter().chain(routers.with_host()).filter_map(|matcher| {
            let winner =
                routers.hiding(matcher).filter(|winner| !winner.is_meant_to_hide(matcher))?;
            Some(hidden_by(matcher, winner))
        }));
    found.sort_by(|one, other| one.service.id.cmp(&other.service.id));
    found.dedup_by(|one, other| one.service.id == other.service.id);
    found
}

fn hidden_by<'t>(hidden: &Matcher<'t>, winner: &Matcher<'t>) -> RouteProblem<'t> {
    let advice = match &hidden.router {
        Some(router) => format!(
            "to put it first, set traefik.http.routers.{}.priority={}",
            bare(router),
            winner.priority.saturating_add(1)
        ),
        None => format!(
            "Traefik's routers win over skep.https, so set traefik.http.routers.{}.priority=1 there",
            bare(winner.router.as_deref().unwrap_or_default())
        ),
    };
    let what = format!(
        "the requests for {} go to the router {} of {} instead; {advice}",
        bare(&format!("{}{}", hidden.host, hidden.path)),
        bare(winner.router.as_deref().unwrap_or_default()),
        names::service(winner.service)
    );
    let problem = RouteProblem::new(Kind::Hidden, hidden.service, &what);
    RouteProblem { receiver: Some(winner.service), ..problem }
}
