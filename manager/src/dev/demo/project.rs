//! Deploys the proxy and two versions of the sample project, with the translation of `skep up`.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, anyhow, ensure};
use futures::stream;
use prost::Message as _;
use skep_client::backend::Backend;
use skep_compose::{Context, Objects, Project, ProxyFile, Search, Source, load, load_project};
use skep_objects::https::proxy;
use skep_proto::skep::{
    Deployment, DeploymentRequest, DeploymentRequestPart, DeploymentState, GetProjectRequest,
    ImportCertificateRequest, ProjectNetwork, ProjectRecord, WaitDeploymentRequest,
    deployment_request,
};
use time::{Duration, OffsetDateTime};

const FILE: &str = include_str!("compose.yaml");
/// An image of the file, and the one that the first deployment has in its place.
const IMAGE: &str = "example/api:2.4";
const EARLIER_IMAGE: &str = "example/api:2.3";
const SITE: &str = "shop.example.org";
const CERTIFICATE_LIFETIME: Duration = Duration::days(90);

/// Deploys the proxy, and the project twice. Returns the Compose file when the second deployment is
/// complete.
pub async fn deploy(backend: &Backend, folder: &Path) -> anyhow::Result<PathBuf> {
    let proxy_file = folder.join("proxy.yaml");
    fs::write(&proxy_file, ProxyFile::default().text())?;
    let files = load(&source(&proxy_file))?;
    let of_proxy = request(proxy::STACK, &files, files.objects(proxy::STACK)?);
    wait(backend, submit(backend, of_proxy).await?).await?;
    import_certificate(backend).await?;

    let asked = GetProjectRequest { stack: "shop".into(), ..Default::default() };
    let found = backend.deployments().get_project(asked).await?.into_inner();
    let network = found.project_network.context("the proxy has no network for the project")?;

    let project_folder = folder.join("shop");
    fs::create_dir(&project_folder)?;
    let file = project_folder.join("compose.yaml");
    for text in [&FILE.replace(IMAGE, EARLIER_IMAGE), FILE] {
        fs::write(&file, text)?;
        wait(backend, submit(backend, translate(&file, network.clone())?).await?).await?;
    }
    Ok(file)
}

fn translate(file: &Path, project_network: ProjectNetwork) -> anyhow::Result<DeploymentRequest> {
    let project = load_project(&Search { source: source(file), ..Search::default() })?;
    let salt = rand::random::<[u8; 16]>().to_vec().into();
    let record = ProjectRecord { salt, ..ProjectRecord::default() };
    let context = Context { has_proxy: true, project_network, record, ..Context::default() };
    let translation = project.translate(&context).map_err(|errors| anyhow!("{errors:?}"))?;
    Ok(DeploymentRequest {
        project: Some(translation.record),
        ..request(project.name(), project.files(), translation.objects)
    })
}

fn source(file: &Path) -> Source {
    Source { files: vec![file.to_owned()], ..Source::default() }
}

fn request(stack: &str, files: &Project, objects: Objects) -> DeploymentRequest {
    DeploymentRequest {
        stack: stack.to_owned(),
        source: Some(deployment_request::Source::File(objects.into())),
        files: Some(files.kept_files()),
        ..DeploymentRequest::default()
    }
}

async fn submit(backend: &Backend, request: DeploymentRequest) -> anyhow::Result<Deployment> {
    // An empty part ends the request.
    let parts = [request.encode_to_vec(), Vec::new()];
    let parts = stream::iter(parts.map(|data| DeploymentRequestPart { data: data.into() }));
    let plan = backend.deployments().submit_deployment(parts).await?.into_inner();
    plan.deployment.context("the reply has no deployment")
}

async fn wait(backend: &Backend, mut deployment: Deployment) -> anyhow::Result<()> {
    let mut version = 0;
    while deployment.finished_at.is_none() {
        let Deployment { stack, number, .. } = deployment;
        let request = WaitDeploymentRequest { stack, number, version };
        let reply = backend.deployments().wait_deployment(request).await?.into_inner();
        version = reply.version;
        deployment = reply.deployment.context("the reply has no deployment")?;
    }
    ensure!(deployment.state() == DeploymentState::Complete, "{}", deployment.error);
    Ok(())
}

/// Imports a self-signed certificate for the site, so that the demo contacts no CA.
async fn import_certificate(backend: &Backend) -> anyhow::Result<()> {
    let mut params = rcgen::CertificateParams::new([SITE.to_owned()])?;
    params.not_before = OffsetDateTime::now_utc() - Duration::HOUR;
    params.not_after = params.not_before + CERTIFICATE_LIFETIME;
    let key = rcgen::KeyPair::generate()?;
    let pem = params.self_signed(&key)?.pem() + &key.serialize_pem();
    let request = ImportCertificateRequest { pem, ..Default::default() };
    backend.certificates().import_certificate(request).await?;
    Ok(())
}
