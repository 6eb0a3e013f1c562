//! Lists what Skep does for the services of a project, and Compose does not.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use skep_compose::{Search, relative, shell_word};
use skep_ctl_base::{connect::Connection, errors::Failure, objects::Stored as _};
use skep_ctl_operations::repository;
use skep_deployer::content::listed;
use skep_objects::{
    backups::BackupPolicy,
    https,
    images::auto_update,
    labels,
    service::cron::{CRONJOB_ENABLE, is_scheduled},
    settings::ServiceSettings,
};
use skep_proto::swarmkit::ServiceSpec;

use super::WayBack;
use crate::project::{
    choice,
    handover::{compose_config::Config, differences::Difference, options, setup::real_path},
};

impl WayBack {
    /// Lists the features that would end with the stack.
    pub(super) async fn lost_features(
        &self,
        connection: &Connection,
        config: &Config,
    ) -> Result<Vec<Difference>, Failure> {
        let has_repository = match repository::summary(connection).await {
            Ok(_) => true,
            Err(failure) if repository::is_absent(&failure) => false,
            Err(failure) => return Err(failure),
        };

        let stack = self.project.name();
        let scheduled = self.scheduled_keys(config);
        let mut found = Vec::from_iter(scheduled.iter().map(|key| lost_schedule(key, config)));
        for service in &self.services {
            let key = choice::key(stack, service.name());
            let lost = service.spec.iter().flat_map(|spec| lost_with(spec, has_repository));
            found.extend(lost.map(|(what, remedy)| Difference::new(key, what, remedy)));
        }

        let stored = &self.record.stored_variables;
        if !stored.is_empty() && self.plain_compose.config().await.ok().as_ref() != Some(config) {
            let what =
                format!("the next 'docker compose up' would lack the stored {}", stored.join(", "));
            found.push(Difference::new(stack, what, variables_remedy(stack, &self.env_file)));
        }
        Ok(found)
    }

    /// Returns the keys of the scheduled jobs. The files decide where the swarm has no service, as
    /// after `skep down`.
    pub(super) fn scheduled_keys(&self, config: &Config) -> BTreeSet<String> {
        let has_schedule = |key: &&String| {
            let service = &config.0["services"][key.as_str()];
            [&service["labels"], &service["deploy"]["labels"]].into_iter().any(|all| {
                let is_enabled = all[CRONJOB_ENABLE].as_str().map(labels::boolean);
                all[labels::CRON].is_string() || is_enabled == Some(Ok(true))
            })
        };
        let live = self.services.iter().filter(|service| is_scheduled(service));
        let live = live.map(|service| choice::key(self.project.name(), service.name()).to_owned());
        config.keys().filter(has_schedule).cloned().chain(live).collect()
    }
}

fn lost_schedule(key: &str, config: &Config) -> Difference {
    let remedy = format!("let cron run 'docker compose run --rm {}'", shell_word(key));
    // The configuration lacks a service whose profile is not active.
    let service = &config.0["services"][key];
    if service.is_null() || service["profiles"].is_array() {
        return Difference::new(key, "its schedule would end".into(), remedy);
    }
    let what = "its schedule would end, and each later 'docker compose up' would run it";
    Difference::new(key, what.into(), format!("give it a profile, and {remedy}"))
}

/// Returns each feature that ends with a service: the consequence, and the remedy.
fn lost_with(spec: &ServiceSpec, has_repository: bool) -> Vec<(String, &'static str)> {
    let mut lost = Vec::new();
    if has_repository && BackupPolicy::with_repository(spec).is_some() {
        let remedy = "back its data up with another program; the repository keeps what it has";
        lost.push(("its backups would end".into(), remedy));
    }
    if auto_update::schedule(spec).is_some() {
        let remedy = "update it with 'docker compose up --detach --pull always'";
        lost.push(("it would no longer get new images by itself".into(), remedy));
    }
    if ServiceSettings::of(spec).autoscale_max.is_set() {
        let remedy = "write the number that it needs into the file, as 'scale'";
        lost.push(("it would no longer be scaled with its load".into(), remedy));
    }

    let names = BTreeSet::from_iter(https::sites(spec).into_iter().map(|site| site.name));
    if https::is_routed(spec) {
        let what = "its site would go offline, because Skep's proxy serves only services";
        lost.push((what.into(), "give it a port or another proxy"));
    } else if https::router_labels(spec).next().is_some() && !https::is_disabled(spec) {
        let what = "a Traefik that reads the swarm's services would no longer route to it";
        lost.push((what.into(), "give it a port, or a proxy that reads the labels of containers"));
    }
    if !names.is_empty() {
        let names = listed(Vec::from_iter(names), ", ");
        let what = format!("the certificates for {names} would no longer be renewed");
        lost.push((what, "let its next proxy get its own"));
    }
    if https::is_proxy(spec.task.as_deref()) {
        let what = "it would no longer get certificates and routes from Skep";
        lost.push((what.into(), "let it get its own certificates"));
    }
    lost
}

/// Returns the first file from which Compose reads the project's variables, as seen from the
/// working folder.
pub(super) fn env_file(search: &Search) -> PathBuf {
    let source = &search.source;
    let of_shell = || source.env.get("COMPOSE_ENV_FILES")?.split(',').next().map(PathBuf::from);
    let named = source.env_files.first().cloned().or_else(of_shell);
    let file = named.unwrap_or_else(|| real_path(&options::folder(search)).join(".env"));
    match std::env::current_dir() {
        Ok(here) if file.is_absolute() => relative(&real_path(&here), &file),
        _ => file,
    }
}

/// Says how the stored variables get into an env file. They go first, because the file's own values
/// override them, and may refer to them.
fn variables_remedy(stack: &str, file: &Path) -> String {
    let print = format!("skep env ls -p {} --show-values --format env", shell_word(stack));
    let name = shell_word(&file.to_string_lossy());
    if file.exists() {
        // The shell reads the file before it writes it, and the file keeps its owner and mode.
        format!(r#"run 'printf "%s\n" "$({print}; cat < {name})" > {name}'"#)
    } else {
        format!("run '(umask 077; {print} > {name})'")
    }
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{
        Annotations, ContainerSpec, Mount, ReplicatedService, TaskSpec, mount::Type,
        service_spec::Mode, task_spec::Runtime,
    };

    use super::*;

    /// Returns what ends with a service that has these labels and a volume.
    fn consequences(labels: &str, has_repository: bool) -> String {
        let pairs = labels.split_whitespace().filter_map(|label| label.split_once('='));
        let labels = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let (source, target) = ("shop_data".into(), "/data".into());
        let mounts =
            vec![Mount { r#type: Type::Volume.into(), source, target, ..Mount::default() }];
        let runtime = Some(Runtime::Container(ContainerSpec { mounts, ..Default::default() }));
        let spec = ServiceSpec {
            annotations: Some(Annotations {
                name: "shop_web".into(),
                labels,
                ..Default::default()
            }),
            mode: Some(Mode::Replicated(ReplicatedService { replicas: 1 })),
            task: Some(TaskSpec { runtime, ..Default::default() }.into()),
            ..Default::default()
        };
        let lost = lost_with(&spec, has_repository).into_iter().map(|(what, _)| what);
        Vec::from_iter(lost).join("; ")
    }

    #[test]
    fn each_feature_that_ends_is_listed() {
        for (labels, expected) in [
            ("skep.compose=true", "its backups would end"),
            ("skep.volume-backup=files", "its backups would end"),
            ("skep.auto-update=true", "no longer get new images"),
            ("skep.autoscale.max=3", "no longer be scaled"),
            ("skep.https=shop.test", "its site would go offline"),
            ("skep.https=shop.test", "certificates for shop.test would no longer be renewed"),
            ("traefik.http.routers.web.rule=Host(`shop.test`)", "would no longer route to it"),
        ] {
            let found = consequences(labels, true);
            assert!(found.contains(expected), "{labels}: {found}");
        }
    }

    #[test]
    fn a_feature_that_is_off_is_not_listed() {
        assert_eq!(consequences("skep.compose=true", false), "");
        for labels in [
            "skep.compose=true skep.volume-backup=off",
            "skep.auto-update=false",
            "traefik.enable=false traefik.http.routers.web.rule=Host(`shop.test`)",
        ] {
            assert_eq!(consequences(labels, true), "", "{labels}");
        }
    }
}
