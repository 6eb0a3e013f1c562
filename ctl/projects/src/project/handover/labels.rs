//! What an adoption changes for the programs that read the labels and names of containers.

use std::{fs, path::Path};

use skep_client::machines::StoredNodes as _;
use skep_ctl_base::connect::Connection;
use skep_docker_client::Config;
use skep_objects::{
    names::hostname,
    service::compose_containers::{KEPT_LABELS, drops_labels},
    task::holder::Fields,
};
use skep_proto::swarmkit::{NodeRole, ServiceSpec, list_nodes_request::Filters};

use super::{
    container::ComposeContainer,
    differences::{Difference, sentence},
    machine::Machine,
};

const COMPOSE_PREFIX: &str = "com.docker.compose.";
/// Labels that are not compared with the file: Compose's own, those that move to the service, and
/// those of an earlier image, which some updaters copy.
const UNCOMPARED_PREFIXES: [&str; 3] = [COMPOSE_PREFIX, "skep.", "org.opencontainers."];
const TRAEFIK_PREFIX: &str = "traefik.";
const ROUTERS_PREFIX: &str = "traefik.http.routers.";
/// The paths at which Traefik looks for its configuration, without the extension.
const TRAEFIK_FILES: [&str; 2] = ["/etc/traefik/traefik", "/traefik"];
const TRAEFIK_FILE_BYTES_MAX: u64 = 1 << 20;
/// The field of a default rule that has the name of the container.
const CONTAINER_NAME: &str = ".ContainerName";

/// Describes the labels of a container that its service would lack, or have with other values.
pub fn changed(
    container: &ComposeContainer,
    image: &Config,
    spec: &ServiceSpec,
    remedy: &str,
) -> Option<Difference> {
    let next = &spec.container()?.labels;
    let changed = container.config.labels.iter().filter(|(name, value)| {
        let next = next.get(*name).or(image.labels.get(*name));
        next != Some(*value) && !UNCOMPARED_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
    });
    let what = sentence("these labels would change", changed.map(|(name, _)| name.to_owned()))?;
    Some(Difference::new(container.key(), what, remedy))
}

/// Describes a label that asks a backup program to stop the container while it copies the data,
/// such as `docker-volume-backup.stop-during-backup`.
pub fn stopped_for_backups(container: &ComposeContainer) -> Option<Difference> {
    let asks_for_stop = |(name, value): &(&str, &str)| {
        let has_word = |word: &str| name.split(['.', '-', '_']).any(|it| it == word);
        has_word("stop") && has_word("backup") && !value.eq_ignore_ascii_case("false")
    };
    let (name, _) = container.labels().find(asks_for_stop)?;
    let what = format!(
        "its label {name} lets a program stop it for backups, but a stopped task is replaced within seconds, so they could be damaged"
    );
    let remedy = "use Skep's backups, which pause or stop a service; remove the label, and run 'docker compose up -d'";
    Some(Difference::new(container.key(), what, remedy))
}

/// Describes a manager under which tasks would lack the labels of Compose, if a container on this
/// machine can read labels.
pub async fn of_older_manager(
    mut connection: &Connection,
    machine: &Machine,
) -> Option<Difference> {
    let reader =
        machine.containers.iter().find(|it| it.socket_mount().is_some() && it.is_running())?;
    let filters = Filters { roles: vec![NodeRole::Manager.into()], ..Filters::default() };
    // A deployer may not list nodes, and the deployment reports any other failure.
    let managers = connection.list_stored(filters).await.ok()?;
    let older = managers.iter().find(|node| drops_labels(node))?;
    let what = format!(
        "it may read the labels of Compose, which tasks lack while the manager {} is stock or older",
        hostname(older)
    );
    Some(Difference::new(reader.name(), what, "first upgrade all managers"))
}

/// Describes the routes that would change because a Traefik among `all` reads something of a
/// container that its task lacks.
pub fn read_by_traefik(
    all: &[ComposeContainer],
    container: &ComposeContainer,
    spec: &ServiceSpec,
) -> Option<Difference> {
    let labels = spec.container()?.labels.iter();
    let labels = Vec::from_iter(labels.map(|(name, value)| (name.to_lowercase(), value.as_str())));
    let enable = labels.iter().find(|(name, _)| name == "traefik.enable");
    let enable = enable.map(|(_, value)| value.eq_ignore_ascii_case("true"));
    let has_rule = |router: &str| {
        labels.iter().any(|(name, _)| *name == format!("{ROUTERS_PREFIX}{router}.rule"))
    };
    let routers = labels.iter().filter_map(|(name, _)| name.strip_prefix(ROUTERS_PREFIX));
    let routers = Vec::from_iter(routers.filter_map(|rest| rest.split('.').next()));
    let has_own_rules = !routers.is_empty() && routers.into_iter().all(has_rule);

    // Traefik sees a guest's real container, which has only Traefik's labels and Compose's.
    let is_guest = Fields::of(spec.task.as_deref()).is_some_and(|it| it.network_of.is_some());
    let is_lost = |name: &&str| {
        let is_on_holder = is_guest && !name.to_lowercase().starts_with(TRAEFIK_PREFIX);
        !KEPT_LABELS.contains(name) && (is_on_holder || name.starts_with(COMPOSE_PREFIX))
    };
    let lost = Vec::from_iter(container.labels().map(|(name, _)| name).filter(is_lost));
    let lost_in = |setting: &str| {
        let mut quoted = setting.split(['"', '`', '\\']);
        quoted.find(|word| lost.contains(word)).map(|name| format!("the label {name}"))
    };

    all.iter().filter(|other| other.is_running()).find_map(|traefik| {
        let settings = Settings::of(traefik);
        let is_exposed = !settings.get("exposedbydefault").to_lowercase().contains("false");
        if !enable.unwrap_or(is_exposed) {
            return None;
        }

        let (name, key, rule) = (traefik.name(), container.key(), settings.get("defaultrule"));
        if let Some(read) = lost_in(&settings.get("constraints")) {
            let what = format!("{name} selects containers by {read}, which it would not see");
            return Some(Difference::new(key, what, "select by a label that begins with traefik."));
        }
        let own_name = rule.contains(CONTAINER_NAME).then(|| "the container's name".to_owned());
        let read = own_name.or_else(|| lost_in(&rule)).filter(|_| !has_own_rules)?;
        let what = format!("the default rule of {name} reads {read}, so its site would change");
        let router = key.replace('.', "-");
        let remedy = format!("write its rule into the label {ROUTERS_PREFIX}{router}.rule");
        Some(Difference::new(key, what, remedy))
    })
}

/// The arguments, the variables and the lines of the configuration file of what may be a Traefik.
struct Settings(Vec<String>);

impl Settings {
    fn of(container: &ComposeContainer) -> Settings {
        let arguments = Vec::from_iter(container.command());
        let mut lines = Vec::new();
        let mut files = Vec::new();
        for (at, argument) in arguments.iter().enumerate() {
            // The value of an option follows an equals sign, or is the next argument.
            let next = arguments.get(at + 1).copied().filter(|next| !next.starts_with("--"));
            let (name, value) = argument.split_once('=').unwrap_or((argument, next.unwrap_or("")));
            match name.to_lowercase() {
                name if name == "--configfile" => files.push(value.to_owned()),
                name if name.contains("--providers.docker.") => {
                    lines.push(format!("{name}={value}"));
                }
                _ => {}
            }
        }
        let own = container.variables().filter(|it| it.0.starts_with("TRAEFIK_PROVIDERS_DOCKER_"));
        lines.extend(own.map(|(name, value)| format!("{name}={value}")));

        for file in TRAEFIK_FILES {
            files.extend(["toml", "yaml", "yml"].map(|extension| format!("{file}.{extension}")));
        }
        if let Some(content) = files.iter().find_map(|file| read_mounted(container, file)) {
            let active = content.lines().filter(|line| !line.trim_start().starts_with('#'));
            lines.extend(active.map(str::to_owned));
        }
        Settings(lines)
    }

    /// Returns the lines that set the option with this name, which is in lower case.
    fn get(&self, option: &str) -> String {
        let sets_it = |line: &&String| line.to_lowercase().contains(option);
        self.0.iter().filter(sets_it).map(String::as_str).collect()
    }
}

/// Reads a file that a container has from a mount.
fn read_mounted(container: &ComposeContainer, file: &str) -> Option<String> {
    container.mounts.iter().find_map(|mount| {
        let rest = Path::new(file).strip_prefix(&mount.destination).ok()?;
        let mut path = mount.source.clone();
        path.extend(rest);
        path.metadata().ok().filter(|it| it.is_file() && it.len() <= TRAEFIK_FILE_BYTES_MAX)?;
        fs::read_to_string(path).ok()
    })
}

#[cfg(test)]
mod tests {
    use serde_json::Value;
    use skep_docker_client::typed;

    use serde_json::json;
    use skep_proto::swarmkit::{ContainerSpec, TaskSpec, task_spec::Runtime};

    use super::*;

    const BY_NAME: &str = "--providers.docker.defaultRule=Host(`{{ .ContainerName }}.org`)";

    fn spec(labels: &Value) -> ServiceSpec {
        let labels = serde_json::from_value(labels.clone()).unwrap();
        let runtime = Some(Runtime::Container(ContainerSpec { labels, ..Default::default() }));
        let task = TaskSpec { runtime, ..Default::default() };
        ServiceSpec { task: Some(task.into()), ..Default::default() }
    }

    fn differs(traefik: Value, mut labels: Value) -> bool {
        let spec = spec(&labels);
        labels["com.docker.compose.service"] = "web".into();
        labels["com.docker.compose.image"] = "1234".into();
        let container = ComposeContainer(typed(&json!({ "Config": { "Labels": labels } })));
        let mut traefik = ComposeContainer(typed(&traefik));
        traefik.0.state.running = true;
        read_by_traefik(&[traefik], &container, &spec).is_some()
    }

    #[test]
    fn only_a_route_that_rests_on_something_lost_is_a_difference() {
        let by =
            |name| format!("--providers.docker.defaultrule={{{{ index .Labels \"{name}\" }}}}");
        let hidden = "--providers.docker.exposedByDefault=false";
        let selected = "--providers.docker.constraints=Label(`zone`, `public`)";
        let guest = r#"{"NetworkOf":"shop_vpn"}"#;
        for (arguments, labels, expected) in [
            (json!([]), json!({}), false),
            (json!([by("com.docker.compose.service")]), json!({}), false),
            (json!([by("com.docker.compose.image")]), json!({}), true),
            (json!([BY_NAME]), json!({}), true),
            (json!(["--providers.docker.defaultRule", "{{.ContainerName}}"]), json!({}), true),
            (json!([BY_NAME]), json!({ "traefik.enable": "false" }), false),
            (json!([BY_NAME, hidden]), json!({}), false),
            (json!([BY_NAME, hidden]), json!({ "traefik.enable": "true" }), true),
            (json!([BY_NAME]), json!({ "traefik.http.routers.a.rule": "Host(`a`)" }), false),
            (json!([BY_NAME]), json!({ "traefik.http.routers.a.tls": "true" }), true),
            (json!([selected]), json!({ "zone": "public" }), false),
            (json!([selected]), json!({ "zone": "public", "skep.container": guest }), true),
        ] {
            let traefik = json!({ "Config": { "Cmd": arguments } });
            assert_eq!(differs(traefik, labels.clone()), expected, "{arguments} {labels}");
        }
    }

    #[test]
    fn the_default_rule_is_also_found_in_a_variable_and_in_a_mounted_file() {
        let variable = "TRAEFIK_PROVIDERS_DOCKER_DEFAULTRULE={{ .ContainerName }}";
        assert!(differs(json!({ "Config": { "Env": [variable] } }), json!({})));

        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("traefik.yml");
        for (start, expected) in [("", true), ("# ", false)] {
            fs::write(&file, format!("  {start}defaultRule: '{{{{ .ContainerName }}}}'")).unwrap();
            for (source, target) in [(folder.path(), "/etc/traefik"), (&file, "/traefik.yml")] {
                let traefik = json!({ "Mounts": [{ "Source": source, "Destination": target }] });
                assert_eq!(differs(traefik, json!({})), expected, "{target}");
            }
        }
    }

    #[test]
    fn a_label_that_stops_the_container_for_a_backup_is_a_difference() {
        for (name, value, expected) in [
            ("docker-volume-backup.stop-during-backup", "true", true),
            ("docker-volume-backup.stop-during-backup", "shop", true),
            ("nautical-backup.stop-before-backup", "False", false),
            ("docker-volume-backup.archive-pre", "pg_dumpall", false),
            ("skep.volume-backup", "stop", false),
        ] {
            let container =
                ComposeContainer(typed(&json!({ "Config": { "Labels": { name: value } } })));
            assert_eq!(stopped_for_backups(&container).is_some(), expected, "{name}={value}");
        }
    }

    #[test]
    fn only_labels_of_the_user_are_compared() {
        let labels = json!({
            "com.docker.compose.image": "1", "skep.https": "a.org", "of.image": "1",
            "kept": "1", "lost": "1", "other": "1",
        });
        let container = ComposeContainer(typed(&json!({ "Config": { "Labels": labels } })));
        let image = json!({ "Config": { "Labels": { "of.image": "1" } } });
        let next = spec(&json!({ "kept": "1", "other": "2", "new": "1" }));

        let difference =
            changed(&container, &typed(&image["Config"]), &next, "").unwrap().to_string();

        assert!(difference.contains("these labels would change: lost, other;"), "{difference}");
    }
}
