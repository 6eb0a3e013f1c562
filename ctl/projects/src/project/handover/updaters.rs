//! Finds the programs that replace containers when their images change, such as Watchtower. A task
//! names its image by a digest, so they find no update for it. If they do replace its container,
//! Skep starts another one beside theirs.

use super::{container::ComposeContainer, differences::Difference};

/// The labels in which an image has its own name.
const NAME_LABELS: [&str; 3] =
    ["org.opencontainers.image.title", "org.opencontainers.image.source", "org.label-schema.name"];

/// Parts of the names of programs that often have Docker's socket, and update nothing.
const READERS: [&str; 12] = [
    "autoheal",
    "backup",
    "caddy",
    "diun",
    "dozzle",
    "glances",
    "homepage",
    "kuma",
    "monitor",
    "portainer",
    "proxy",
    "traefik",
];

struct Updater {
    /// Parts of the name of its image or its program.
    names: &'static [&'static str],
    /// The beginnings of the names of its variables, and the labels of its images.
    marks: &'static [&'static str],
    /// The label that turns it on or off for a container.
    switch: Option<&'static str>,
    /// Reads from its settings which containers it replaces.
    reach: fn(&ComposeContainer) -> Reach,
}

enum Reach {
    /// It only reports new images.
    Nothing,
    /// It replaces the containers whose switch is on.
    Enabled,
    /// It replaces the containers whose switch is not off.
    All,
}

const UPDATERS: [Updater; 4] = [
    Updater {
        names: &["watchtower"],
        marks: &["WATCHTOWER_", "com.centurylinklabs.watchtower"],
        switch: Some("com.centurylinklabs.watchtower.enable"),
        reach: reach_of_watchtower,
    },
    Updater {
        names: &["whats-up-docker", "wud"],
        marks: &["WUD_"],
        switch: Some("wud.watch"),
        reach: reach_of_wud,
    },
    Updater {
        names: &["ouroboros"],
        marks: &[],
        switch: Some("com.ouroboros.enable"),
        reach: |it| {
            if is_on(it, "LABELS_ONLY", &["--labels-only", "-M"]) {
                Reach::Enabled
            } else {
                Reach::All
            }
        },
    },
    Updater {
        names: &["updater", "auto-update", "autoupdate", "dockcheck", "dockwatch", "tugtainer"],
        marks: &[],
        switch: None,
        reach: |_| Reach::All,
    },
];

/// Lists the updaters among `all` containers of a machine that replace those of the `project`.
pub fn differences(all: &[ComposeContainer], project: &[ComposeContainer]) -> Vec<Difference> {
    let running = Vec::from_iter(all.iter().filter(|container| container.is_running()));
    let kind_of = |program: &ComposeContainer| UPDATERS.iter().position(|kind| kind.is(program));

    let mut found = Vec::new();
    for (index, updater) in UPDATERS.iter().enumerate() {
        let known = running.iter().filter(|it| reaches_engine(it) && kind_of(it) == Some(index));
        let mut programs = Vec::from_iter(known.map(|it| (*it, (updater.reach)(it))));
        if programs.is_empty() {
            // A container with the switch on shows that an updater is meant to run, whatever its
            // name. Programs that only read usually have the socket read-only.
            let may_write =
                |it: &&&ComposeContainer| it.socket_mount().is_some_and(|it| it.is_writable);
            let unknown = running.iter().filter(may_write).filter(|it| kind_of(it).is_none());
            let unknown = unknown.filter(|it| !has_name(it, &READERS));
            programs.extend(unknown.map(|it| (*it, Reach::Enabled)));
        }
        for (program, reach) in programs {
            found.extend(updater.difference(program, &reach, all, project));
        }
    }
    found
}

impl Updater {
    fn is(&self, program: &ComposeContainer) -> bool {
        let has_variable = |mark: &&str| program.variables().any(|it| it.0.starts_with(mark));
        has_name(program, self.names)
            || self.marks.iter().any(|mark| has_variable(mark) || program.label(mark) == "true")
    }

    fn difference(
        &self,
        program: &ComposeContainer,
        reach: &Reach,
        all: &[ComposeContainer],
        project: &[ComposeContainer],
    ) -> Option<Difference> {
        // An updater whose arguments name containers leaves the others alone.
        let is_named =
            |it: &ComposeContainer| program.command().skip(1).any(|word| word == it.name());
        let has_list = all.iter().any(is_named);
        let is_replaced = |container: &&ComposeContainer| {
            let switch = self.switch.map_or("", |label| container.label(label)).to_lowercase();
            let is_reached = match reach {
                Reach::Nothing => false,
                Reach::Enabled => switch == "true",
                Reach::All => switch != "false",
            };
            is_reached && (!has_list || is_named(container))
        };
        let mut keys =
            Vec::from_iter(project.iter().filter(is_replaced).map(ComposeContainer::key));
        keys.sort_unstable();
        keys.dedup();
        if keys.is_empty() {
            return None;
        }

        let what = format!(
            "it can replace the containers of {}, which would get no more updates, or run twice",
            keys.join(", ")
        );
        let remove = format!("run 'docker stop {}' and remove it from its file", program.name());
        let end = match self.switch {
            Some(label) => format!(
                "Then give them '{label}=false' and run 'docker compose up -d', or {remove}"
            ),
            None => format!("Then {remove}"),
        };
        let remedy = format!("let Skep update them, with the label 'skep.auto-update=true'. {end}");
        Some(Difference::new(program.name(), what, remedy))
    }
}

/// Whether a container has Docker's socket, or the address of a proxy for it.
fn reaches_engine(container: &ComposeContainer) -> bool {
    let is_address = |name: &str| {
        ["DOCKER_HOST", "DOCKER_SOCKETS"].contains(&name)
            || name.starts_with("WUD_WATCHER_") && name.ends_with("_HOST")
    };
    container.socket_mount().is_some()
        || container.variables().any(|(name, _)| is_address(name))
        || container.command().any(|word| word.contains("tcp://"))
}

/// Whether the name of a container's image or program has one of these parts.
fn has_name(container: &ComposeContainer, parts: &[&str]) -> bool {
    let image = container.config.image.split('@').next().unwrap_or_default();
    let program = container.path.as_str();
    let names = [image, program].into_iter().chain(NAME_LABELS.map(|it| container.label(it)));
    let mut names = names.filter_map(|name| name.rsplit('/').next()?.split(':').next());
    names.any(|name| parts.iter().any(|part| name.to_lowercase().contains(part)))
}

/// Whether a program has a setting on, by its variable or by one of its options.
fn is_on(program: &ComposeContainer, variable: &str, options: &[&str]) -> bool {
    let is_true = |value: &str| value == "1" || value.eq_ignore_ascii_case("true");
    program.variables().any(|(name, value)| name == variable && is_true(value))
        || program.command().any(|word| {
            let (option, value) = word.split_once('=').unwrap_or((word, "true"));
            options.contains(&option) && is_true(value)
        })
}

fn reach_of_watchtower(program: &ComposeContainer) -> Reach {
    if is_on(program, "WATCHTOWER_MONITOR_ONLY", &["--monitor-only", "-m"]) {
        Reach::Nothing
    } else if is_on(program, "WATCHTOWER_LABEL_ENABLE", &["--label-enable", "-e"]) {
        Reach::Enabled
    } else {
        Reach::All
    }
}

/// What's Up Docker replaces containers only with the trigger `docker` or `dockercompose`.
fn reach_of_wud(program: &ComposeContainer) -> Reach {
    let is_opt_in = |(name, value): (&str, &str)| {
        name.ends_with("_WATCHBYDEFAULT") && value.eq_ignore_ascii_case("false")
    };
    if !program.variables().any(|(name, _)| name.starts_with("WUD_TRIGGER_DOCKER")) {
        Reach::Nothing
    } else if program.variables().any(is_opt_in) {
        Reach::Enabled
    } else {
        Reach::All
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_docker_client::typed;

    use super::*;

    const ON: &str = "com.centurylinklabs.watchtower.enable=true";
    const OFF: &str = "com.centurylinklabs.watchtower.enable=false";

    /// Builds a container from words: its image, `rw` or `ro` for the socket, variables in
    /// capitals, labels with dots, and arguments.
    fn container(name: &str, words: &str) -> ComposeContainer {
        let mut words = words.split_whitespace();
        let mut config = json!({ "Image": words.next(), "Entrypoint": ["/app"], "Labels": {} });
        let (mut mounts, mut variables, mut arguments) = (Vec::new(), Vec::new(), Vec::new());
        for word in words {
            match word.split_once('=') {
                Some((name, value)) if name.contains('.') => config["Labels"][name] = value.into(),
                Some(_) if word.starts_with(char::is_uppercase) => variables.push(word),
                None if ["rw", "ro"].contains(&word) => {
                    mounts.push(json!({ "Source": "/var/run/docker.sock", "RW": word == "rw" }));
                }
                _ => arguments.push(word),
            }
        }
        (config["Env"], config["Cmd"]) = (json!(variables), json!(arguments));
        let state = json!({ "Running": true });
        ComposeContainer(typed(
            &json!({ "Name": name, "Config": config, "Mounts": mounts, "State": state }),
        ))
    }

    #[test]
    fn only_a_program_that_would_replace_a_container_of_the_project_is_a_difference() {
        for (program, label, expected) in [
            ("containrrr/watchtower:1 ro", "", true),
            ("containrrr/watchtower DOCKER_HOST=tcp://proxy:2375", "", true),
            ("mirror/tool rw com.centurylinklabs.watchtower=true", "", true),
            ("mirror/tool rw WATCHTOWER_CLEANUP=true", "", true),
            ("mirror/tool rw", ON, true),
            ("watchtower", ON, false),
            ("watchtower rw", OFF, false),
            ("watchtower rw --monitor-only", ON, false),
            ("watchtower rw --monitor-only=false", "", true),
            ("watchtower rw WATCHTOWER_LABEL_ENABLE=true", "", false),
            ("watchtower rw --label-enable", ON, true),
            ("watchtower rw --interval 30 other", "", false),
            ("watchtower rw other db", "", true),
            ("getwud/wud rw", "", false),
            ("getwud/wud rw WUD_TRIGGER_DOCKER_ALL_PRUNE=true", "", true),
            ("getwud/wud rw WUD_TRIGGER_DOCKER_ALL_PRUNE=true", "wud.watch=false", false),
            ("pyouroboros/ouroboros rw", "", true),
            ("qmcgaw/ddns-updater", "", false),
            ("traefik:v3 rw", ON, false),
            ("mirror/tool ro", ON, false),
            ("portainer/portainer-ce rw", ON, false),
            ("mirror/tool rw", "", false),
        ] {
            let db = container("db", &format!("postgres {label}"));
            let all = [db, container("program", program), container("other", "nginx")];
            let found = differences(&all, &all[..1]);
            assert_eq!(found.len(), usize::from(expected), "{program} {label}");
        }
    }
}
