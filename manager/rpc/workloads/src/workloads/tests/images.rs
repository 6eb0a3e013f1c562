use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use skep_objects::images::image_cleanup;
use skep_proto::skep::{DiskSpace, ImageCommand, NodeImage, NodeImages, NodeReport};
use skep_resource_usage::Reports;
use skep_rpc_data::images::{self, Cleaner, Nodes};
use skep_work::{Activity, failures};
use tonic::Status;

use super::*;

/// A node whose disk has room for 20 images.
#[derive(Clone, Default)]
struct SmallDisk {
    images: Arc<Mutex<Vec<String>>>,
    is_broken: Arc<AtomicBool>,
}

impl SmallDisk {
    fn space(&self) -> Option<DiskSpace> {
        let free_bytes =
            20_u64.checked_sub(self.images.lock().len() as u64).expect("the disk is full");
        Some(DiskSpace { total_bytes: 20, free_bytes, ..Default::default() })
    }

    fn pull(&self, name: &str) {
        self.images.lock().push(name.to_owned());
    }

    /// Starts the node's reports and the leader's loop.
    fn start(world: &World) -> SmallDisk {
        let (disk, reports) = (SmallDisk::default(), Reports::default());
        let group = Arc::new(TestGroup::of(&["manager"]));
        tokio::spawn(images::run(Cleaner::new(
            world.store.clone(),
            group,
            reports.clone(),
            disk.clone(),
        )));
        let (id, reported) =
            (world.store.view().all::<Node>().next().unwrap().id.clone(), disk.clone());
        tokio::spawn(async move {
            loop {
                reports.put(
                    id.as_str().into(),
                    NodeReport { image_disk: reported.space(), ..Default::default() },
                );
                pass(5).await;
            }
        });
        disk
    }
}

#[async_trait::async_trait]
impl Nodes for SmallDisk {
    async fn images(&self, _: &str, command: ImageCommand) -> Result<NodeImages, Status> {
        if self.is_broken.load(Ordering::Relaxed) {
            return Err(Status::unavailable("Docker does not answer"));
        }
        self.images.lock().retain(|name| *name != command.remove_id);
        let image = |name: &String| NodeImage {
            id: name.clone(),
            references: vec![name.clone()],
            was_used: !name.starts_with("foreign"),
            ..Default::default()
        };
        let images = self.images.lock().iter().map(image).collect();
        Ok(NodeImages { images, disk: self.space() })
    }
}

#[tokio::test(start_paused = true)]
async fn old_images_go_only_for_space_and_never_those_that_a_rollback_needs() {
    let world = World::new().await;
    let disk = SmallDisk::start(&world);
    world.create("idle", labelled("idle", "docker.io/library/idle", 0, &[])).await;
    world.create("web", labelled("web", "web:0", 1, &[])).await;
    ["idle:latest", "foreign:1", "web:0"].iter().for_each(|name| disk.pull(name));
    for release in 1..=50 {
        let name = format!("web:{release}");
        world.update("web", |spec| set_image(spec, &name)).await;
        disk.pull(&name);
        pass(20).await;
        if release == 15 {
            assert_eq!(disk.images.lock().len(), 18, "it is off by default");
            world.set_cluster_label(image_cleanup::LABEL, "80%").await;
        }
    }
    let from = |oldest: u32| {
        let releases = (oldest..=50).map(|release| format!("web:{release}"));
        Vec::from_iter(["idle:latest".into(), "foreign:1".into()].into_iter().chain(releases))
    };
    assert_eq!(*disk.images.lock(), from(38), "15 images are below the limit");

    world.set_cluster_label(image_cleanup::LABEL, "1%").await;
    pass(100).await;
    assert_eq!(*disk.images.lock(), from(41), "a service has ten revisions");
}

#[tokio::test(start_paused = true)]
async fn a_failing_cleanup_is_recorded_until_it_succeeds_or_is_not_needed() {
    failures::record_in_thread();
    let world = World::new().await;
    let disk = SmallDisk::start(&world);
    // This image is never removed, so the disk stays too full.
    disk.pull("foreign:1");
    world.set_cluster_label(image_cleanup::LABEL, "1%").await;
    for is_repaired in [true, false] {
        disk.is_broken.store(true, Ordering::Relaxed);
        pass(200).await;
        for _ in 0..100 {
            let failing = failures::current().remove(0);
            assert_eq!(failing.activity, Activity::ImageCleanup);
            assert!(failing.text.ends_with("Docker does not answer"), "{failing:?}");
            pass(1).await;
        }
        if is_repaired {
            disk.is_broken.store(false, Ordering::Relaxed);
            pass(61).await;
        } else {
            world.set_cluster_label(image_cleanup::LABEL, "80%").await;
            pass(6).await;
        }
        assert_eq!(failures::current(), []);
    }
}
