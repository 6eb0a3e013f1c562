//! Mounts. Volumes have no owner, so their names decide.

use skep_objects::{
    backups::{BackupPolicy, data_names},
    labels,
    quote::bare,
    service::api_role,
    volumes::{
        cluster_volumes::{GROUP_PREFIX, group},
        spec_name,
    },
};
use skep_proto::{
    pairing::is_docker_socket_mount,
    skep::backup_run::Mode,
    swarmkit::{ContainerSpec, Mount, Service, ServiceSpec, Volume, mount::Type},
};
use skep_store::{By, Kind};

use super::{Checked, Checker, never};
use crate::{policy::Exception, scope::stack_of};

/// The one template that is allowed: it becomes a number.
const SLOT_TEMPLATE: &str = "{{.Task.Slot}}";

impl Checker<'_> {
    pub(super) fn mounts(&self, spec: &ServiceSpec, container: &ContainerSpec) -> Checked {
        self.backups(spec, container)?;
        container.mounts.iter().try_for_each(|mount| {
            let is_template = |text: &str| text.replace(SLOT_TEMPLATE, "1").contains("{{");
            never(
                is_template(&mount.source) || is_template(&mount.target),
                "a template in a mount",
            )?;
            let driver =
                mount.volume_options.as_ref().and_then(|options| options.driver_config.as_ref());
            let is_plain = driver.is_none_or(|driver| {
                ["", "local"].contains(&driver.name.as_str()) && driver.options.is_empty()
            });
            never(!is_plain, "a volume with a driver or its options")?;
            match Type::try_from(mount.r#type) {
                // The label itself needs an exception.
                Ok(Type::Bind)
                    if is_docker_socket_mount(mount)
                        && api_role::is_limited(spec.annotations.as_ref()) =>
                {
                    Ok(())
                }
                Ok(Type::Bind) => self.bind(mount),
                Ok(Type::Volume) => {
                    let stops_others = labels::text(spec, labels::STOP_VOLUME_USERS).is_some()
                        && self.policy.shares(Kind::Volume, &mount.source);
                    never(stops_others, "the label skep.stop-volume-users with a shared volume")?;
                    self.volume(&mount.source)
                }
                Ok(Type::Tmpfs) => self.memory_amount(
                    mount.tmpfs_options.as_ref().map_or(0, |options| options.size_bytes),
                    "a tmpfs",
                ),
                Ok(Type::Cluster) => self.cluster_volume(&mount.source),
                Ok(Type::Npipe) | Err(_) => never(true, "a mount of a named pipe"),
            }
        })
    }

    /// Checks the backup labels of a spec. They decide which backups of a volume are deleted, and
    /// can stop all its users. An exception for using the volume allows neither.
    fn backups(&self, spec: &ServiceSpec, container: &ContainerSpec) -> Checked {
        let Some(backups) = BackupPolicy::of_spec(spec) else { return Ok(()) };
        let selection = backups.select(spec.task.as_deref(), spec_name(spec), 1);
        // An exception allows its host paths. The leader checks whom their backup would stop.
        let mut saved = [selection.files, selection.dumped, selection.uncertain].concat();
        saved.retain(|name| data_names::is_volume(name));
        for name in &saved {
            never(
                !self.owns_name(name),
                &format!("a backup of the foreign volume {}", bare(name)),
            )?;
        }
        let is_shared = |mount: &Mount| {
            saved.contains(&mount.source.replace(SLOT_TEMPLATE, "1"))
                && self.policy.shares(Kind::Volume, &mount.source)
        };
        never(
            backups.mode == Mode::Stop && container.mounts.iter().any(is_shared),
            "the label skep.volume-backup=stop with a shared volume",
        )?;
        never(
            backups.mode == Mode::Pause && container.mounts.iter().any(is_shared),
            "the label skep.volume-backup=pause with a shared volume",
        )
    }

    fn bind(&self, mount: &Mount) -> Checked {
        let exception =
            Exception::Bind { path: mount.source.clone(), is_read_only: mount.readonly };
        self.needs(exception, &format!("a bind mount of {}", bare(&mount.source)))?;
        never(
            mount.bind_options.is_some_and(|options| options.propagation != 0),
            "the propagation of mounts",
        )
    }

    /// Other stacks may use any volume of a group, whatever its name.
    fn cluster_volume(&self, source: &str) -> Checked {
        let is_foreign = |volume: &Volume| {
            !group(volume).is_empty() || stack_of(volume).is_some_and(|stack| stack != self.stack)
        };
        let stored = self.tables.find_one::<Volume>(By::Name(source.to_owned()));
        if source.starts_with(GROUP_PREFIX) || stored.is_some_and(|volume| is_foreign(volume)) {
            let what = format!("cluster volume {}", bare(source));
            return self.needs(Exception::Shared(Kind::Volume, source.to_owned()), &what);
        }
        self.volume(source)
    }

    pub(super) fn volume(&self, name: &str) -> Checked {
        if name.is_empty() || self.policy.shares(Kind::Volume, name) {
            return Ok(());
        }
        let is_mounted = |spec: &ServiceSpec| {
            spec.container()
                .is_some_and(|container| container.mounts.iter().any(|mount| mount.source == name))
        };
        let mut others = self
            .tables
            .all::<Service>()
            .filter(|service| stack_of(&***service) != Some(self.stack));
        let why = if !self.owns_name(&name.replace(SLOT_TEMPLATE, "1")) {
            self.foreign_name(&format!("the name of volume {}", bare(name)))
        } else if others
            .any(|service| service.spec.iter().chain(&service.previous_spec).any(is_mounted))
        {
            format!("volume {} is used outside of the stack", bare(name))
        } else {
            return Ok(());
        };
        self.lacks(why, Exception::Shared(Kind::Volume, name.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use skep_proto::{
        skep::StackPolicy,
        swarmkit::{Annotations, TaskSpec, VolumeSpec, service_spec, task_spec::Runtime},
    };
    use skep_store::{Store, solo::lead_alone};

    use super::*;

    #[tokio::test]
    async fn a_deployer_gets_backups_only_of_the_volumes_of_its_stack() {
        let store = Store::system();
        let _leader = lead_alone(&store);
        let exceptions = vec!["volume=blog_data".to_owned(), "volume=shop_media".to_owned()];
        let policy = StackPolicy { stack: "shop".into(), exceptions, ..Default::default() };
        store.update(|tx| skep_records::save(tx, &policy)).await.unwrap();

        let mounts = ["shop_data", "shop_media", "blog_data"].map(|name| Mount {
            r#type: Type::Volume.into(),
            source: name.into(),
            target: format!("/{name}"),
            ..Default::default()
        });
        let container = ContainerSpec { mounts: mounts.into(), ..Default::default() };
        let runtime = Some(Runtime::Container(container.clone()));
        let task = TaskSpec { runtime, ..Default::default() };

        for (mode, only, expected) in [
            ("stop", "/shop_data", None),
            ("files", "/shop_data,/shop_media", None),
            ("off", "/blog_data", None),
            ("files", "/shop_data,/blog_data", Some("the foreign volume blog_data")),
            ("stop", "/shop_media", Some("stop with a shared volume")),
        ] {
            let labels = [(labels::VOLUME_BACKUP, mode), (labels::VOLUME_BACKUP_ONLY, only)];
            let labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
            let spec = ServiceSpec {
                annotations: Some(Annotations { labels, ..Default::default() }),
                task: Some(task.clone().into()),
                mode: Some(service_spec::Mode::Replicated(Default::default())),
                ..Default::default()
            };

            let refusal = Checker::new(&store.view(), "shop").mounts(&spec, &container).err();
            let refusal = refusal.map(|forbidden| forbidden.to_string());
            assert_eq!(refusal.is_some(), expected.is_some(), "{mode} {only}: {refusal:?}");
            assert!(refusal.unwrap_or_default().contains(expected.unwrap_or_default()));
        }
    }

    #[tokio::test]
    async fn groups_foreign_cluster_volumes_and_secret_drivers_need_exceptions() {
        let store = Store::system();
        let _leader = lead_alone(&store);
        let annotations = Some(Annotations { name: "shop_pooled".into(), ..Default::default() });
        let spec = Some(VolumeSpec { annotations, group: "pool".into(), ..Default::default() });
        store
            .update(|tx| tx.create(Volume { id: "id".into(), spec, ..Default::default() }))
            .await
            .unwrap();
        let missing = || {
            let view = store.view();
            let checker = Checker::new(&view, "shop");
            for source in ["shop_db", "blog_db", "group:pool", "shop_pooled"] {
                checker.cluster_volume(source).unwrap();
            }
            checker.secret_driver(Some("vault:latest")).unwrap();
            Vec::from_iter(
                checker.missing.take().iter().map(|missing| missing.exception.to_string()),
            )
        };
        let exceptions = missing();
        assert_eq!(
            exceptions,
            ["volume=blog_db", "volume=group:pool", "volume=shop_pooled", "secret-driver=vault"]
        );
        let policy = StackPolicy { stack: "shop".into(), exceptions, ..Default::default() };
        store.update(|tx| skep_records::save(tx, &policy)).await.unwrap();
        assert_eq!(missing(), [""; 0]);
    }
}
