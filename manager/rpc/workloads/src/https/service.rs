//! `skep.v1.Certificates`.

use std::sync::Arc;

use skep_control::query::QueryPool;
use skep_https::{Https, HttpsError, dashboards, listing, requests, route_problems};
use skep_proto::skep::{
    AcmeAccount, AddDnsZoneRequest, CertificateChange, CheckDashboardRouteResponse, DashboardRoute,
    ImportCertificateRequest, ListCertificatesRequest, ListCertificatesResponse,
    ListDnsZonesRequest, ListDnsZonesResponse, OrderWildcardRequest, RemoveCertificateRequest,
    RemoveDnsZoneRequest, RenewCertificateRequest, SetAcmeAccountRequest,
    certificates_server::Certificates,
};
use skep_raft_group::RaftGroup;
use skep_records::ReadResult as _;
use skep_store::Tx;
use tonic::{Request, Response, Status};

/// The most queries that run at the same time.
const QUERIES_MAX: usize = 4;

type Reply<T> = Result<Response<T>, Status>;

pub struct CertificatesService {
    https: Https,
    queries: QueryPool,
}

impl CertificatesService {
    pub fn new(https: Https, group: Arc<dyn RaftGroup>) -> CertificatesService {
        CertificatesService {
            queries: QueryPool::new(https.store.clone(), group, QUERIES_MAX),
            https,
        }
    }

    async fn write<T>(
        &self,
        transaction: impl FnOnce(&mut Tx) -> Result<T, HttpsError>,
    ) -> Reply<T> {
        Ok(Response::new(self.https.store.update(transaction).await.map_err(HttpsError::from)?))
    }
}

#[tonic::async_trait]
impl Certificates for CertificatesService {
    async fn list_certificates(
        &self,
        request: Request<ListCertificatesRequest>,
    ) -> Reply<ListCertificatesResponse> {
        let request = request.into_inner();
        let warnings = if request.waits_for_proxies {
            self.queries.read_barrier().await?;
            self.https.confirm_delivery().await
        } else {
            self.https.delivery_problems()
        };

        let now = self.https.now();
        let probed = request.checks_ports.then(|| request.clone());
        let listed = self.queries.run(move |view| {
            let account = skep_records::https::account(&view).unreadable_as_absent();
            Ok(ListCertificatesResponse {
                certificates: listing::list(&view, &request, now),
                warnings,
                route_warnings: route_problems::warnings(&view, &request),
                account: account.map(|account| AcmeAccount { key: Default::default(), ..account }),
            })
        });
        let mut reply = listed.await?.into_inner();

        if let Some(request) = probed {
            let names = self.https.check_ports(&mut reply.certificates);
            let ((), paths) = tokio::join!(names, self.https.check_path_ports(&request));
            reply.route_warnings.extend(paths);
        }
        Ok(Response::new(reply))
    }

    async fn set_acme_account(
        &self,
        request: Request<SetAcmeAccountRequest>,
    ) -> Reply<CertificateChange> {
        self.queries.read_barrier().await?;
        Ok(Response::new(self.https.set_account(request.into_inner()).await?))
    }

    async fn import_certificate(
        &self,
        request: Request<ImportCertificateRequest>,
    ) -> Reply<CertificateChange> {
        self.write(|tx| requests::import(tx, request.get_ref())).await
    }

    async fn renew_certificate(
        &self,
        request: Request<RenewCertificateRequest>,
    ) -> Reply<CertificateChange> {
        self.write(|tx| requests::renew(tx, &request.get_ref().name)).await
    }

    async fn remove_certificate(
        &self,
        request: Request<RemoveCertificateRequest>,
    ) -> Reply<CertificateChange> {
        self.write(|tx| requests::remove(tx, request.get_ref())).await
    }

    async fn check_dashboard_route(
        &self,
        request: Request<DashboardRoute>,
    ) -> Reply<CheckDashboardRouteResponse> {
        self.queries.read_barrier().await?;
        Ok(Response::new(self.https.check_dashboard(request.get_ref())?))
    }

    async fn set_dashboard_route(
        &self,
        request: Request<DashboardRoute>,
    ) -> Reply<CertificateChange> {
        self.write(|tx| dashboards::set(tx, request.get_ref())).await
    }

    async fn order_wildcard(
        &self,
        request: Request<OrderWildcardRequest>,
    ) -> Reply<CertificateChange> {
        self.queries.read_barrier().await?;
        Ok(Response::new(self.https.order_wildcard(&request.get_ref().name).await?))
    }

    async fn add_dns_zone(&self, request: Request<AddDnsZoneRequest>) -> Reply<CertificateChange> {
        self.queries.read_barrier().await?;
        Ok(Response::new(self.https.add_zone(request.into_inner()).await?))
    }

    async fn list_dns_zones(&self, _: Request<ListDnsZonesRequest>) -> Reply<ListDnsZonesResponse> {
        self.queries.read_barrier().await?;
        Ok(Response::new(self.https.list_zones()))
    }

    async fn remove_dns_zone(
        &self,
        request: Request<RemoveDnsZoneRequest>,
    ) -> Reply<CertificateChange> {
        self.queries.read_barrier().await?;
        Ok(Response::new(self.https.remove_zone(&request.get_ref().name).await?))
    }
}
