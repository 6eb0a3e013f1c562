//! The services of a history, and what their data must be.

use rand::{RngExt as _, rngs::StdRng};
use skep_objects::{backups::data_names, labels};
use skep_proto::swarmkit::{
    Annotations, ContainerSpec, Mount, ReplicatedService, ServiceSpec, TaskSpec,
    mount::{BindOptions, Type},
    service_spec::Mode,
    task_spec::Runtime,
};

use crate::plan::pick;

/// The volume whose data the dump has.
pub const DUMPED_VOLUME: &str = "blog_data";

/// Data that its user wants back together.
#[derive(Clone, Debug)]
pub struct Application {
    pub service: &'static str,
    /// The names of the application's data, as `skep backup status` shows them.
    pub names: Vec<&'static str>,
    /// Whether it works only on data of one moment. Its backups then stop or pause it.
    pub is_stopped: bool,
    /// Whether it is paused each hour, with the default retention.
    pub is_hourly: bool,
}

impl Application {
    pub fn is_dumped(&self) -> bool {
        self.names == [DUMPED_VOLUME]
    }
}

/// The name of a volume, or the host path in a name.
pub fn place(name: &str) -> String {
    data_names::path(name).map_or_else(|| name.to_owned(), |path| path.display().to_string())
}

/// Three stacks, with random labels.
pub fn random(rng: &mut StdRng, is_hourly: bool) -> (Vec<ServiceSpec>, Vec<Application>) {
    let mut shop = vec!["shop_data", "shop_wal"];
    shop.extend(rng.random_bool(0.5).then_some("shop_db:/srv/shop"));
    let media = vec!["media_app:/srv/media"];
    let stops_media = rng.random_bool(0.5);
    let mode = |mode: &str| vec![(labels::VOLUME_BACKUP, mode.to_owned())];

    let blog = pick(rng, &[[DUMPED_VOLUME, "blog_uploads"], ["blog_uploads", DUMPED_VOLUME]]);
    let mut dump = vec![
        (labels::VOLUME_BACKUP_COMMAND, "dump | gzip".to_owned()),
        (labels::VOLUME_BACKUP_DRILL_LOAD, "load".to_owned()),
    ];
    let mut specs = Vec::new();
    if rng.random_bool(0.7) {
        dump.push((labels::VOLUME_BACKUP_DUMP_OF, format!("/mnt/{DUMPED_VOLUME}")));
    }
    if rng.random_bool(0.3) {
        specs.push(spec(rng, "blog_worker", &["blog_uploads"], mode("files")));
    }
    specs.push(spec(rng, "blog_db", &blog, dump));
    let paused =
        [mode("pause"), vec![(labels::VOLUME_BACKUP_SCHEDULE, "0 3 * * *".into())]].concat();
    let pauses_shop = stops_media && shop.len() == 2;
    let shop_labels = match (is_hourly, pauses_shop) {
        (true, _) => mode("pause"),
        (false, true) => paused,
        (false, false) => mode("stop"),
    };
    let mut shop_spec = spec(rng, "shop_db", &shop, shop_labels);
    if is_hourly {
        shop_spec.annotations.get_or_insert_default().labels.remove(labels::VOLUME_BACKUP_KEEP);
    }
    specs.push(shop_spec);
    specs.push(spec(rng, "media_app", &media, mode(if stops_media { "stop" } else { "files" })));
    let applications = vec![
        Application { service: "shop_db", names: shop, is_stopped: true, is_hourly },
        Application {
            service: "media_app",
            names: media,
            is_stopped: stops_media,
            is_hourly: false,
        },
        Application {
            service: "blog_db",
            names: vec![DUMPED_VOLUME],
            is_stopped: false,
            is_hourly: false,
        },
        Application {
            service: "blog_db",
            names: vec!["blog_uploads"],
            is_stopped: false,
            is_hourly: false,
        },
    ];
    (specs, applications)
}

fn spec(rng: &mut StdRng, name: &str, data: &[&str], mut all: Vec<(&str, String)>) -> ServiceSpec {
    let keep = pick(rng, &["last=1", "daily=3", "last=2,weekly=2,monthly=2"]);
    all.push((labels::VOLUME_BACKUP_KEEP, keep.into()));
    all.push((labels::STACK, name.split('_').next().unwrap_or_default().into()));
    all.push((labels::VOLUME_BACKUP_TIMEOUT, "10000h".into()));
    all.extend(rng.random_bool(0.3).then(|| (labels::VOLUME_BACKUP_DRILL, "0 13 * * 3".into())));

    let mount = |name: &&str| {
        let source = place(name);
        let is_path = source.starts_with('/');
        Mount {
            r#type: if is_path { Type::Bind } else { Type::Volume }.into(),
            target: format!("/mnt/{}", source.trim_start_matches('/')),
            bind_options: is_path
                .then(|| BindOptions { createmountpoint: true, ..Default::default() }),
            source,
            ..Default::default()
        }
    };
    let mounts = data.iter().map(mount).collect();
    let container = ContainerSpec { image: "image".into(), mounts, ..Default::default() };

    let labels = all.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
    ServiceSpec {
        annotations: Some(Annotations { name: name.into(), labels, ..Default::default() }),
        task: Some(
            TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() }.into(),
        ),
        mode: Some(Mode::Replicated(ReplicatedService { replicas: 1 })),
        ..Default::default()
    }
}
