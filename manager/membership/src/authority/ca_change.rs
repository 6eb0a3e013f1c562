//! Changes of the root CA after a change of the CA settings. `skep_ca::rotation` decides; this
//! module contacts external CAs and has the new root cross-signed.

use async_trait::async_trait;
use bytes::Bytes;
use skep_ca::{
    Clock, NodeKey, RootCa, SecurityConfig,
    certificate::Certificate,
    external::ExternalCas,
    rotation::{
        ExpectedTls, RequiredExternalCa, RotationStep, TlsStatus, WhichRoot, begin, decide,
        signs_locally,
    },
};
use skep_control::control::{CaChange, CaChangeError};
use skep_diagnosis::finding::shortened;
use skep_objects::names::hostnames;
use skep_proto::swarmkit::{self, CaConfig, Cluster, Node};
use skep_store::Store;

use super::signers::with_source;

/// Applies changes of the CA settings to the root CA. Authenticates to external CAs with this
/// manager's certificate.
pub(super) struct Roots {
    pub(super) store: Store,
    pub(super) security: SecurityConfig,
    pub(super) clock: Clock,
}

#[async_trait]
impl CaChange for Roots {
    async fn change(
        &self,
        cluster: &Cluster,
        config: &CaConfig,
    ) -> Result<swarmkit::RootCa, CaChangeError> {
        let current = cluster.root_ca.clone().unwrap_or_default();
        let plan = decide(&current, config, self.clock.now())
            .map_err(|refusal| CaChangeError::Invalid(with_source(&refusal)))?;
        if matches!(plan.step, RotationStep::Generate | RotationStep::Rotate { .. }) {
            self.check_all_trust(&current)?;
        }

        for reach in &plan.must_reach {
            self.reach(reach).await?;
        }

        let (certificate, key) = match plan.step {
            RotationStep::Keep => return Ok(current),
            RotationStep::Install(root) => return Ok(root),
            RotationStep::Rotate { certificate, key } => (certificate, key),
            RotationStep::Generate => {
                let root =
                    RootCa::generate(self.clock.now()).map_err(failed("generate a root CA"))?;
                let signer = root.signer().expect("a generated root signs");
                (root.pem().clone(), signer.key().to_pem().to_vec().into())
            }
        };
        let cross_signed = self.cross_sign(&current, &certificate, &key, &plan.must_reach).await?;
        Ok(begin(&current, certificate, key, cross_signed, config.force_rotate))
    }
}

impl Roots {
    /// Fails while any node still trusts an earlier root. Such a node could not verify the
    /// certificates that the managers get in another rotation.
    fn check_all_trust(&self, current: &swarmkit::RootCa) -> Result<(), CaChangeError> {
        let (view, expected) = (self.store.view(), ExpectedTls::of(current));
        let nodes = view.all::<Node>().map(|node| &**node);
        let late = hostnames(nodes.filter(|node| expected.status(node) == TlsStatus::OldRoot));
        if late.is_empty() {
            return Ok(());
        }
        Err(CaChangeError::Invalid(format!(
            "another root rotation would lock out nodes that have missed the end of the last one: \
             {}; start them, or remove them if they are gone for good, and try again",
            shortened(&late)
        )))
    }

    async fn reach(&self, reach: &RequiredExternalCa) -> Result<(), CaChangeError> {
        let external = self.external(reach)?;
        external.check_reachable().await.map_err(|error| {
            CaChangeError::Invalid(format!(
                "there must be at least one reachable external CA for the {} root CA certificate: {}",
                reach.which,
                with_source(&error)
            ))
        })
    }

    /// Returns the new root certificate, signed by the current root: with its key if the cluster
    /// has that, else by its external CA.
    async fn cross_sign(
        &self,
        current: &swarmkit::RootCa,
        certificate: &Bytes,
        key: &Bytes,
        reached: &[RequiredExternalCa],
    ) -> Result<Bytes, CaChangeError> {
        let mut certificates =
            Certificate::from_pem(certificate).map_err(failed("read the new root CA"))?;
        let new = certificates.swap_remove(0);
        let local = signs_locally(current).map_err(failed("use the current root CA's key"))?;
        if let Some(signer) = local {
            return signer.cross_sign(&new).map_err(failed("cross-sign the new root CA"));
        }
        let reached =
            reached.iter().find(|reach| reach.which == WhichRoot::Current).ok_or_else(|| {
                CaChangeError::Invalid("no external CA signs for the current root CA".to_owned())
            })?;
        let key = NodeKey::from_pem(key).map_err(failed("use the new root CA's key"))?;
        let signed = self.external(reached)?.cross_sign(&new, &key).await;
        signed.map_err(failed("have the new root CA cross-signed"))
    }

    fn external(&self, reach: &RequiredExternalCa) -> Result<ExternalCas, CaChangeError> {
        let root = RootCa::from_pem(reach.root.clone(), self.clock.now())
            .map_err(|error| CaChangeError::Invalid(with_source(&error)))?;
        let urls = reach.candidates.iter().map(|ca| ca.url.clone()).collect();
        Ok(ExternalCas::new(urls, &root, &self.security))
    }
}

fn failed<E: std::error::Error>(action: &'static str) -> impl Fn(E) -> CaChangeError {
    move |error| CaChangeError::Failed(format!("cannot {action}: {}", with_source(&error)))
}
