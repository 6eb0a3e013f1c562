//! For generated pairs of a base and an override, `skep up` makes the same services as for the one
//! file that `docker compose config` prints.

use std::{fs, path::Path};

use rand::SeedableRng as _;
use skep_compose::{Context, Search, Service, Source, load_project};
use skep_objects::volumes::spec_name;
use skep_proto::swarmkit::secret_reference::Target;

use super::{case::Random, compose::Compose};

const SERVICES: usize = 100;
const DECLARED: &str = "volumes: {one: {}, two: {}}
networks: {front: {}, back: {}}
secrets: {key: {external: true}, token: {external: true}}
";
const SHELL: (&str, &str) = ("FROM_SHELL", "shell");

/// The fields, each with values in all its forms. `%` becomes a number of the service.
const FIELDS: [(&str, &[&str]); 22] = [
    (
        "environment",
        &[
            "[A=1, B=2]",
            "{A: 3, C: ''}",
            "[A]",
            "{B: null}",
            "[FROM_SHELL=file]",
            "[FROM_SHELL]",
            "{FROM_SHELL: }",
        ],
    ),
    ("env_file", &["a.env", "[b.env]", "[b.env, a.env]", "[{path: none.env, required: false}]"]),
    ("labels", &["[a=1, b=2]", "{a: 3}", "[b]", "{c: ''}"]),
    ("command", &["run now", "[serve, -v]", "[]", "null"]),
    ("entrypoint", &["/init", "[sh, -c]"]),
    ("user", &["root", "'1000:1000'"]),
    ("restart", &["always", "'no'", "on-failure:3"]),
    (
        "ports",
        &[
            "['1%:80']",
            "['2%:80', '1%:80/tcp']",
            "[{target: 80, published: '1%'}]",
            "['1%:80/udp']",
        ],
    ),
    (
        "volumes",
        &[
            "['one:/a']",
            "['two:/a:ro']",
            "['/srv:/a/', 'one:/b']",
            "[{type: volume, source: two, target: /b}]",
        ],
    ),
    ("tmpfs", &["/tmp", "[/run, /tmp]", "['/cache:size=1m']"]),
    (
        "networks",
        &[
            "[front]",
            "[back, front]",
            "{front: {aliases: [a%]}}",
            "{front: {aliases: [b%]}, back: }",
        ],
    ),
    (
        "depends_on",
        &[
            "[db]",
            "[cache]",
            "{db: {condition: service_healthy}}",
            "{db: {condition: service_started, required: false}}",
        ],
    ),
    (
        "secrets",
        &[
            "[key]",
            "[token]",
            "[{source: token, target: key}]",
            "[{source: key, target: /run/secrets/key}]",
        ],
    ),
    (
        "healthcheck",
        &[
            "{test: 'true', retries: 2}",
            "{test: [CMD, ok], interval: 5s}",
            "{timeout: 2s}",
            "{disable: true}",
        ],
    ),
    (
        "logging",
        &[
            "{driver: local, options: {max-size: 1m}}",
            "{options: {max-file: '2'}}",
            "{driver: json-file}",
        ],
    ),
    ("extra_hosts", &["['a=10.0.0.1']", "['a:10.0.0.2', 'b:10.0.0.1']", "{b: 10.0.0.3}"]),
    ("dns", &["10.0.0.1", "[10.0.0.2, 10.0.0.1]"]),
    ("cap_add", &["[NET_ADMIN]", "[SYS_TIME, NET_ADMIN]"]),
    ("sysctls", &["[net.core.somaxconn=1]", "{net.core.somaxconn: 2, net.ipv4.ip_forward: 1}"]),
    ("ulimits", &["{nofile: 100}", "{nofile: {soft: 1, hard: 2}}", "{nproc: 10}"]),
    ("stop_grace_period", &["1s", "1m30s"]),
    (
        "deploy",
        &[
            "{labels: [a=1]}",
            "{labels: {a: 2, b: 3}}",
            "{resources: {limits: {memory: 64m}}}",
            "{resources: {limits: {cpus: '0.5'}}}",
        ],
    ),
];

#[test]
fn a_base_and_its_override_give_the_services_of_the_merged_file() {
    let Some(compose) = Compose::find() else { return };
    let seeds = std::env::var("SKEP_COMPOSE_SEEDS").map_or(2, |seeds| seeds.parse().unwrap());
    for seed in 0..seeds {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(folder.path().join(name), text).unwrap();
        let mut random = Random(rand::rngs::StdRng::seed_from_u64(seed));
        let pairs = Vec::from_iter((0..SERVICES).map(|number| pair(&mut random, number)));
        let [base, later] =
            [0, 1].map(|side| String::from_iter(pairs.iter().map(|pair| pair[side].as_str())));
        write("a.env", "A=a\nE=a");
        write("b.env", "B=b\nE=b");
        let others = "  db: {image: a, healthcheck: {test: ok}}\n  cache: {image: a}\n";
        write("compose.yaml", &format!("{DECLARED}services:\n{others}{base}"));
        write("compose.override.yaml", &format!("services:\n{later}"));

        let mut command = compose.command();
        command.current_dir(folder.path()).env(SHELL.0, SHELL.1).args(["-p", "shop", "config"]);
        write("merged.yaml", &skep_testkit::command::run(&mut command).unwrap());
        let [own, merged] = [None, Some("merged.yaml")].map(|file| services(folder.path(), file));
        assert_eq!(own.len(), merged.len());
        let mut differences = String::new();
        for (own, merged) in own.iter().zip(&merged).filter(|pair| pair.0 != pair.1) {
            let key = format!("  {}:", spec_name(&own.spec).trim_start_matches("shop_"));
            let files =
                pairs.iter().find(|[base, _]| base.starts_with(&key)).map(|pair| pair.concat());
            let texts =
                [own, merged].map(|service| format!("{:#?}{:#?}", service.spec, service.after));
            let first =
                texts[0].lines().zip(texts[1].lines()).position(|(a, b)| a != b).unwrap_or(0);
            let around = |text: &String| {
                String::from_iter(
                    text.lines().skip(first.saturating_sub(4)).take(12).map(str::trim),
                )
            };
            differences +=
                &format!("{}{:#?}\n", files.unwrap_or_default(), texts.each_ref().map(around));
        }
        assert!(differences.is_empty(), "seed {seed}:\n{differences}");
    }
}

/// One service in both files.
fn pair(random: &mut Random, number: usize) -> [String; 2] {
    let mut sides = [0, 1].map(|_| format!("  s{number}:\n    image: a\n"));
    for (field, values) in FIELDS {
        if !random.one_in(4) {
            continue;
        }
        let [base, later] =
            [0, 1].map(|_| random.pick(values).replace('%', &format!("{number:03}")));
        let tag = if later == "null" {
            ""
        } else {
            random.pick(&["", "", "", "", "", "", "!override ", "!reset "])
        };
        sides[0] += &format!("    {field}: {base}\n");
        sides[1] += &format!("    {field}: {tag}{later}\n");
    }
    sides
}

fn services(folder: &Path, file: Option<&str>) -> Vec<Service> {
    let env = [(SHELL.0.to_owned(), SHELL.1.to_owned())].into();
    let source =
        Source { files: file.into_iter().map(Into::into).collect(), env, ..Source::default() };
    let search = Search { source, name: Some("shop".into()), working_folder: folder.into() };
    let translated = load_project(&search).unwrap().translate(&Context::default());
    let mut services =
        translated.unwrap_or_else(|errors| panic!("{file:?}: {errors:#?}")).objects.services;
    services.iter_mut().for_each(normalize);
    services.sort_by_key(|service| spec_name(&service.spec).to_owned());
    services
}

/// Removes the differences without a meaning: Compose sorts some lists, and cleans paths.
fn normalize(service: &mut Service) {
    service.after.sort_by_key(|dependency| dependency.service.clone());
    let container = service.spec.task.as_mut().unwrap().container_mut().unwrap();
    container.hosts.sort();
    for mount in &mut container.mounts {
        mount.target = mount.target.trim_end_matches('/').to_owned();
    }
    for Target::File(file) in container.secrets.iter_mut().flat_map(|secret| &mut secret.target) {
        file.name = file.name.trim_start_matches("/run/secrets/").to_owned();
    }
}
