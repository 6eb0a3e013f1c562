//! Managed plugins whose sockets lead to this process, so that all machines share one storage
//! system. Each volume is a file system on a loop device.

use std::{
    fs,
    path::PathBuf,
    process::Command,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use http::{HeaderMap, Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::{body::Incoming, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto::Builder,
};
use prost::Message;
use serde_json::json;
use skep_test_storage::{GET_SECRET, Storage, messages::Strings};
use skep_testkit::command::run;
use tokio::{net::UnixListener, task::block_in_place};
use tonic::Status;

use super::Machine;

pub const CSI: &[&str] = &["docker.csicontroller/1.0", "docker.csinode/1.0"];
pub const SECRETS: &[&str] = &["docker.secretprovider/1.0"];

const PUBLISHED: &str = "/data/published";

#[derive(Message)]
struct NodePublishRequest {
    #[prost(string, tag = "1")]
    volume_id: String,
    #[prost(btree_map = "string, string", tag = "2")]
    publish_context: Strings,
    #[prost(string, tag = "4")]
    target_path: String,
}

#[derive(Message)]
struct NodeUnpublishRequest {
    #[prost(string, tag = "1")]
    volume_id: String,
    #[prost(string, tag = "2")]
    target_path: String,
}

/// A plugin on one machine.
#[derive(Clone)]
struct Plugin {
    storage: Storage,
    machine: Weak<Machine>,
    /// The folder with the files of the loop devices.
    disks: PathBuf,
    id: String,
}

pub fn install(
    machine: &Arc<Machine>,
    storage: &Storage,
    disks: PathBuf,
    name: &str,
    types: &[&str],
) {
    let folder = machine.host().lib_dir().join(name);
    fs::create_dir_all(folder.join("rootfs")).unwrap();
    fs::copy("/bin/busybox", folder.join("rootfs/busybox")).unwrap();
    let link = format!("/busybox ln -sf /var/lib/{name}/socket /run/docker/plugins/own.sock");
    let config = json!({
        "entrypoint": ["/busybox", "sh", "-c", format!("{link}; /busybox sleep 36000")],
        "interface": { "socket": "own.sock", "types": types },
        "network": { "type": "host" },
        "propagatedMount": PUBLISHED,
    });
    fs::write(folder.join("config.json"), config.to_string()).unwrap();
    // An engine refuses a second plugin with the same files.
    fs::write(folder.join("rootfs/name"), name).unwrap();
    machine.engine_docker(&["plugin", "create", name, &format!("/var/lib/{name}")]).unwrap();
    let id = machine.engine_docker(&["plugin", "inspect", "--format={{.ID}}", name]).unwrap();

    let plugin = Plugin { storage: storage.clone(), machine: Arc::downgrade(machine), disks, id };
    let listener = UnixListener::bind(folder.join("socket")).unwrap();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let plugin = plugin.clone();
            tokio::spawn(async move {
                let service = service_fn(move |request| plugin.clone().respond(request));
                let _ = Builder::new(TokioExecutor::new())
                    .serve_connection(TokioIo::new(stream), service)
                    .await;
            });
        }
    });
    machine.engine_docker(&["plugin", "enable", name]).unwrap();
}

impl Plugin {
    async fn respond(
        self,
        request: Request<Incoming>,
    ) -> hyper::Result<Response<axum::body::Body>> {
        let path = request.uri().path().to_owned();
        let body = request.into_body().collect().await?.to_bytes();
        if path == GET_SECRET {
            let answer = self.storage.answer(&path, &body).await;
            let error = |status: Status| json!({ "Err": status.message() }).to_string().into();
            return Ok(Response::new(answer.unwrap_or_else(error).into()));
        }
        let message = match self.call(&path, &body[5..]).await {
            Ok(message) => message,
            Err(status) => return Ok(status.into_http()),
        };
        let frame = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", 0.into());
        let body = Full::new(Bytes::from(frame)).with_trailers(async { Some(Ok(trailers)) });
        let head = Response::builder().header("content-type", "application/grpc");
        Ok(head.body(axum::body::Body::new(body)).unwrap())
    }

    async fn call(&self, path: &str, request: &[u8]) -> Result<Vec<u8>, Status> {
        let machine = || self.machine.upgrade().ok_or_else(|| Status::unavailable("it is gone"));
        match path.rsplit('/').next().unwrap() {
            "Probe" | "NodeGetCapabilities" => {}
            // The node's ID is the first field.
            "NodeGetInfo" => return Ok(machine()?.host().name().to_owned().encode_to_vec()),
            "NodePublishVolume" => {
                block_in_place(|| self.mount(&*machine()?, Message::decode(request).unwrap()))?
            }
            "NodeUnpublishVolume" => {
                block_in_place(|| self.unmount(&*machine()?, Message::decode(request).unwrap()))?
            }
            _ => return self.storage.answer(path, request).await,
        }
        Ok(Vec::new())
    }

    fn on_host(&self, path: &str) -> String {
        path.replace(PUBLISHED, &format!("/var/lib/docker/plugins/{}/propagated-mount", self.id))
    }

    fn mount(&self, machine: &Machine, request: NodePublishRequest) -> Result<(), Status> {
        let (mut state, id, host) = (self.storage.state(), &request.volume_id, machine.host());
        let disk = state.disks.get_mut(id).ok_or_else(|| Status::not_found("no such disk"))?;
        if !disk.attached.contains(host.name()) || request.publish_context.is_empty() {
            return state.violation(format!("{id} is mounted without being attached"));
        }
        let file = self.disks.join(id);
        if !file.exists() {
            run(Command::new("mkfs.ext4").arg("-q").arg(&file).arg("16M")).unwrap();
        }
        if disk.mounted.insert(host.name().into()) {
            let target = self.on_host(&request.target_path);
            run(host.command("mount").args(["--mkdir", "-o", "loop"]).arg(file).arg(target))
                .unwrap();
        }
        Ok(())
    }

    fn unmount(&self, machine: &Machine, request: NodeUnpublishRequest) -> Result<(), Status> {
        let (mut state, id, host) = (self.storage.state(), &request.volume_id, machine.host());
        if !super::containers(machine, "db").is_empty() {
            return state.violation(format!("{id} is unmounted while its container runs"));
        }
        if state.disks.get_mut(id).is_some_and(|disk| disk.mounted.remove(host.name())) {
            run(host.command("umount").arg(self.on_host(&request.target_path))).unwrap();
        }
        Ok(())
    }
}
