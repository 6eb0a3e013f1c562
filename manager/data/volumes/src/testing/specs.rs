//! Services that mount the volume `data`.

use skep_proto::swarmkit::{Driver, restart_policy::RestartCondition, task_spec::Runtime};
pub use skep_test_swarm::{CRASHES, EXITS, MISSING, STOPS_SLOWLY};

use super::*;

/// Exits without having written.
pub const IDLES: &str = "idles";
/// An image whose digest begins like this crashes, or is missing.
pub const CRASHING_DIGEST: &str = "sha256:dead";
pub const MISSING_DIGEST: &str = "sha256:0000";

pub const STICKY: &str = "skep.sticky=true";
pub const STOPS: &str = "skep.stop-volume-users=60s";

pub struct Spec(pub ServiceSpec);

pub fn service(name: &str) -> Spec {
    without_mounts(name).volume("data")
}

/// A service that has opted out of sticky placement, so it pins no volume.
pub fn unsticky(name: &str) -> Spec {
    service(name).label("skep.sticky=false")
}

/// A service of the Compose project `shop`.
pub fn of_project(name: &str) -> Spec {
    without_mounts(name).label("com.docker.stack.namespace=shop").label("skep.compose=true")
}

/// A member of its data group.
pub fn member(name: &str) -> Spec {
    of_project(name).label("skep.data-group=files")
}

fn without_mounts(name: &str) -> Spec {
    let task =
        TaskSpec { runtime: Some(Runtime::Container(Default::default())), ..Default::default() };
    let spec = ServiceSpec {
        annotations: Some(Annotations { name: name.into(), ..Default::default() }),
        task: Some(task.into()),
        ..Default::default()
    };
    Spec(spec).image("image").replicas(1)
}

pub fn database() -> Spec {
    service("db").label(STICKY)
}

/// A job that only reads the volume.
pub fn job(name: &str, image: &str) -> Spec {
    writing_job(name, image).container(|container| container.mounts[0].readonly = true)
}

pub fn writing_job(name: &str, image: &str) -> Spec {
    let mode = Mode::ReplicatedJob(ReplicatedJob { max_concurrent: 1, total_completions: 1 });
    service(name).image(image).mode(mode).never_restarted()
}

/// Returns the spec of the restore job that the manual describes.
pub fn restore_job(image: &str) -> Spec {
    writing_job("restore", image)
        .label(STOPS)
        .label("skep.cron=@yearly")
        .label("skep.cron.suspend=true")
}

impl Spec {
    /// Takes `KEY=VALUE`.
    pub fn label(mut self, text: &str) -> Spec {
        let (key, value) = text.split_once('=').unwrap();
        self.0.annotations.get_or_insert_default().labels.insert(key.into(), value.into());
        self
    }

    pub fn mode(mut self, mode: Mode) -> Spec {
        self.0.mode = Some(mode);
        self
    }

    pub fn replicas(self, replicas: u64) -> Spec {
        self.mode(Mode::Replicated(ReplicatedService { replicas }))
    }

    pub fn image(self, image: &str) -> Spec {
        self.container(|container| container.image = image.into())
    }

    pub fn grace_period(self, seconds: u64) -> Spec {
        let period = Duration::from_secs(seconds).try_into().ok();
        self.container(|container| container.stop_grace_period = period)
    }

    pub fn stop_signal(self, signal: &str) -> Spec {
        self.container(|container| container.stop_signal = signal.into())
    }

    pub fn volume(self, name: &str) -> Spec {
        self.mount(mount::Type::Volume, name)
    }

    pub fn mount(self, kind: mount::Type, source: &str) -> Spec {
        let target = format!("/mnt/{}", source.trim_start_matches('/'));
        let mount =
            Mount { r#type: kind.into(), source: source.into(), target, ..Default::default() };
        self.container(|container| container.mounts.push(mount))
    }

    /// A writable bind mount whose source may be created.
    pub fn folder(self, path: &str) -> Spec {
        let options = mount::BindOptions { createmountpoint: true, ..Default::default() };
        self.mount(mount::Type::Bind, path).container(|container| {
            container.mounts.last_mut().unwrap().bind_options = Some(options)
        })
    }

    /// A volume of the `local` driver with these options.
    pub fn volume_with(self, name: &str, options: &[(&str, &str)]) -> Spec {
        let options = options.iter().map(|&(key, value)| (key.into(), value.into())).collect();
        let driver_config = Some(Driver { name: "local".into(), options });
        let options = mount::VolumeOptions { driver_config, ..Default::default() };
        self.volume(name).container(|container| {
            container.mounts.last_mut().unwrap().volume_options = Some(options);
        })
    }

    /// Changes the last mount.
    pub fn read_only(self) -> Spec {
        self.container(|container| container.mounts.last_mut().unwrap().readonly = true)
    }

    /// A job that ends at once.
    pub fn once(self) -> Spec {
        let mode = Mode::ReplicatedJob(ReplicatedJob { max_concurrent: 1, total_completions: 1 });
        self.image(EXITS).mode(mode).never_restarted()
    }

    pub fn on(self, node: &str) -> Spec {
        let constraint = format!("node.id=={node}");
        self.task(|task| task.placement.get_or_insert_default().constraints.push(constraint))
    }

    pub fn never_restarted(self) -> Spec {
        self.task(|task| task.restart.get_or_insert_default().set_condition(RestartCondition::None))
    }

    pub fn restart_attempts(self, attempts: u64) -> Spec {
        let condition = RestartCondition::Any.into();
        let policy = RestartPolicy { condition, max_attempts: attempts, ..Default::default() };
        self.task(|task| task.restart = Some(policy))
    }

    fn task(mut self, change: impl FnOnce(&mut TaskSpec)) -> Spec {
        change(self.0.task.as_mut().unwrap());
        self
    }

    fn container(self, change: impl FnOnce(&mut ContainerSpec)) -> Spec {
        self.task(|task| match &mut task.runtime {
            Some(Runtime::Container(container)) => change(container),
            _ => unreachable!("all specs are of containers"),
        })
    }
}
