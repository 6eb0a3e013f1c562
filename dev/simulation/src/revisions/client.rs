//! The calls of `skep up` and the daily commands. The translation of the project is the product's.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use skep_compose::{
    Checkout, ComposeProject, Context, Edit, Edited, FileMerge, Search, Selection, Translation,
    load_selection,
};
use skep_control::control::{errors::ControlError, service as services};
use skep_deployer::{
    files,
    history::{History, Record, is_unfinished},
};
use skep_objects::{
    service::update_phase::UpdatePhase,
    volumes::{data_group::outline, spec_name},
};
use skep_orchestrator::canary;
use skep_proto::{
    skep::{
        Deployment, DeploymentPlan, DeploymentRequest, DeploymentState, GetProjectRequest,
        ImportVolumeRequest, MergeFilesRequest, SeedVolumeRequest, StopServiceRequest,
        UploadVolumeRequest, deployment_request::Source,
    },
    swarmkit::{Service, service_spec::Mode},
};
use skep_records::{Typed as _, volumes::active_operation};
use tokio::time::sleep;

use super::{
    machine::{self, NODE},
    project::{self, DATABASE_IMAGE, Files, Folder, PASSWORD, STACK},
    swarm::Swarm,
};
use crate::{Violation, one_leader::TICK};

/// How long to wait for the outcome of a deployment. It is longer than a deployment's progress
/// deadline.
const OUTCOME_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// The message of a command that was refused and has changed nothing.
pub struct Refusal(pub String);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Complete,
    Failed,
    /// A canary waits for the user.
    Holds,
}

fn stored_variables() -> BTreeMap<String, String> {
    [("DB_PASSWORD".to_owned(), PASSWORD.to_owned())].into()
}

fn refusal(error: impl std::fmt::Display) -> Refusal {
    Refusal(error.to_string())
}

impl Swarm {
    /// All that `skep up` does before it submits its request. Returns that, and the warnings.
    pub async fn prepare(
        &self,
        folder: &Folder,
        checkout: Checkout,
        only: Option<&str>,
        replaced: &[PathBuf],
    ) -> Result<(DeploymentRequest, Vec<String>), Refusal> {
        let context = Context { checkout, replaced: replaced.to_vec(), ..self.context().await? };
        let mut search = Search {
            name: Some(STACK.into()),
            working_folder: folder.path.clone(),
            ..Search::default()
        };
        search.source.stored = stored_variables();
        let selection = Selection {
            services: only.into_iter().map(str::to_owned).collect(),
            ..Selection::default()
        };
        let project = load_selection(&search, &selection).map_err(refusal)?;
        let (mut request, warnings) = self.translate(&project, context).await?;

        let kept = |number| files::get(&self.volumes.store.view(), STACK, number).ok()?.files;
        let earlier: Option<_> = files::in_effect(&self.history()).into_iter().map(kept).collect();
        if let Some((files, earlier)) = request.files.as_mut().zip(earlier) {
            project.revision_unchanged(files, earlier, &stored_variables());
        }
        Ok((request, warnings))
    }

    /// All that `skep stack redeploy` does before it submits its request.
    pub async fn prepare_edit(&self) -> Result<DeploymentRequest, Refusal> {
        let reply = files::get(&self.volumes.store.view(), STACK, 0).map_err(refusal)?;
        let (deployment, kept) = (reply.number, reply.files.unwrap_or_default());
        let edit = Edit { deployment, kept, stored: stored_variables(), ..Edit::default() };
        let Edited::Compose(project) = edit.load(STACK).map_err(refusal)? else {
            return Err(refusal("the files are those of a stack"));
        };
        Ok(self.translate(&project, self.context().await?).await?.0)
    }

    async fn translate(
        &self,
        project: &ComposeProject,
        context: Context,
    ) -> Result<(DeploymentRequest, Vec<String>), Refusal> {
        let Translation { mut objects, merges, record, warnings, .. } = project
            .translate(&context)
            .map_err(|all| Refusal(all.into_iter().map(|error| error.cause + " ").collect()))?;

        // The tag is not `latest`, so it is looked up only for a new service.
        let running =
            context.running.get("shop_db").and_then(|spec| Some(spec.container()?.image.clone()));
        for container in
            objects.services.iter_mut().filter_map(|service| service.spec.container_mut())
        {
            if container.image == DATABASE_IMAGE {
                container.image =
                    running.clone().unwrap_or(format!("{DATABASE_IMAGE}@{}", self.digest()));
            }
        }
        for merge in &merges {
            self.stage(merge).await?;
        }
        for seed in std::mem::take(&mut objects.seeds) {
            let services =
                objects.services.iter().map(|service| outline(&service.spec)).take(1).collect();
            let request = SeedVolumeRequest {
                stack: STACK.into(),
                name: seed.volume,
                services,
                ..Default::default()
            };
            let files = seed.source.as_deref().map(project::read).unwrap_or_default();
            self.volumes.seed(&request, 1, machine::archive(&files)).await.map_err(refusal)?;
        }
        let request = DeploymentRequest {
            stack: STACK.into(),
            files: Some(project.files().kept_files()),
            reused: project.files().reused_payloads(),
            source: Some(Source::File(objects.into())),
            project: Some(record),
            seen_project: Some(context.record),
            kept_images: context.running.into_keys().collect(),
            file_changes: merges.iter().map(FileMerge::change).collect(),
            ..Default::default()
        };
        Ok((request, warnings.iter().map(ToString::to_string).collect()))
    }

    async fn context(&self) -> Result<Context, Refusal> {
        let volumes = self.volumes.with_data(|_, _| true).await.into_iter().collect();
        let view = self.volumes.store.view();
        let request = GetProjectRequest { stack: STACK.into(), ..Default::default() };
        let found = skep_deployments::project(&view, &request).map_err(refusal)?;
        let specs = view.all::<Service>().filter_map(|service| service.spec.clone());
        Ok(Context {
            volumes,
            record: found.record.unwrap_or_default(),
            volume_files: Some(
                found.volume_files.into_iter().map(|list| (list.volume.clone(), list)).collect(),
            ),
            running: specs.map(|spec| (spec_name(&spec).to_owned(), spec)).collect(),
            ..Context::default()
        })
    }

    async fn stage(&self, merge: &FileMerge) -> Result<(), Refusal> {
        let has_list = merge.base.list().is_some();
        let request = MergeFilesRequest {
            wanted: Some(merge.wanted.clone()),
            forced: merge.forced.clone(),
            is_present: !has_list,
            dry_run: has_list,
            is_staged: has_list,
            ..Default::default()
        };
        let paths = merge
            .wanted
            .files
            .iter()
            .map(|file| &file.path)
            .filter(|path| merge.has_content_of(path));
        let contents: BTreeMap<_, _> =
            paths.filter_map(|path| Some((path.clone(), merge.read(path).ok()?))).collect();
        let found = self.volumes.merge_files(&request, contents).await.map_err(refusal)?;
        if found.conflicts.is_empty() {
            Ok(())
        } else {
            Err(Refusal(merge.describe(&found.conflicts, "replace").1))
        }
    }

    pub async fn submit(&self, request: DeploymentRequest) -> Result<DeploymentPlan, Refusal> {
        self.deployer
            .submit(Default::default(), request)
            .await
            .map_err(|status| refusal(status.message()))
    }

    /// Rolls the stack back to the deployment `number`. With 0, it undoes the last deployment.
    pub async fn roll_back(&self, number: u64, is_undo: bool) -> Result<DeploymentPlan, Refusal> {
        let source = Some(Source::RollbackTo(number));
        self.submit(DeploymentRequest {
            stack: STACK.into(),
            source,
            is_undo,
            ..Default::default()
        })
        .await
    }

    /// The newest first.
    pub fn history(&self) -> Vec<Record> {
        History::read(&self.volumes.store.view(), STACK)
            .map(|history| history.records)
            .unwrap_or_default()
    }

    /// Waits for a deployment. Returns its warnings too.
    pub async fn follow(&self, plan: &DeploymentPlan) -> Result<(Outcome, Vec<String>), Violation> {
        let key = plan.deployment.clone().unwrap_or_default().key();
        for _ in 0..OUTCOME_TIMEOUT.div_duration_f64(TICK) as u32 {
            sleep(TICK).await;
            let stored = skep_records::get_readable::<Deployment>(&self.volumes.store.view(), &key);
            let stored = stored.ok_or_else(|| violation!("ends: deployment {key:?} is gone"))?;
            let mut open = stored.progress.iter().filter(|service| !service.has_converged);
            let outcome = match stored.state() {
                DeploymentState::Complete => Outcome::Complete,
                DeploymentState::Started
                    if self.canary_holds()
                        && open.clone().count() == 1
                        && open.all(|it| it.name == "shop_worker") =>
                {
                    Outcome::Holds
                }
                _ if is_unfinished(&stored) => continue,
                _ => Outcome::Failed,
            };
            crate::timeline::record(
                "client",
                format_args!("deployment {}: {outcome:?} {}", stored.number, stored.error),
            );
            return Ok((outcome, stored.warnings));
        }
        Err(violation!("ends: deployment {key:?} does not"))
    }

    pub fn canary_holds(&self) -> bool {
        self.service("worker")
            .is_some_and(|worker| UpdatePhase::of(&worker) == UpdatePhase::AwaitsPromotion)
    }

    pub async fn decide_canary(&self, is_promoted: bool) -> Result<(), Violation> {
        let worker = self.service("worker").unwrap_or_default();
        let decided = self.volumes.store.update(|tx| {
            if is_promoted {
                canary::promote(tx, &worker)
            } else {
                canary::abort(tx, &worker, "requested")
            }
        });
        decided.await.map_err(Violation::new)
    }

    pub async fn stop(&self, key: &str) -> Result<(), Violation> {
        let request = StopServiceRequest { service_id: self.service(key).unwrap_or_default().id };
        self.deployer.stop(&Default::default(), &request).await.map(drop).map_err(Violation::new)
    }

    pub async fn scale(&self, key: &str, replicas: u64) -> Result<(), Violation> {
        let id = self.service(key).unwrap_or_default().id;
        let scaled = self.volumes.store.update(|tx| -> Result<(), ControlError> {
            let service = Service::clone(skep_control::control::wanted(tx, &id)?);
            let mut spec = service.spec.clone().unwrap_or_default();
            if let Some(Mode::Replicated(mode)) = &mut spec.mode {
                mode.replicas = replicas;
            }
            services::replace(tx, service, &spec).map(drop)
        });
        scaled.await.map_err(Violation::new)
    }

    /// Replaces the data of a volume, as the restore of a backup does.
    pub async fn restore(
        &self,
        name: &str,
        files: &Files,
        transfer_id: u64,
    ) -> Result<(), Violation> {
        let (name, node_id) = (name.to_owned(), NODE.to_owned());
        let upload = UploadVolumeRequest {
            name: name.clone(),
            node_id: node_id.clone(),
            ..Default::default()
        };
        self.volumes
            .upload(&upload, transfer_id, machine::archive(files))
            .await
            .map_err(Violation::new)?;

        let import = ImportVolumeRequest {
            name,
            node_id,
            transfer_id,
            replace: true,
            stop: true,
            dry_run: false,
        };
        self.volumes.import(&import).await.map_err(Violation::new)?;

        for _ in 0..OUTCOME_TIMEOUT.div_duration_f64(TICK) as u32 {
            sleep(TICK).await;
            if active_operation(&self.volumes.store.view(), &import.name).is_none() {
                return Ok(());
            }
        }
        Err(violation!("ends: the restore does not"))
    }
}
