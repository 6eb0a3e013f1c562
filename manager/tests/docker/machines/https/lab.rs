//! Machines with an image of Traefik and a DNS server, which points all names at the first machine.
//! That one also runs the CA.

use std::{
    error::Error,
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
    path::Path,
    sync::Arc,
    time::Duration,
};

use rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned,
    pki_types::{CertificateDer, pem::PemObject as _},
};
use serde_json::json;
use skep_testkit::packages;
use tokio::task::block_in_place;

use crate::docker::machines::machine::{IMAGE, Machine, eventually};

pub const TRAEFIK: &str = "127.0.0.1:1/traefik:latest";
const BINDING_KEY: &str = "c2tlcC10ZXN0LWtleS1mb3ItZXh0ZXJuYWwtYWNjb3VudHM";
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);

pub struct Lab {
    pub machines: Vec<Machine>,
    tls: Arc<ClientConfig>,
}

impl Lab {
    /// The daemons run, and are in no swarm. `/var/lib/root.pem` verifies issued certificates.
    pub async fn start(count: u8) -> Option<Lab> {
        Lab::start_with_resolver(count, "127.0.0.1:53").await
    }

    /// The CA looks names up at this server.
    pub async fn start_with_resolver(count: u8, resolver: &str) -> Option<Lab> {
        Lab::on(Machine::start(count).await?, resolver)
    }

    pub fn on(machines: Vec<Machine>, resolver: &str) -> Option<Lab> {
        let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("clients");
        let (traefik, pebble) =
            block_in_place(|| packages::traefik(&folder).zip(packages::pebble(&folder)))?;
        let (traefik, pebble, first) = (traefik.display(), pebble.display(), &machines[0]);
        let addr = first.host().addr();
        for machine in &machines {
            machine.start_skepd(&[]);
            machine.sh_until("ls skep", "proxy");
            // The image takes the program from the proxy's folder, which saves a large import.
            machine.sh(&format!(
                "ln -f {traefik} skep/proxy/ || cp {traefik} skep/proxy/
                 docker commit -c 'ENTRYPOINT [\"/etc/traefik/skep/traefik\"]' \
                     $(docker create {IMAGE} true) {TRAEFIK} || exit
                 {pebble}/pebble-challtestsrv -dnsserver 127.0.0.1:53 -defaultIPv4 {addr} \
                     -defaultIPv6= -doh= -http01= -https01= -tlsalpn01= > dns.log 2>&1 &"
            ));
        }
        write_ca_files(first);
        // Even with PEBBLE_AUTHZREUSE=0, one renewal in a hundred reuses the last authorization,
        // and has no challenge.
        first.sh(&format!(
            "PEBBLE_VA_NOSLEEP=1 PEBBLE_AUTHZREUSE=0 PEBBLE_WFE_NONCEREJECT=0 \
             {pebble}/pebble -config pebble.json -dnsserver {resolver} > pebble.log 2>&1 &"
        ));
        let root = first.sh_until(
            "curl -sk --noproxy '*' https://127.0.0.1:15000/roots/0 | tee root.pem",
            "END CERTIFICATE",
        );
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(root.as_bytes()).unwrap()).unwrap();
        let tls = ClientConfig::builder_with_provider(skep_ca::provider())
            .with_safe_default_protocol_versions()
            .unwrap();
        let mut tls = tls.with_root_certificates(roots).with_no_client_auth();
        tls.resumption = rustls::client::Resumption::disabled();
        Some(Lab { machines, tls: Arc::new(tls) })
    }

    /// The options for the account.
    pub fn account(&self) -> String {
        format!(
            "--email you@example.org --directory https://{}:14000/dir --ca-file ca.pem \
             --profile long --eab-id test --eab-key-file binding.key",
            self.machines[0].host().addr()
        )
    }

    pub fn enable(&self) {
        self.machines[0].sh(&format!(
            "SKEP_RESOLVE_IMAGE=never skep proxy enable --image {TRAEFIK} {}",
            self.account()
        ));
    }

    /// Creates a web server on port 8080, and returns what the command prints.
    pub fn serve(&self, options: &str) -> String {
        self.machines[0].sh(&format!(
            "skep service create --no-resolve-image --stop-signal KILL --update-monitor 100ms \
             {options} {IMAGE} httpd -f -p 8080 -h /etc"
        ))
    }

    /// The number of requests to the CA whose path begins like this.
    pub fn requests(&self, path: &str) -> usize {
        let log = fs::read_to_string(self.machines[0].host().lib_dir().join("pebble.log")).unwrap();
        log.matches(&format!("POST {path}")).count()
    }

    pub fn orders(&self) -> usize {
        self.requests("/order-plz")
    }

    /// Makes a verified request on a new connection, which must get this status. Returns the
    /// certificate.
    pub fn get(
        &self,
        machine: &Machine,
        name: &str,
        status: u16,
    ) -> Result<Vec<u8>, Box<dyn Error>> {
        let (response, certificate) = self.request(machine, name, "/hostname", "")?;
        if !response.starts_with(&format!("HTTP/1.0 {status}")) {
            return Err(response.into());
        }
        Ok(certificate)
    }

    /// Returns the whole response, and the certificate. Each of the headers ends with CRLF.
    pub fn request(
        &self,
        machine: &Machine,
        name: &str,
        path: &str,
        headers: &str,
    ) -> Result<(String, Vec<u8>), Box<dyn Error>> {
        let tcp = TcpStream::connect_timeout(&(machine.host().addr(), 443).into(), ANSWER_TIMEOUT)?;
        tcp.set_read_timeout(Some(ANSWER_TIMEOUT))?;
        tcp.set_nodelay(true)?;
        let mut stream = StreamOwned::new(
            ClientConnection::new(self.tls.clone(), name.to_owned().try_into()?)?,
            tcp,
        );
        stream.write_all(
            format!("GET {path} HTTP/1.0\r\nHost: {name}\r\n{headers}\r\n").as_bytes(),
        )?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        Ok((response, stream.conn.peer_certificates().unwrap()[0].to_vec()))
    }

    #[track_caller]
    pub fn wait_for(&self, machine: &Machine, name: &str, status: u16) -> Vec<u8> {
        eventually(name, || self.get(machine, name, status))
    }

    #[track_caller]
    pub fn wait_for_renewal(&self, name: &str, old: &[u8]) {
        eventually("a new certificate", || {
            self.get(&self.machines[0], name, 200).ok().filter(|new| new != old).ok_or(name)
        });
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        if std::thread::panicking() && self.machines[0].host().answers() {
            let logs = "tail pebble.log; docker ps -qf name=traefik | xargs -r docker logs -n 20";
            eprintln!("--- logs of the CA and the proxy\n{}", self.machines[0].try_sh(logs).1);
        }
    }
}

fn write_ca_files(machine: &Machine) {
    let own = rcgen::generate_simple_self_signed([machine.host().addr().to_string()]).unwrap();
    let config = json!({ "pebble": {
        "listenAddress": "0.0.0.0:14000",
        "managementListenAddress": "127.0.0.1:15000",
        "certificate": "ca.pem",
        "privateKey": "ca.key",
        "httpPort": 80,
        "tlsPort": 443,
        "keyAlgorithm": "ecdsa",
        "externalAccountBindingRequired": true,
        "externalAccountMACKeys": { "test": BINDING_KEY },
        "profiles": { "long": { "validityPeriod": 7_776_000 }, "short": { "validityPeriod": 150 } },
    } });
    for (name, content) in [
        ("ca.pem", own.cert.pem()),
        ("ca.key", own.signing_key.serialize_pem()),
        ("binding.key", BINDING_KEY.to_owned()),
        ("pebble.json", config.to_string()),
    ] {
        fs::write(machine.host().lib_dir().join(name), content).unwrap();
    }
}
