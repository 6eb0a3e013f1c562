//! Where the API is served: a port with TLS, and sockets for a group.

use std::{
    fs,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
    process::Command,
};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    SanType,
};
use skep_testkit::{
    command::run,
    requirements::{missing, missing_programs, skipped},
    skepd_process::{PROCESS_LIMIT, Skepd, SkepdOptions},
};
use tempfile::TempDir;

use super::client::socket;
use crate::managers::support::skepd;

/// A CA with its certificate, and a certificate for a server or a client with its key, as files.
pub struct Certificates(TempDir);

impl Certificates {
    pub fn create() -> Certificates {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: String| fs::write(folder.path().join(name), text).unwrap();
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        write("ca.pem", params.self_signed(&key).unwrap().pem());
        let ca = Issuer::new(params, key);
        for (name, usage) in [
            ("server", ExtendedKeyUsagePurpose::ServerAuth),
            ("client", ExtendedKeyUsagePurpose::ClientAuth),
        ] {
            let key = KeyPair::generate().unwrap();
            let mut params = CertificateParams::default();
            params.subject_alt_names = vec![SanType::IpAddress("127.0.0.1".parse().unwrap())];
            params.distinguished_name.push(DnType::CommonName, name);
            params.extended_key_usages = vec![usage];
            write(&format!("{name}.pem"), params.signed_by(&key, &ca).unwrap().pem());
            write(&format!("{name}-key.pem"), key.serialize_pem());
        }
        Certificates(folder)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }
}

/// `docker node ls` with the options of a connection.
fn node_ls(options: &[(&str, &Path)], port: &str) -> Result<String, String> {
    let mut command = Command::new("docker");
    if !options.is_empty() {
        command.arg("--tlsverify");
    }
    for (option, file) in options {
        command.arg(option).arg(file);
    }
    command.args(["--host", port, "node", "ls", "--format", "{{.Hostname}}"]);
    // The certificates of the user who runs the test do not count.
    command.env("DOCKER_CERT_PATH", "/nonexistent").env_remove("DOCKER_TLS_VERIFY");
    run(&mut command).map_err(|error| error.to_string())
}

/// The port that the system chose, from the log.
async fn port(manager: &Skepd, kind: &str) -> String {
    let found = manager.wait_for("its port", PROCESS_LIMIT, async |manager| {
        let log = manager.log();
        let line = log.lines().find(|line| line.contains("127.0.0.1:") && line.contains(kind));
        let rest = line.and_then(|line| line.split("127.0.0.1:").nth(1));
        let port = rest.map(|rest| rest.chars().take_while(char::is_ascii_digit).collect());
        port.map(|port: String| format!("tcp://127.0.0.1:{port}")).ok_or(log)
    });
    found.await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_with_tls_takes_only_clients_with_a_certificate() {
    if skipped(missing("clients of Docker's API", &["docker"])) {
        return;
    }
    let (own, foreign) = (Certificates::create(), Certificates::create());
    let mut options = SkepdOptions::new(skepd(), "manager-1")
        .argument("--docker-api")
        .argument("tcp://127.0.0.1:0");
    for (option, file) in [
        ("--docker-api-tls-cert", "server.pem"),
        ("--docker-api-tls-key", "server-key.pem"),
        ("--docker-api-tls-ca", "ca.pem"),
    ] {
        options = options.argument(option).argument(own.path(file));
    }
    let manager = Skepd::start(options).await.unwrap();
    manager.init().await.unwrap();
    let port = port(&manager, "tls=true").await;

    let (ca, cert, key) = (own.path("ca.pem"), own.path("client.pem"), own.path("client-key.pem"));
    let (other_cert, other_key) = (foreign.path("client.pem"), foreign.path("client-key.pem"));
    let with = |cert: &Path, key: &Path| {
        let options = [("--tlscacert", &*ca), ("--tlscert", cert), ("--tlskey", key)];
        node_ls(&options, &port)
    };
    assert_eq!(with(&cert, &key).as_deref(), Ok("manager-1\n"));
    let refused = with(&other_cert, &other_key).unwrap_err();
    assert!(refused.contains("tls: "), "{refused}");
    let refused = node_ls(&[("--tlscacert", &ca)], &port).unwrap_err();
    assert!(refused.contains("tls: ") || refused.contains("certificate"), "{refused}");
    assert!(node_ls(&[], &port).is_err(), "without TLS");
}

#[tokio::test]
async fn a_port_without_tls_is_for_this_machine_only() {
    for addr in ["tcp://0.0.0.0:0", "tcp://[::]:0"] {
        let options =
            SkepdOptions::new(skepd(), "manager-1").argument("--docker-api").argument(addr);
        let refused = Skepd::start(options).await.err().expect("it does not start").to_string();
        assert!(refused.contains("give --docker-api-tls-cert"), "{refused}");
    }
    if skipped(missing_programs("clients of a plain port", &["curl"])) {
        return;
    }
    let options = SkepdOptions::new(skepd(), "manager-1")
        .argument("--docker-api")
        .argument("tcp://127.0.0.1:0");
    let manager = Skepd::start(options).await.unwrap();
    let addr = port(&manager, "tls=false").await;
    let answer = run(Command::new("curl").args(["--silent", &addr.replace("tcp:", "http:")]));
    assert_eq!(answer.unwrap().trim(), r#"{"message":"page not found"}"#);
}

#[tokio::test]
async fn a_socket_is_for_its_owner_and_the_group_that_is_named() {
    if skipped(missing("groups of sockets", &[])) {
        return;
    }
    let groups = fs::read_to_string("/etc/group").unwrap();
    let fields = |line: &str| line.split(':').map(str::to_owned).collect::<Vec<_>>();
    let other = groups.lines().map(fields).find(|fields| fields[2] != "0").unwrap();
    let number: u32 = other[2].parse().unwrap();
    for (group, expected) in [
        (None, (0o600, 0)),
        (Some(other[0].as_str()), (0o660, number)),
        (Some(other[2].as_str()), (0o660, number)),
    ] {
        let mut options = SkepdOptions::new(skepd(), "manager-1");
        if let Some(group) = group {
            options = options.argument("--docker-api-group").argument(group);
        }
        let manager = Skepd::start(options).await.unwrap();
        let found = fs::metadata(socket(&manager)).unwrap();
        assert_eq!((found.permissions().mode() & 0o777, found.gid()), expected, "{group:?}");
    }
    let options =
        SkepdOptions::new(skepd(), "manager-1").argument("--docker-api-group").argument("no such");
    let refused = Skepd::start(options).await.err().expect("it does not start").to_string();
    assert!(refused.contains(r#"there is no group "no such""#), "{refused}");
}
