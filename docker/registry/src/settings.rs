//! How the Docker Engine of this machine reaches registries: its `daemon.json`, and its folder
//! `certs.d`.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use ipnet::IpNet;
use reqwest::{Certificate, Identity, NoProxy, Proxy, Url};
use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, pem::PemObject as _},
};
use serde::Deserialize;
use zeroize::Zeroizing;

use crate::dns;

/// The variable that names the engine's configuration folder.
const FOLDER_VARIABLE: &str = "SKEP_ENGINE_CONFIG";
const DEFAULT_FOLDER: &str = "/etc/docker";

/// Returns the engine's configuration folder.
pub fn engine_folder() -> PathBuf {
    let named = std::env::var_os(FOLDER_VARIABLE).filter(|folder| !folder.is_empty());
    named.map_or_else(|| DEFAULT_FOLDER.into(), PathBuf::from)
}

/// Why the engine's settings cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    #[error("cannot read {}: {cause}", path.display())]
    Unreadable { path: PathBuf, cause: io::Error },
    #[error("cannot read {}: {cause}", path.display())]
    InvalidJson { path: PathBuf, cause: serde_json::Error },
    /// The message omits the URL, which may contain a password.
    #[error("invalid proxy URL; check HTTPS_PROXY, HTTP_PROXY and daemon.json")]
    InvalidProxy,
    #[error("{} and its .key file are not a PEM certificate and key", .0.display())]
    InvalidIdentity(PathBuf),
}

/// The settings in a configuration folder.
pub struct Settings {
    folder: PathBuf,
    file: DaemonFile,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct DaemonFile {
    registry_mirrors: Option<Vec<String>>,
    insecure_registries: Option<Vec<String>>,
    proxies: Option<Proxies>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct Proxies {
    http_proxy: String,
    https_proxy: String,
    no_proxy: String,
}

/// The trusted roots and the client certificate for TLS connections to a registry.
pub struct Certificates {
    pub roots: Vec<Certificate>,
    pub identity: Option<Identity>,
}

impl Settings {
    /// Reads `daemon.json`. A file that is missing, or that only root may read, gives the defaults.
    /// Blocks.
    pub fn read(folder: &Path) -> Result<Settings, SettingsError> {
        let path = folder.join("daemon.json");
        let file = match fs::read(&path) {
            Ok(text) if text.trim_ascii().is_empty() => DaemonFile::default(),
            Ok(text) => {
                let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&text);
                serde_json::from_slice(text)
                    .map_err(|cause| SettingsError::InvalidJson { path, cause })?
            }
            Err(error) if is_absent(&error) => DaemonFile::default(),
            Err(error) => return Err(unreadable(&path, error)),
        };
        Ok(Settings { folder: folder.to_owned(), file })
    }

    /// Returns the mirrors of Docker Hub, in the order in which they are tried.
    pub fn mirrors(&self) -> Vec<Url> {
        self.file.registry_mirrors.iter().flatten().filter_map(|url| url.parse().ok()).collect()
    }

    /// Whether `insecure-registries` has this `HOST[:PORT]`, or a subnet with an address of `host`.
    pub async fn is_insecure(&self, registry: &str, host: &str) -> bool {
        let entries = || self.file.insecure_registries.iter().flatten();
        if entries().any(|entry| entry.rsplit("://").next() == Some(registry)) {
            return true;
        }
        let subnets: Vec<IpNet> = entries().filter_map(|entry| entry.parse().ok()).collect();
        if subnets.is_empty() {
            return false;
        }
        let addrs = dns::lookup(host.trim_matches(['[', ']']).to_owned()).await.unwrap_or_default();
        addrs.iter().any(|addr| subnets.iter().any(|subnet| subnet.contains(&addr.ip())))
    }

    /// Returns the proxies. As in the engine, a value in `daemon.json` overrides its environment
    /// variable.
    pub fn proxies(&self) -> Result<Vec<Proxy>, SettingsError> {
        let Proxies { http_proxy, https_proxy, no_proxy } =
            self.file.proxies.clone().unwrap_or_default();
        let value = |configured: String, name: &str| {
            let variables = [name.to_owned(), name.to_ascii_lowercase()].map(std::env::var);
            [configured].into_iter().chain(variables.into_iter().flatten()).find(|v| !v.is_empty())
        };
        let exceptions = value(no_proxy, "NO_PROXY").and_then(|list| NoProxy::from_string(&list));
        let http = value(http_proxy, "HTTP_PROXY").map(Proxy::http);
        let https = value(https_proxy, "HTTPS_PROXY").map(Proxy::https);
        let proxies = http.into_iter().chain(https);
        proxies
            .map(|proxy| {
                Ok(proxy.or(Err(SettingsError::InvalidProxy))?.no_proxy(exceptions.clone()))
            })
            .collect()
    }

    /// Reads the CAs of this machine, and from `certs.d/REGISTRY` further CAs (`*.crt`) and the
    /// first client certificate (`NAME.cert` with `NAME.key`). Blocks.
    pub fn certificates(&self, registry: &str) -> Result<Certificates, SettingsError> {
        let folder = self.folder.join("certs.d").join(registry);
        let mut files: Vec<PathBuf> = match fs::read_dir(&folder) {
            Ok(entries) => entries.flatten().map(|entry| entry.path()).collect(),
            Err(error) if is_absent(&error) => Vec::new(),
            Err(error) => return Err(unreadable(&folder, error)),
        };
        files.sort();
        let with_extension = |wanted: &'static str| {
            files.iter().filter(move |path| path.extension().is_some_and(|found| found == wanted))
        };
        let mut roots = rustls_native_certs::load_native_certs().certs;
        for path in with_extension("crt") {
            roots.extend(CertificateDer::pem_slice_iter(&read(path)?).flatten());
        }
        // reqwest would reject the whole list because of one invalid certificate.
        roots.retain(|root| RootCertStore::empty().add(root.clone()).is_ok());
        let roots = roots.iter().filter_map(|root| Certificate::from_der(root).ok()).collect();
        let identity = with_extension("cert").next().map(|path| identity(path)).transpose()?;
        Ok(Certificates { roots, identity })
    }
}

fn identity(certificate: &Path) -> Result<Identity, SettingsError> {
    let (chain, key) = (read(certificate)?, read(&certificate.with_extension("key"))?);
    let pem = Zeroizing::new([&chain[..], b"\n", &key[..]].concat());
    Identity::from_pem(&pem).map_err(|_| SettingsError::InvalidIdentity(certificate.to_owned()))
}

fn read(path: &Path) -> Result<Zeroizing<Vec<u8>>, SettingsError> {
    fs::read(path).map(Zeroizing::new).map_err(|error| unreadable(path, error))
}

fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied)
}

fn unreadable(path: &Path, cause: io::Error) -> SettingsError {
    SettingsError::Unreadable { path: path.to_owned(), cause }
}
