use skep_proto::swarmkit::{ConfigReference, FileTarget, Mount, TaskSpec, task_spec::Runtime};

use super::*;

/// Each word is an argument, `mount:TARGET`, `config:TARGET`, or a variable.
pub fn traefik(text: &str) -> TraefikOptions {
    let mut container = ContainerSpec::default();
    for word in text.split_whitespace() {
        if let Some(target) = word.strip_prefix("mount:") {
            container.mounts.push(Mount { target: target.into(), ..Default::default() });
        } else if let Some(name) = word.strip_prefix("config:") {
            let file = FileTarget { name: name.into(), ..Default::default() };
            let target = Some(config_reference::Target::File(file));
            container.configs.push(ConfigReference { target, ..Default::default() });
        } else if word.starts_with("TRAEFIK_") {
            container.env.push(word.into());
        } else {
            container.args.push(word.into());
        }
    }
    let task = TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() };
    TraefikOptions::of(&ServiceSpec { task: Some(task.into()), ..Default::default() }).unwrap()
}

#[test]
fn the_advice_is_for_the_source_that_traefik_reads() {
    for (spec, advice) in [
        ("--providers.swarm", "give it --providers.file.directory=/etc/traefik/skep"),
        ("TRAEFIK_PROVIDERS_SWARM=true", "the variable TRAEFIK_PROVIDERS_FILE_DIRECTORY="),
        ("TRAEFIK_PROVIDERS_SWARM=true --api", "give it --providers"),
        ("--configFile=/conf/a.yml --api", "in /conf/a.yml"),
        ("--configfile /conf/a.yml", "in /conf/a.yml"),
        ("--api mount:/etc/traefik/traefik.toml", "in /etc/traefik/traefik.toml"),
        ("TRAEFIK_PROVIDERS_SWARM=true config:traefik.yml", "in /traefik.yml"),
        ("mount:/etc/traefik/", "in its file in /etc/traefik"),
        ("mount:/etc/traefik --entryPoints.web.address=:80", "give it --providers"),
        ("config:/etc/traefik/dynamic.yml --api", "give it --providers"),
        ("TRAEFIK_HOST=a.org", "of its image"),
        ("", "of its image"),
    ] {
        let found = traefik(spec).file_provider_advice();
        assert!(found.contains(advice), "{spec}: {found}");
    }
}

#[test]
fn ignored_options_are_named_without_their_values() {
    let web = "TRAEFIK_ENTRYPOINTS_WEB_ADDRESS=:80";
    for (spec, named, is_offline) in [
        (format!("{web} --providers.file.directory=/a"), "TRAEFIK_ENTRYPOINTS_WEB_ADDRESS;", true),
        (format!("{web} --entrypoints.a.address=:81"), "TRAEFIK_ENTRYPOINTS_WEB_ADDRESS;", false),
        (format!("{web} config:traefik.yml"), "entrypoints.web.address;", false),
        ("--configfile=/a --providers.file.directory=/b".into(), "providers.file.dir", false),
        (format!("{web} --entrypoints.web.address=:80"), "", false),
        ("--providers.swarm TRAEFIK_HOST=a.org".into(), "", false),
        ("--configfile=/a".into(), "", false),
        (web.into(), "", false),
    ] {
        let options = traefik(&spec);
        let warning = options.ignored().unwrap_or_default();
        assert!(warning.contains(named) && warning.is_empty() == named.is_empty(), "{spec}");
        assert!(!warning.contains(":80"), "{warning}");
        assert_eq!(options.has_lost_its_routes(), is_offline, "{spec}");
    }
}

#[test]
fn only_the_resolvers_of_the_source_count() {
    let variable = "TRAEFIK_CERTIFICATESRESOLVERS_LE_ACME_DNSCHALLENGE_PROVIDER=a";
    for (spec, has_resolver, uses_dns) in [
        (variable.to_owned(), true, true),
        (format!("{variable} --api"), false, false),
        ("sh -c traefik '--certificatesResolvers.LE.acme.dnsChallenge'".into(), true, true),
        ("--certificatesresolvers.le.acme.dnschallenge=false".into(), true, false),
        ("--certificatesresolvers.le2.acme.tlschallenge".into(), false, false),
        ("--configfile=/a --certificatesresolvers.le.acme.dnschallenge".into(), true, false),
    ] {
        let options = traefik(&spec);
        let found = (options.has_resolver("le"), options.has_challenge("dnschallenge"));
        assert_eq!(found, (has_resolver, uses_dns), "{spec}");
    }
}
