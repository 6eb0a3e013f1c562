//! Services that are meant to keep their data, and write it into an anonymous volume.

use std::collections::BTreeMap;

use skep_diagnosis::{Finding, Id, Risk, title};
use skep_objects::{names, node::machines, quote::bare, volumes::sticky::is_sticky};
use skep_volumes::anonymous::{self, AnonymousData};

use super::{Facts, LISTED_MAX, objects};

/// Other services are not reported: many images declare a volume for a cache.
pub fn anonymous_volumes(facts: &Facts<'_>) -> Vec<Finding> {
    let Some((tables, samples)) = facts.tables.zip(facts.samples) else { return Vec::new() };
    let mut found = BTreeMap::new();
    for data in machines(tables).flat_map(|node| anonymous::on_node(tables, samples, node)) {
        if data.mount_above().is_some() || is_sticky(tables, data.service) {
            found.entry((names::service(data.service), data.path)).or_insert(data);
        }
    }
    found.values().take(LISTED_MAX).map(finding).collect()
}

fn finding(data: &AnonymousData<'_>) -> Finding {
    let (name, path) = (names::service(data.service), bare(data.path));
    let what = format!(
        "service {name} has data at {path}, in an anonymous volume that its image declares; each \
         restart of a task loses that data"
    );
    let correction = match data.mount_above() {
        Some(mount) => {
            format!("mount {} at {path} instead of {}", bare(&mount.source), bare(&mount.target))
        }
        None => format!("mount a named volume at {path}"),
    };
    let advice = format!(
        "First save the data with a dump or 'skep cp', because the correction restarts the tasks. \
         Then {correction}, and restore the data. If it is not needed, give the service the label \
         skep.local-data=disposable."
    );
    Finding::warning(Id::VolumeAnonymous, title!("data is in an anonymous volume"), what)
        .advice(Risk::LosesData, advice)
        .objects([objects::service(data.service)])
}

#[cfg(test)]
mod tests {
    use skep_proto::{
        skep::{AnonymousVolume, NodeReport},
        swarmkit::{
            ContainerSpec, Mount, ReplicatedService, Service, ServiceSpec, Task, TaskSpec,
            TaskState, TaskStatus, mount::Type, service_spec::Mode, task_spec::Runtime,
        },
    };
    use skep_resource_usage::Reports;
    use skep_store::{Store, solo::lead_alone};

    use super::*;
    use crate::samples::{engine, facts, id, named};

    #[tokio::test]
    async fn only_a_service_that_is_meant_to_keep_the_data_is_reported() {
        for (target, label, expected) in [
            ("/db", ("", ""), Some("mount data at /db/data instead of /db")),
            ("/other", ("skep.sticky", "true"), Some("mount a named volume at /db/data")),
            ("/d", ("", ""), None),
            ("/db/data/", ("skep.sticky", "true"), None),
            ("/db", ("skep.local-data", "disposable"), None),
        ] {
            let mount = Mount {
                r#type: Type::Volume.into(),
                source: "data".into(),
                target: target.into(),
                ..Default::default()
            };
            let container = ContainerSpec { mounts: vec![mount], ..Default::default() };
            let spec =
                TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() };
            let task = Task {
                id: "task".into(),
                service_id: "db".into(),
                node_id: id("n1"),
                spec: Some(spec.into()),
                status: Some(TaskStatus { state: TaskState::Running.into(), ..Default::default() }),
                ..Default::default()
            };
            let mut annotations = named("db");
            annotations.labels.insert(label.0.into(), label.1.into());
            let spec = ServiceSpec {
                annotations: Some(annotations),
                task: task.spec.clone(),
                mode: Some(Mode::Replicated(ReplicatedService { replicas: 1 })),
                ..Default::default()
            };
            let (store, reports) = (Store::system(), Reports::default());
            let _leader = lead_alone(&store);
            let created = store.update(|tx| {
                tx.create(engine("n1"))?;
                tx.create(Service { id: "db".into(), spec: Some(spec), ..Default::default() })?;
                tx.create(task)
            });
            created.await.unwrap();
            let volume = AnonymousVolume { task_id: "task".into(), path: "/db/data".into() };
            let report = NodeReport { anonymous_volumes: vec![volume], ..Default::default() };
            reports.put(id("n1").into(), report);

            let (view, samples) = (store.view(), reports.samples());
            let all = Facts { tables: Some(&view), samples: Some(&samples), ..facts(&[]) };
            let advice = anonymous_volumes(&all).pop().map(|finding| finding.remedy.text);
            assert_eq!(advice.is_some(), expected.is_some(), "{target} {label:?}");
            assert!(advice.unwrap_or_default().contains(expected.unwrap_or_default()), "{target}");
        }
    }
}
