//! The steps of `skep up`, `stack deploy` and `stack redeploy`, after they have loaded their files.
//!
//! 1. Check the files, and print their warnings.
//! 2. Build the images, if asked, and send them to the managers.
//! 3. Make the objects. The translation of a Compose project also pins its images.
//! 4. Add the logins of registries. A stack file's images are pinned now, with these logins.
//! 5. For a Compose project, refuse what would lose data.
//! 6. Before new images, back the stack up. Then fill the new volumes, and send the files that have
//!    changed to the nodes of the others.
//! 7. Submit the request and follow the rollout, or show the plan of a dry run.
//!
//! Steps 3 to 5 change nothing. An adoption runs them and the leader's dry run while the containers
//! of Compose still run, and asks about each warning. It repeats them when the containers have
//! stopped, because files may have changed.

use std::collections::BTreeMap;

use skep_compose::{ComposeProject, FileMerge, Objects, Project, Seed, Translation};
use skep_ctl_base::{
    connect::Connection,
    console::{is_captured, was_interrupted},
    errors::{Failure, one_line},
    session::Session,
};
use skep_ctl_services::service::registry::Requester;
use skep_deployer::content::listed;
use skep_objects::{service::autoscale::replicas, volumes::spec_name};
use skep_proto::{
    skep::{ChangeAction, DeploymentPlan, DeploymentRequest, deployment_request::Source},
    swarmkit::ServiceSpec,
};
use skep_records::image_updates::image_of;

use crate::{
    project::{
        Adoption, ComposeOptions, Resolved, anonymous, merges::Merges, partial::Partial,
        seed::seed, volumes,
    },
    stack::{
        RolloutOptions, StackOptions, backups, deployments, files::kept_files, images, ports,
        steps, verdict,
    },
};

/// Loaded files, with the options for their meaning.
pub enum Input {
    Stack(Box<Project>, StackOptions),
    Compose(Box<ComposeProject>, Box<ComposeOptions>),
}

/// Whether the logins of registries are sent to the engines.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Login {
    None,
    /// Send credentials only for images that are not public. A broken credential helper does not
    /// stop the deployment.
    IfNeeded,
    Required,
}

/// The options that both meanings have.
pub struct Sequence {
    pub prune: bool,
    pub convert: bool,
    pub build: bool,
    pub login: Login,
    pub rollout: RolloutOptions,
}

/// A request that has passed the checks.
struct Prepared {
    request: DeploymentRequest,
    /// The leader's answer; `None` unless this is a dry run.
    planned: Option<Result<DeploymentPlan, Failure>>,
    /// `None` for a stack file.
    volumes: Option<VolumeChanges>,
}

/// What the volumes of a project get before its deployment.
struct VolumeChanges {
    seeds: Vec<Seed>,
    merges: Merges,
    /// Whether the leader changes the files itself.
    may_stage: bool,
}

impl Sequence {
    /// A sequence with all options turned off.
    pub fn new(rollout: RolloutOptions) -> Sequence {
        Sequence { prune: false, convert: false, build: false, login: Login::None, rollout }
    }

    /// Deploys the files, or shows what would change.
    pub async fn run(self, session: &mut Session, input: Input) -> Result<(), Failure> {
        let mut prepared = match input {
            Input::Stack(project, options) => {
                self.prepare_stack(session, *project, &options).await?
            }
            Input::Compose(project, options) => {
                self.prepare_or_adopt(session, *project, &options).await?
            }
        };
        match prepared.planned.take() {
            Some(planned) => self.show(session, &prepared, planned).await,
            None => self.deploy(session, prepared).await,
        }
    }

    async fn prepare_stack(
        &self,
        session: &Session,
        mut project: Project,
        options: &StackOptions,
    ) -> Result<Prepared, Failure> {
        let connection = &session.connection;
        let stack = options.check(self, &project)?;
        options.build(self, connection, &mut project, &stack).await?;
        let Translation { mut objects, .. } = options.translate(&project, &stack)?;

        self.add_logins(connection, &mut objects).await?;
        images::resolve(connection, &stack, options.resolve_image, &mut objects).await?;
        self.check_login(&mut objects)?;

        let (files, warnings) = kept_files(&project, Vec::new(), Vec::new());
        self.rollout.messages.warn_of_all(warnings);
        let request =
            DeploymentRequest { files: Some(files), ..self.request(&stack, &project, objects) };
        let planned = self.summarize(session, &request).await;
        self.rollout.confirm(connection, &request).await?;
        Ok(Prepared { request, planned, volumes: None })
    }

    /// Prepares the deployment of a project. An adoption also stops the containers of Compose.
    async fn prepare_or_adopt(
        &self,
        session: &mut Session,
        mut project: ComposeProject,
        options: &ComposeOptions,
    ) -> Result<Prepared, Failure> {
        let mut resolved = options.resolve(self, &session.connection, &mut project).await?;
        let prepared = self.prepare_project(session, &project, options, &mut resolved).await?;
        let adoption = options.adoption.as_ref().filter(|adoption| !adoption.has_begun());
        let Some(adoption) = adoption.filter(|_| !self.rollout.is_dry_run()) else {
            return Ok(prepared);
        };

        steps::check_leader(&session.connection, &prepared.request).await?;
        let plan = deployments::plan(&session.connection, &prepared.request).await?;
        Adoption::confirm(&prepared.request, &plan, &self.rollout)?;
        adoption.stop(session).await?;
        self.prepare_project(session, &project, options, &mut resolved).await
    }

    /// Makes the request, prints its warnings, and refuses what would fail. Changes nothing.
    async fn prepare_project(
        &self,
        session: &mut Session,
        project: &ComposeProject,
        options: &ComposeOptions,
        resolved: &mut Resolved,
    ) -> Result<Prepared, Failure> {
        let (connection, messages) = (&session.connection.clone(), &self.rollout.messages);
        let translation = options.translate(self, connection, project, resolved).await?;
        options.review(self, connection, project, (&translation, &resolved.context)).await?;
        let Translation { mut objects, changes, empty_paths, merges, record, .. } = translation;
        let running = &resolved.context.running;
        self.add_logins(connection, &mut objects).await?;
        self.check_login(&mut objects)?;

        let seeds = std::mem::take(&mut objects.seeds);
        let lists = merges.iter().map(|merge| merge.wanted.clone()).collect();
        let (mut kept, warnings) = kept_files(project.files(), options.ignored.clone(), lists);
        options.warn_unless_adopted(messages, warnings);
        let partial =
            Partial { project, objects: &objects, record: &record, running, merges: &merges };
        partial.revision_unchanged(connection, &options.stored_project, &mut kept).await?;
        let request = DeploymentRequest {
            files: Some(kept),
            project: Some(record),
            seen_project: options.stored_project.record().cloned(),
            kept_images: with_same_image(&objects, running),
            file_changes: merges.iter().map(FileMerge::change).collect(),
            ..self.request(project.name(), project.files(), objects)
        };

        // The translation is worth reading also if the plan is refused.
        let planned = self.summarize(session, &request).await;
        if self.rollout.is_dry_run() && !changes.is_empty() {
            changes.iter().try_for_each(|note| session.output.line(one_line(&note.to_string())))?;
            session.output.line("")?;
        }

        // An adoption asks about all warnings of the plan at once.
        if options.adoption.is_none() {
            self.rollout.confirm(connection, &request).await?;
        }
        let Some(Source::File(file)) = &request.source else {
            return Ok(Prepared { request, planned, volumes: None });
        };
        let obstacles = volumes::obstacles(connection, project.name(), file).await?;
        // An adoption has examined the containers itself, and changes nothing for other ones.
        if options.adoption.is_none() {
            volumes::refuse_obstacles(&obstacles.obstacles, &empty_paths)?;
        }
        messages.warn_of_all(ports::ipv6_warning(file, running, obstacles.ipv6_hostnames));
        let unsupported = obstacles.unsupported_names.iter();
        messages.warn_of_all(unsupported.map(|name| volumes::unsupported_warning(name)));
        anonymous::check(connection, &request).await?;

        let merges = Merges::check(connection, merges).await?;
        let deployed = Vec::from_iter(file.services.iter().flat_map(|it| &it.spec).map(spec_name));
        if running.values().any(|spec| replicas(spec) == Some(0)) {
            let started = file.services.iter().flat_map(|service| &service.spec);
            let started =
                Vec::from_iter(started.filter(|it| replicas(it) != Some(0)).map(spec_name));
            verdict::refuse_second_writers(connection, project.name(), &started).await?;
        }
        let others = merges.seen_by(running, &deployed).join(", ");
        if !others.is_empty() && !self.prune {
            messages.warn(format_args!(
                "{others} will see the new files without a restart; 'skep up' restarts all"
            ));
        }
        let may_stage = options.stored_project.has_only_skep_managers;
        Ok(Prepared { request, planned, volumes: Some(VolumeChanges { seeds, merges, may_stage }) })
    }

    /// Plans a dry run, and prints its summary. Returns `None` if this is no dry run.
    async fn summarize(
        &self,
        session: &Session,
        request: &DeploymentRequest,
    ) -> Option<Result<DeploymentPlan, Failure>> {
        if !self.rollout.is_dry_run() {
            return None;
        }
        Some(self.rollout.summarize(session, request).await)
    }

    /// Shows what a dry run would change.
    async fn show(
        &self,
        session: &mut Session,
        prepared: &Prepared,
        planned: Result<DeploymentPlan, Failure>,
    ) -> Result<(), Failure> {
        if let Some(VolumeChanges { merges, .. }) = &prepared.volumes {
            merges.preview(session)?;
            // After a restore, files change although no spec does.
            let keeps_all = |plan: &DeploymentPlan| {
                plan.services.iter().all(|it| it.action() == ChangeAction::Keep)
            };
            if planned.as_ref().is_ok_and(keeps_all) && merges.changing().next().is_some() {
                return Err(Failure::Changes);
            }
        }
        self.rollout.show_details(session, &prepared.request, planned?).await
    }

    /// Changes the volumes, submits the request, and follows the rollout.
    async fn deploy(&self, session: &mut Session, prepared: Prepared) -> Result<(), Failure> {
        let Prepared { request, volumes, .. } = prepared;
        let volumes = volumes.filter(|it| !it.seeds.is_empty() || !it.merges.is_empty());
        let (Some(VolumeChanges { seeds, mut merges, may_stage }), Some(Source::File(file))) =
            (volumes, &request.source)
        else {
            backups::save_before_new_images(session, &request, &self.rollout).await?;
            return self.rollout.run(session, request).await;
        };

        // A project that is refused must leave its volumes as they are.
        deployments::plan(&session.connection, &request).await?;
        let deployed = async {
            backups::save_before_new_images(session, &request, &self.rollout).await?;
            merges.send(session, may_stage).await?;
            seed(session, &request.stack, &seeds, file).await?;
            self.rollout.run(session, request.clone()).await
        };
        let Err(failure) = deployed.await else { return Ok(()) };
        if !was_interrupted()
            && let Err(why) = merges.undo(&session.connection, &request.stack, file).await
        {
            eprintln!("Warning: volumes keep the new files: {why}");
        }
        Err(failure)
    }

    /// Refuses a login from the dashboard that no registry has confirmed.
    fn check_login(&self, objects: &mut Objects) -> Result<(), Failure> {
        if self.login == Login::Required && is_captured() {
            images::check_login(objects)?;
        }
        Ok(())
    }

    /// Adds the logins of the registries whose images need one.
    pub async fn add_logins(
        &self,
        connection: &Connection,
        objects: &mut Objects,
    ) -> Result<(), Failure> {
        match self.login {
            Login::None => {}
            Login::Required => images::add_credentials(objects)?,
            Login::IfNeeded => {
                // A user of the dashboard may not reach every registry.
                let Some(requester) = Requester::of(connection).await? else { return Ok(()) };
                let messages = &self.rollout.messages;
                match images::add_needed_credentials(objects, &requester).await {
                    Ok(names) if names.is_empty() || self.rollout.is_quiet() => {}
                    Ok(names) => messages.note(format_args!(
                        "the nodes of {} get your registry login, because the image is not public",
                        listed(names, ", ")
                    )),
                    Err(why) => _ = messages.warn(format_args!("no registry login is sent: {why}")),
                }
            }
        }
        Ok(())
    }

    /// Builds the deployment request for these objects, without the Compose files that the swarm
    /// keeps.
    pub fn request(&self, stack: &str, files: &Project, objects: Objects) -> DeploymentRequest {
        DeploymentRequest {
            stack: stack.to_owned(),
            source: Some(Source::File(objects.into())),
            prune: self.prune,
            converts: self.convert,
            reused: files.reused_payloads(),
            left_out: files.left_out(stack),
            ..DeploymentRequest::default()
        }
    }
}

/// Returns the services whose image is the one that they ran when the swarm was read. An automatic
/// update may have replaced it since, for example during a long build.
fn with_same_image(objects: &Objects, running: &BTreeMap<String, ServiceSpec>) -> Vec<String> {
    let specs = objects.services.iter().map(|service| &service.spec);
    let same = specs.filter(|spec| {
        let before = running.get(spec_name(spec));
        before.is_some_and(|before| {
            image_of(before.task.as_deref()) == image_of(spec.task.as_deref())
        })
    });
    same.map(|spec| spec_name(spec).to_owned()).collect()
}
