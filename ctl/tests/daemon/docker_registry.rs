//! Debian's `docker-registry` on loopback, with TLS and a password.

use std::{
    fs,
    process::{Child, Command},
    time::Duration,
};

use aws_lc_rs::digest::{SHA256, digest};
use serde_json::{Value, json};
use skep_testkit::{
    command::run,
    requirements::{missing_programs, skipped},
    wait::until_blocking,
};

/// The only account, as `USER:PASSWORD`.
pub const ACCOUNT: &str = "ann:secret";
/// The `htpasswd` line of `ACCOUNT`, with its bcrypt hash.
const HTPASSWD: &str = "ann:$2b$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW\n";
const CONFIG: &str = "version: 0.1
storage: { filesystem: { rootdirectory: data } }
http: { addr: '127.0.0.1:0', tls: { certificate: cert.pem, key: key.pem } }
";
const AUTHENTICATION: &str = "auth: { htpasswd: { realm: test, path: htpasswd } }\n";
pub const DOCKER_IMAGE: &str = "application/vnd.docker.distribution.manifest.v2+json";
pub const OCI_IMAGE: &str = "application/vnd.oci.image.manifest.v1+json";
const OCI_INDEX: &str = "application/vnd.oci.image.index.v1+json";

/// A running registry with the repository `app`.
pub struct DockerRegistry {
    process: Child,
    folder: tempfile::TempDir,
    /// `HOST:PORT`.
    pub addr: String,
}

impl DockerRegistry {
    /// Starts a registry. Returns `None` if the test has to be skipped.
    pub fn start() -> Option<DockerRegistry> {
        DockerRegistry::with_config(&format!("{CONFIG}{AUTHENTICATION}"))
    }

    /// Like [`DockerRegistry::start`], for one that needs no login.
    pub fn start_public() -> Option<DockerRegistry> {
        DockerRegistry::with_config(CONFIG)
    }

    fn with_config(config: &str) -> Option<DockerRegistry> {
        if skipped(missing_programs("tests with a registry", &["docker-registry", "curl"])) {
            return None;
        }
        let folder = tempfile::tempdir().unwrap();
        let tls = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        for (name, content) in [
            ("config.yml", config),
            ("htpasswd", HTPASSWD),
            ("cert.pem", &tls.cert.pem()),
            ("key.pem", &tls.signing_key.serialize_pem()),
        ] {
            fs::write(folder.path().join(name), content).unwrap();
        }
        let log_path = folder.path().join("log");
        let log = fs::File::create(&log_path).unwrap();
        let mut command = Command::new("docker-registry");
        command.args(["serve", "config.yml"]).current_dir(folder.path());
        let process = command.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap();
        let mut registry = DockerRegistry { process, folder, addr: String::new() };
        let addr = until_blocking("the registry listens", Duration::from_secs(60), || {
            let log = fs::read_to_string(&log_path).unwrap();
            let rest = log.split_once("listening on ").and_then(|(_, rest)| rest.split_once(','));
            rest.map(|(addr, _)| addr.to_owned()).ok_or_else(|| log.clone())
        });
        registry.addr = addr.unwrap();
        Some(registry)
    }

    /// Pushes an image without layers. Each `version` gives another digest. Returns its descriptor.
    pub fn push_image(&self, tag: &str, kind: &str, architecture: &str, version: u32) -> Value {
        let config =
            json!({ "architecture": architecture, "os": "linux", "author": version.to_string() });
        self.push_config(tag, kind, &config)
    }

    /// Like [`DockerRegistry::push_image`], with this configuration.
    pub fn push_config(&self, tag: &str, kind: &str, config: &Value) -> Value {
        let config = config.to_string();
        let url = format!("https://{}/v2/app/blobs/uploads/", self.addr);
        let head = self.curl(&["--request", "POST", "--include", &url]);
        let upload = head.lines().find_map(|line| line.strip_prefix("Location: ")).unwrap();
        let blob = "application/octet-stream";
        self.put(&format!("{upload}&digest={}", sha256(&config)), blob, &config);
        let config_kind = match kind {
            OCI_IMAGE => "application/vnd.oci.image.config.v1+json",
            _ => "application/vnd.docker.container.image.v1+json",
        };
        let config = descriptor(config_kind, &config);
        let manifest =
            json!({ "schemaVersion": 2, "mediaType": kind, "config": config, "layers": [] });
        self.push_manifest(tag, kind, &manifest)
    }

    /// Pushes an index with an image for each `OS/ARCHITECTURE`. Returns its descriptor.
    pub fn push_index(&self, tag: &str, platforms: &[&str]) -> Value {
        let images = platforms.iter().map(|platform| {
            let (os, architecture) = platform.split_once('/').unwrap();
            let mut image = self.push_image("part", OCI_IMAGE, architecture, 0);
            image["platform"] = json!({ "architecture": architecture, "os": os });
            image
        });
        let images = Vec::from_iter(images);
        let index = json!({ "schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": images });
        self.push_manifest(tag, OCI_INDEX, &index)
    }

    /// Stops the registry, so that it refuses connections.
    pub fn stop(&mut self) {
        // The registry may have been stopped already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }

    fn push_manifest(&self, tag: &str, kind: &str, manifest: &Value) -> Value {
        let manifest = manifest.to_string();
        self.put(&format!("https://{}/v2/app/manifests/{tag}", self.addr), kind, &manifest);
        descriptor(kind, &manifest)
    }

    fn put(&self, url: &str, kind: &str, body: &str) {
        let kind = format!("Content-Type: {kind}");
        self.curl(&["--request", "PUT", "--header", &kind, "--data-binary", body, url]);
    }

    fn curl(&self, arguments: &[&str]) -> String {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--show-error", "--fail-with-body", "--http1.1", "--noproxy", "*"]);
        curl.args(["--cacert", "cert.pem", "--user", ACCOUNT]).args(arguments);
        run(curl.current_dir(self.folder.path())).unwrap()
    }
}

impl Drop for DockerRegistry {
    fn drop(&mut self) {
        self.stop();
    }
}

fn descriptor(kind: &str, content: &str) -> Value {
    json!({ "mediaType": kind, "digest": sha256(content), "size": content.len() })
}

fn sha256(content: &str) -> String {
    let hash = digest(&SHA256, content.as_bytes());
    hash.as_ref().iter().fold("sha256:".to_owned(), |text, byte| format!("{text}{byte:02x}"))
}
