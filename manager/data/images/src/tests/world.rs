use std::{
    path::PathBuf,
    sync::{Arc, OnceLock, Weak},
    time::{Duration, UNIX_EPOCH},
};

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use parking_lot::Mutex;
use rand::{SeedableRng as _, rngs::StdRng};
use skep_ca::Clock;
use skep_objects::images::swarm_images::{QUOTA_LABEL, pinned};
use skep_oci::{digest, piece};
use skep_proto::{
    skep::{
        CheckBlobsRequest, CopyBlobRequest, MissingBlobs, PutSwarmImageRequest, SwarmImage,
        UploadBlobRequest, image_files_server::ImageFiles as _,
    },
    swarmkit::{
        Annotations, Cluster, ClusterSpec, ContainerSpec, Service, ServiceSpec, TaskSpec,
        task_spec::Runtime,
    },
};
use skep_raft_group::testing::TestGroup;
use skep_records::{
    Typed,
    testing::{Flaw, store_unreadable},
};
use skep_store::{Store, solo::lead_alone};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};
use tonic::{Request, Status};

use crate::{Images, ImagesConfig, Inner, Peers, Pieces, error::Result, files::Key};

const NODES: [&str; 3] = ["a", "b", "c"];

#[derive(Default)]
struct Network {
    managers: OnceLock<Vec<Weak<Inner>>>,
    down: Mutex<Vec<&'static str>>,
    copies: Mutex<usize>,
}

impl Network {
    fn at(&self, addr: &str) -> std::result::Result<Images, Status> {
        let index = NODES.iter().position(|node| addr.starts_with(node)).unwrap();
        let manager = self.managers.get().unwrap()[index].upgrade();
        let manager = manager.filter(|_| !self.down.lock().contains(&NODES[index]));
        manager.map(Images).ok_or_else(|| Status::unavailable("down"))
    }
}

#[async_trait::async_trait]
impl Peers for Network {
    async fn copy(
        &self,
        addr: &str,
        request: CopyBlobRequest,
    ) -> std::result::Result<Pieces, Status> {
        *self.copies.lock() += 1;
        Ok(self.at(addr)?.copy_blob(Request::new(request)).await?.into_inner())
    }

    async fn check(
        &self,
        addr: &str,
        request: CheckBlobsRequest,
    ) -> std::result::Result<MissingBlobs, Status> {
        tokio::task::yield_now().await;
        Ok(self.at(addr)?.check(request).await?)
    }
}

pub struct World {
    pub store: Store,
    /// The first one leads.
    pub managers: Vec<Images>,
    /// The raft group, as each manager sees it.
    pub groups: Vec<Arc<TestGroup>>,
    /// How far the date is ahead.
    pub date_offset: Arc<Mutex<Duration>>,
    network: Arc<Network>,
    _folder: tempfile::TempDir,
    _solo: Box<dyn Send>,
}

impl World {
    pub async fn new() -> World {
        let began = Instant::now();
        let date_offset = Arc::new(Mutex::new(Duration::ZERO));
        let offset = date_offset.clone();
        let now = move || UNIX_EPOCH + Duration::from_secs(1000) + began.elapsed() + *offset.lock();
        let store = Store::new(Arc::new(now.clone()), StdRng::seed_from_u64(1));
        let (network, folder) = (Arc::<Network>::default(), tempfile::tempdir().unwrap());

        let mut groups = Vec::new();
        let managers = Vec::from_iter((0..NODES.len()).map(|index| {
            let mut nodes = NODES;
            nodes.rotate_left(index);
            groups.push(Arc::new(TestGroup::of(&nodes)));
            Images::new(ImagesConfig {
                store: store.clone(),
                group: groups[index].clone(),
                clock: Clock::from_fn(now.clone()),
                peers: network.clone(),
                folder: folder.path().join(nodes[0]),
                restic_cache: folder.path().join("cache"),
            })
        }));
        network.managers.get_or_init(|| managers.iter().map(|it| Arc::downgrade(&it.0)).collect());

        World {
            _solo: Box::new(lead_alone(&store)),
            store,
            managers,
            groups,
            date_offset,
            network,
            _folder: folder,
        }
    }

    /// Another process with the folder of this manager.
    pub fn restarted(&self, manager: usize) -> Images {
        let config = &self.managers[manager].0.config;
        Images::new(ImagesConfig {
            store: config.store.clone(),
            group: config.group.clone(),
            clock: config.clock.clone(),
            peers: config.peers.clone(),
            folder: config.folder.clone(),
            restic_cache: config.restic_cache.clone(),
        })
    }

    pub fn set_down(&self, nodes: &[&'static str]) {
        *self.network.down.lock() = nodes.to_vec();
    }

    /// How often a manager has asked another one for a blob.
    pub fn copies(&self) -> usize {
        *self.network.copies.lock()
    }

    pub fn run(&self) -> JoinSet<()> {
        let mut loops = JoinSet::from_iter(self.managers.iter().cloned().map(Images::keep_up));
        loops.spawn(self.managers[0].clone().lead());
        loops
    }

    /// Waits for up to two weeks.
    pub async fn until(&self, is_true: impl Fn() -> bool) {
        let began = Instant::now();
        while !is_true() {
            assert!(began.elapsed() < Duration::from_secs(14 * 24 * 3600));
            sleep(Duration::from_secs(1) + began.elapsed() / 4).await;
        }
    }

    pub fn records(&self) -> Vec<SwarmImage> {
        skep_records::swarm_images::all(&self.store.view()).unwrap()
    }

    pub fn file_counts(&self) -> [usize; 3] {
        [0, 1, 2].map(|index| self.managers[index].files().list().unwrap().len())
    }

    pub async fn upload(&self, manager: usize, stack: &str, content: &[u8]) {
        let messages = stream::iter(messages(stack, content)).map(Ok);
        self.managers[manager].upload(messages, true).await.unwrap();
    }

    pub async fn push(&self, manager: usize, stack: &str, layers: &[&str]) -> Result<SwarmImage> {
        for layer in layers {
            self.upload(manager, stack, layer.as_bytes()).await;
        }
        self.put(manager, stack, layers).await
    }

    /// Uploads only the configuration.
    pub async fn put(&self, manager: usize, stack: &str, layers: &[&str]) -> Result<SwarmImage> {
        let layers = Vec::from_iter(layers.iter().map(|layer| digest::of(layer.as_bytes())));
        let config = format!(
            r#"{{"os":"linux","architecture":"amd64","rootfs":{{"type":"layers","diff_ids":{layers:?}}}}}"#
        );
        self.upload(manager, stack, config.as_bytes()).await;
        let request = PutSwarmImageRequest {
            stack: stack.into(),
            name: "web".into(),
            tag: "1".into(),
            configs: vec![digest::of(config.as_bytes())],
            source_ids: Vec::new(),
            is_for_deployment: true,
        };
        self.managers[0].put(request, |_| Ok(())).await
    }

    pub async fn create_service(&self, image: &SwarmImage) {
        let service = Service { id: "s1".into(), spec: Some(spec(image)), ..Default::default() };
        self.store.update(|tx| tx.create(service).map(drop)).await.unwrap();
    }

    pub async fn save(&self, record: &impl Typed) {
        self.store.update(|tx| skep_records::save(tx, record)).await.unwrap();
    }

    pub async fn save_unreadable(&self, record: &impl Typed) {
        self.store.update(|tx| store_unreadable(tx, record, Flaw::Newer)).await.unwrap();
    }

    /// The file of a layer of the stack `shop`.
    pub fn path(&self, manager: usize, layer: &str) -> PathBuf {
        self.managers[manager]
            .files()
            .path(&Key::new("shop", &digest::of(layer.as_bytes())).unwrap())
    }

    pub async fn set_quota(&self, quota: &str) {
        let labels = [(QUOTA_LABEL.to_owned(), quota.to_owned())].into();
        let annotations =
            Some(Annotations { name: "default".into(), labels, ..Default::default() });
        let spec = Some(ClusterSpec { annotations, ..Default::default() });
        let cluster = Cluster { id: "c1".into(), spec, ..Default::default() };
        self.store.update(|tx| tx.create(cluster).map(drop)).await.unwrap();
    }
}

pub fn spec(image: &SwarmImage) -> ServiceSpec {
    let container = ContainerSpec { image: pinned(image, "1"), ..Default::default() };
    let task = TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() };
    let annotations = Some(Annotations { name: "shop_web".into(), ..Default::default() });
    ServiceSpec { annotations, task: Some(task.into()), ..Default::default() }
}

pub fn messages(stack: &str, content: &[u8]) -> Vec<UploadBlobRequest> {
    let first = UploadBlobRequest {
        stack: stack.into(),
        digest: digest::of(content),
        ..Default::default()
    };
    let pieces = content.chunks(piece::PIECE_BYTES).map(|part| UploadBlobRequest {
        piece: Some(piece::compressed(Bytes::copy_from_slice(part))),
        ..Default::default()
    });
    let end = UploadBlobRequest { is_end: true, ..Default::default() };
    [first].into_iter().chain(pieces).chain([end]).collect()
}
