//! `skep volume ls` and `inspect`.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use skep_ctl_base::{
    connect::Connection,
    errors::Failure,
    name_arg::NameArg,
    order::natural,
    output::{Column, Format, InspectOptions, ListOptions, bytes, column},
    resolve::resolve_node,
    session::Session,
};
use skep_docker_json::time::ago;
use skep_proto::{
    prost_types::Timestamp,
    skep::{
        ClusterVolume, KeptData, ListLocalVolumesRequest, ListLocalVolumesResponse, LocalVolume,
    },
};

use super::{follow::progress, kept, warn};

const COLUMNS: &[Column] = &[
    column("Name", "NAME"),
    column("Node", "NODE"),
    column("Size", "SIZE"),
    column("Pinned", "PINNED"),
    column("UsedBy", "USED BY"),
    column("LastBackup", "LAST BACKUP"),
    column("Status", "STATUS"),
];

/// List the local volumes of all nodes, and the cluster volumes
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep volume ls --node node-2")]
pub struct List {
    /// Only the volumes of this node
    #[arg(long, value_name = "NODE", add = NameArg::NODE)]
    node: Option<String>,
    /// Only the volumes that 'skep volume prune' would remove
    #[arg(long, conflicts_with = "kept")]
    unused: bool,
    /// List only the kept data of replaced and removed volumes
    #[arg(long)]
    kept: bool,
    #[command(flatten)]
    options: ListOptions,
    /// Only the volumes with these names
    volumes: Vec<String>,
}

/// Show the details of volumes, on each node that has them
#[derive(Debug, clap::Args)]
pub struct Inspect {
    #[command(flatten)]
    options: InspectOptions,
    /// Names of the volumes
    #[arg(required = true)]
    volumes: Vec<String>,
}

impl List {
    pub(super) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let ListLocalVolumesResponse {
            mut volumes,
            warnings,
            mut cluster_volumes,
            kept: mut kept_data,
        } = list(&session.connection, &self.volumes).await?;
        if self.unused {
            let unused = super::prune::unused(&session.connection, "").await?.volumes;
            let keys = BTreeSet::from_iter(unused.iter().map(|one| (&one.name, &one.node_id)));
            volumes.retain(|volume| keys.contains(&(&volume.name, &volume.node_id)));
            cluster_volumes.clear();
            kept_data.clear();
        }
        if let Some(given) = &self.node {
            let node = resolve_node(&session.connection, given).await?;
            volumes.retain(|volume| volume.node_id == node.id);
            kept_data.retain(|kept| kept.node_id == node.id);
            let hostname = node.description.unwrap_or_default().hostname;
            cluster_volumes.retain(|volume| volume.hostnames.contains(&hostname));
        }
        if self.kept {
            let rows = Vec::from_iter(kept_data.iter().map(kept::row));
            session.output.list(kept::COLUMNS, &rows, &self.options)?;
        } else {
            let mut rows = Vec::from_iter(volumes.iter().map(row));
            rows.extend(cluster_volumes.iter().map(cluster_row));
            // A script would take these rows for volumes.
            if self.options.format == Format::Table && !self.options.quiet {
                rows.extend(kept_data.iter().map(kept_row));
            }
            session.output.list(COLUMNS, &rows, &self.options)?;
        }
        warnings.iter().for_each(|text| warn(text));
        for ClusterVolume { name, problem, .. } in
            cluster_volumes.iter().filter(|volume| !volume.problem.is_empty())
        {
            warn(&format!("cluster volume {name}: {problem}"));
        }
        Ok(())
    }
}

impl Inspect {
    pub(super) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let reply = list(&session.connection, &self.volumes).await?;
        let mut volumes = Vec::from_iter(reply.volumes.iter().map(details));
        add_kept(&mut volumes, &reply.kept);
        volumes.extend(reply.cluster_volumes.iter().map(cluster_details));
        session.output.inspect(&volumes, &self.options)?;
        match self
            .volumes
            .into_iter()
            .find(|name| !volumes.iter().any(|volume| volume["Name"] == *name))
        {
            Some(name) => Err(Failure::NotFound { noun: "volume", name }),
            None => Ok(()),
        }
    }
}

pub(super) async fn list(
    connection: &Connection,
    names: &[String],
) -> Result<ListLocalVolumesResponse, Failure> {
    let request = connection.request(ListLocalVolumesRequest { names: names.to_vec() });
    let mut reply = connection
        .volumes()
        .list_local_volumes(request)
        .await
        .map_err(Failure::call("list volumes"))?
        .into_inner();
    reply.volumes.sort_by_cached_key(|volume| [natural(&volume.name), natural(&volume.hostname)]);
    reply.cluster_volumes.sort_by_cached_key(|volume| natural(&volume.name));
    reply.kept.sort_by_cached_key(|kept| [natural(&kept.name), natural(&kept.hostname)]);
    Ok(reply)
}

fn kept_row(data: &KeptData) -> Value {
    json!({
        "Name": data.name,
        "Node": data.hostname,
        "Size": data.size_bytes.map(bytes).unwrap_or_default(),
        "Pinned": "",
        "UsedBy": "",
        "LastBackup": "",
        "Status": kept::status(data),
    })
}

/// Adds kept data to the details of its volume, and adds the volumes of which only that is left.
fn add_kept(volumes: &mut Vec<Value>, all: &[KeptData]) {
    for data in all {
        let is_its =
            |volume: &Value| volume["Name"] == data.name && volume["NodeID"] == data.node_id;
        let index = volumes.iter().position(is_its).unwrap_or(volumes.len());
        if index == volumes.len() {
            let KeptData { name, node_id, hostname, .. } = data.clone();
            let mut removed =
                details(&LocalVolume { name, node_id, hostname, ..Default::default() });
            removed["Status"] = "removed".into();
            volumes.push(removed);
        }
        if let Some(list) = volumes[index]["KeptData"].as_array_mut() {
            list.push(kept::details(data));
        }
    }
}

fn cluster_row(volume: &ClusterVolume) -> Value {
    json!({
        "ID": volume.name,
        "Name": volume.name,
        "Node": volume.hostnames.join(", "),
        "Size": volume.size_bytes.map(bytes).unwrap_or_default(),
        "Pinned": "",
        "UsedBy": volume.service_names.join(", "),
        "LastBackup": "",
        "Status": format!("cluster volume, {}", volume.status),
    })
}

fn cluster_details(volume: &ClusterVolume) -> Value {
    json!({
        "ID": volume.id,
        "Name": volume.name,
        "Driver": volume.driver,
        "Group": volume.group,
        "Nodes": volume.hostnames,
        "SizeBytes": volume.size_bytes,
        "UsedBy": volume.service_names,
        "Status": volume.status,
        "Problem": volume.problem,
    })
}

fn row(volume: &LocalVolume) -> Value {
    let without_backup = if volume.backup_names.is_empty() { "" } else { "never" };
    json!({
        "ID": volume.name,
        "Name": volume.name,
        "Node": volume.hostname,
        "Size": volume.size_bytes.map(bytes).unwrap_or_default(),
        "Pinned": if volume.pin.is_some() { "yes" } else { "no" },
        "UsedBy": volume.service_names.join(", "),
        "LastBackup": volume.last_backup_at.as_ref().map_or(without_backup.to_owned(), ago),
        "Status": status(volume),
    })
}

fn status(volume: &LocalVolume) -> String {
    if let Some(operation) = volume.operation.as_ref().filter(|operation| !operation.has_ended()) {
        return format!("{}: {}", operation.kind().word(), progress(operation));
    }
    volume.status().to_owned()
}

fn details(volume: &LocalVolume) -> Value {
    let time = |at: Option<Timestamp>| at.map(|at| at.to_string());
    let operation = volume.operation.as_ref().map(|operation| {
        json!({
            "Kind": operation.kind().word(),
            "Phase": operation.phase().word(),
            "From": operation.hostname,
            "To": operation.to_hostname,
            "SizeBytes": operation.size_bytes,
            "CopiedBytes": operation.copied_bytes,
            "Message": operation.message,
            "CreatedAt": time(operation.created_at),
            "StoppedAt": time(operation.stopped_at),
            "RestartedAt": time(operation.restarted_at),
        })
    });

    json!({
        "Name": volume.name,
        "NodeID": volume.node_id,
        "Node": volume.hostname,
        "SizeBytes": volume.size_bytes,
        "Pinned": volume.pin.is_some(),
        "PinnedBy": volume.pin.as_ref().map_or("", |pin| &pin.service_name),
        "UsedBy": volume.service_names,
        "BackupJobs": volume.backup_names,
        "LastBackupAt": time(volume.last_backup_at),
        "Status": status(volume),
        "LastOperation": operation,
        "KeptData": [],
    })
}
