//! The stack `shop`: a web service behind the proxy, PostgreSQL on a local volume, and a scheduled
//! job. All run in a busybox image, with programs of the real machine mounted into it.

use std::{path::Path, time::Duration};

use serde_json::{Value, json};

use crate::blog;

/// A pull fails at once, so engines use their local copy.
pub const IMAGE: &str = "127.0.0.1:1/busybox:latest";
pub const SITE: &str = "shop.example.org";
pub const VOLUME: &str = "shop_data";
pub const DATABASE_PORT: u16 = 5432;
pub const BACKUP_SCHEDULE: &str = "*/5 * * * *";
pub const JOB_INTERVAL: Duration = Duration::from_secs(15);
/// The observer's answer to a starting task that is to exit.
pub const EXIT_ANSWER: &str = "exit";
const WEB_REPLICAS: usize = 3;

/// Each answer is the host name of the container, which is the beginning of its ID.
pub const WEB_SERVER: &str =
    "mkdir /www; hostname > /www/index.html; exec httpd -f -p 8080 -h /www";
const DATABASE_SERVER: &str = r#"PATH=/bin:$(ls -d /usr/lib/postgresql/*/bin | tail -n 1)
    run="/usr/bin/setpriv --reuid=65534 --regid=65534 --clear-groups"
    if ! test -f $PGDATA/PG_VERSION; then
        chown 65534 $PGDATA && $run initdb -A trust --wal-segsize=1 || exit
        echo host all all all trust >> $PGDATA/pg_hba.conf; sync $PGDATA/pg_hba.conf
    fi
    exec $run postgres -h 0.0.0.0 -k /dev/shm -c shared_buffers=8MB -c max_wal_size=8MB"#;
const HOST_PATHS: [&str; 4] = ["/usr", "/lib", "/lib64", "/etc/passwd"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Service {
    Web,
    Blog,
    Database,
    Job,
    Proxy,
}

/// A revision of the web service.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Revision {
    Good,
    Crashing,
    MissingImage,
    /// Its tasks run, so its deployment succeeds, and the proxy answers 502.
    NotListening,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Order {
    StartFirst,
    StopFirst,
}

impl Service {
    pub const ALL: [Service; 5] =
        [Service::Web, Service::Blog, Service::Database, Service::Job, Service::Proxy];

    pub fn name(self) -> &'static str {
        match self {
            Service::Web => "shop_web",
            Service::Blog => "blog_web",
            Service::Database => "shop_db",
            Service::Job => "shop_job",
            Service::Proxy => "skep-proxy_traefik",
        }
    }

    pub fn named(name: &str) -> Option<Service> {
        Service::ALL.into_iter().find(|service| service.name() == name)
    }

    /// The name that visitors request.
    pub fn site(self) -> Option<&'static str> {
        match self {
            Service::Web => Some(SITE),
            Service::Blog => Some(blog::SITE),
            Service::Database | Service::Job | Service::Proxy => None,
        }
    }

    pub fn replicas(self, machines: usize) -> usize {
        match self {
            Service::Web => WEB_REPLICAS,
            Service::Blog | Service::Database | Service::Job => 1,
            Service::Proxy => machines,
        }
    }
}

impl Revision {
    pub fn name(self) -> &'static str {
        match self {
            Revision::Good => "good",
            Revision::Crashing => "crashing",
            Revision::MissingImage => "missing image",
            Revision::NotListening => "not listening",
        }
    }
}

impl Order {
    pub fn name(self) -> &'static str {
        match self {
            Order::StartFirst => "start-first",
            Order::StopFirst => "stop-first",
        }
    }
}

/// The Compose file. Each run of the job requests `/job` at the observer.
pub fn shop(number: u64, revision: Revision, order: Order, observer_url: &str) -> Value {
    let (image, script) = match revision {
        Revision::Good => (IMAGE, WEB_SERVER),
        Revision::Crashing => (IMAGE, "exit 3"),
        Revision::MissingImage => ("127.0.0.1:1/missing:latest", WEB_SERVER),
        Revision::NotListening => (IMAGE, "exec sleep 1000000"),
    };
    let web = json!({
        "image": image,
        "command": reporting_shell(Service::Web, "$REVISION/none", script, observer_url),
        "environment": { "REVISION": number.to_string() },
        "stop_signal": "SIGKILL",
        "networks": ["skep-proxy"],
        "deploy": {
            "replicas": WEB_REPLICAS,
            "update_config": { "order": order.name() },
            "labels": { "skep.https": format!("{SITE}:8080"), "skep.drain-delay": "1s" },
        },
    });
    let paths = HOST_PATHS.into_iter().filter(|path| Path::new(path).exists());
    let mounts = paths.map(|path| format!("{path}:{path}:ro")).chain(["data:/data".to_owned()]);
    let database = json!({
        "image": IMAGE,
        "command": shell(DATABASE_SERVER),
        "environment": { "PGDATA": "/data" },
        "stop_signal": "SIGINT",
        "volumes": Vec::from_iter(mounts),
        // The ingress mesh and virtual IPs need IPVS, which the kernel may lack.
        "ports": [{ "target": DATABASE_PORT, "published": DATABASE_PORT, "mode": "host" }],
        "deploy": { "endpoint_mode": "dnsrr", "labels": {
            "skep.volume-backup": "stop",
            "skep.volume-backup.schedule": BACKUP_SCHEDULE,
        } },
    });
    let job = json!({
        "image": IMAGE,
        "command": shell(&format!("timeout 10 wget -q -O /dev/null {observer_url}/job; exit 0")),
        "deploy": {
            "mode": "replicated-job",
            "restart_policy": { "condition": "none" },
            "labels": { "skep.cron": format!("@every {}s", JOB_INTERVAL.as_secs()) },
        },
    });
    json!({
        "services": { "web": web, "db": database, "job": job },
        "networks": { "skep-proxy": { "external": true } },
        "volumes": { "data": {} },
    })
}

/// An addition to the proxy's Compose file that mounts Traefik, which saves a large import.
pub fn traefik_mount(program: &Path) -> Value {
    let mount = format!("{}:/traefik:ro", program.display());
    json!({ "services": { "traefik": { "entrypoint": ["/traefik"], "volumes": [mount] } } })
}

/// A command that tells the observer what the container has started with, and then runs `script`.
/// `version` expands to the numbers of the revision and of the secret, with a slash between them.
pub fn reporting_shell(service: Service, version: &str, script: &str, observer_url: &str) -> Value {
    let name = service.name();
    shell(&format!(
        r#"report="timeout 2 wget -q -O - {observer_url}/start/{name}/$(date +%s)/{version}"
        answer=$($report) || {{ until $report; do sleep 2; done & }}
        test "$answer" = {EXIT_ANSWER} && exit 4
        {script}"#
    ))
}

fn shell(script: &str) -> Value {
    json!(["/bin/sh", "-c", script.replace('$', "$$")])
}
