//! The steps of `skep up`, `stack deploy` and `stack redeploy`, after they have loaded their files.
//!
//! 1. Check the files, and print their warnings.
//! 2. Build the images, if asked, and send them to the managers.
//! 3. Make the objects. The translation of a Compose project also pins its images. An adoption
//!    compares them with the containers of Compose, and then stops those.
//! 4. Add the logins of registries. A stack file's images are pinned now, with these logins.
//! 5. For a Compose project, refuse what would lose data. Before new images, back the stack up.
//!    Then fill the new volumes, and send the files that have changed to the nodes of the others.
//! 6. Submit the request and follow the rollout, or show the plan of a dry run.

use std::collections::BTreeMap;

use skep_compose::{ComposeProject, FileMerge, Objects, Project, Translation};
use skep_ctl_base::{
    connect::Connection,
    console::{is_captured, was_interrupted},
    errors::{Failure, one_line},
    session::Session,
};
use skep_ctl_services::service::registry::Requester;
use skep_deployer::content::listed;
use skep_objects::volumes::spec_name;
use skep_proto::{
    skep::{ChangeAction, DeploymentRequest, deployment_request::Source},
    swarmkit::ServiceSpec,
};
use skep_records::image_updates::image_of;

use crate::{
    project::{ComposeOptions, anonymous, merges::Merges, partial::Partial, seed::seed, volumes},
    stack::{RolloutOptions, StackOptions, backups, deployments, files::kept_files, images, ports},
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

impl Sequence {
    /// A sequence with all options turned off.
    pub fn new(rollout: RolloutOptions) -> Sequence {
        Sequence { prune: false, convert: false, build: false, login: Login::None, rollout }
    }

    /// Deploys the files, or shows what would change.
    pub async fn run(self, session: &mut Session, mut input: Input) -> Result<(), Failure> {
        let mut running = BTreeMap::new();
        let (stack, translation) = match &mut input {
            Input::Stack(project, options) => {
                let stack = options.check(&self, project)?;
                options.build(&self, &session.connection, project, &stack).await?;
                let translation = options.translate(project, &stack)?;
                (stack, translation)
            }
            Input::Compose(project, options) => {
                let mut context = options.check(session, project).await?;
                running.clone_from(&context.running);
                options.build(&self, &session.connection, project, &mut context).await?;
                let translation = options.translate(&self, session, project, context).await?;
                (project.name().to_owned(), translation)
            }
        };
        let Translation { mut objects, changes, empty_paths, merges, record, .. } = translation;

        self.add_logins(&session.connection, &mut objects).await?;
        if let Input::Stack(_, StackOptions { resolve_image, .. }) = input {
            images::resolve(&session.connection, &stack, resolve_image, &mut objects).await?;
        }
        if self.login == Login::Required && is_captured() {
            images::check_login(&mut objects)?;
        }

        let (files, ignored, record, seen_project) = match &input {
            Input::Stack(project, _) => (&**project, Vec::new(), None, None),
            Input::Compose(project, options) => (
                project.files(),
                options.ignored.clone(),
                Some(record),
                options.stored_project.record().cloned(),
            ),
        };
        let seeds = std::mem::take(&mut objects.seeds);
        let lists = merges.iter().map(|merge| merge.wanted.clone()).collect();
        let mut kept = kept_files(files, ignored, lists);
        if let (Input::Compose(project, options), Some(record)) = (&input, &record) {
            let partial =
                Partial { project, objects: &objects, record, running: &running, merges: &merges };
            partial
                .release_unchanged(&session.connection, &options.stored_project, &mut kept)
                .await?;
        }
        let request = DeploymentRequest {
            files: Some(kept),
            project: record,
            seen_project,
            kept_images: with_same_image(&objects, &running),
            file_changes: merges.iter().map(FileMerge::change).collect(),
            ..self.request(&stack, files, objects)
        };
        // The translation is worth reading also if the plan is refused.
        let mut planned = None;
        if self.rollout.is_dry_run() {
            planned = Some(self.rollout.summarize(session, &request).await);
            changes.iter().try_for_each(|note| session.output.line(one_line(&note.to_string())))?;
            if !changes.is_empty() {
                session.output.line("")?;
            }
        }
        self.rollout.confirm(&session.connection, &request).await?;
        if let (Input::Compose(_, options), Some(Source::File(file))) = (&input, &request.source) {
            let obstacles = volumes::obstacles(&session.connection, &stack, file).await?;
            // An adoption has examined the containers itself, and changes nothing for other ones.
            if options.adoption.is_none() {
                volumes::refuse_obstacles(&obstacles.obstacles, &empty_paths)?;
            }
            ports::warn_of_ipv6(file, &running, obstacles.ipv6_hostnames);
            anonymous::check(&session.connection, &request).await?;
            let mut merges = Merges::check(&session.connection, merges).await?;
            let deployed =
                Vec::from_iter(file.services.iter().flat_map(|it| &it.spec).map(spec_name));
            let others = merges.seen_by(&running, &deployed).join(", ");
            if !others.is_empty() && !self.prune {
                eprintln!(
                    "Warning: {} will see the new files without a restart; 'skep up' restarts all",
                    one_line(&others)
                );
            }
            if self.rollout.is_dry_run() {
                merges.preview(session)?;
                // After a restore, files change although no spec does.
                let mut services = planned.iter().flatten().flat_map(|plan| &plan.services);
                let is_planned = matches!(planned, Some(Ok(_)));
                if is_planned
                    && merges.changing().next().is_some()
                    && services.all(|it| it.action() == ChangeAction::Keep)
                {
                    return Err(Failure::Changes);
                }
            } else if !seeds.is_empty() || !merges.is_empty() {
                // A project that is refused must leave its volumes as they are.
                deployments::plan(&session.connection, &request).await?;
                let deployed = async {
                    backups::save_before_new_images(session, &request, &self.rollout).await?;
                    merges.send(session, options.stored_project.leader_changes_files()).await?;
                    seed(session, &stack, &seeds, file).await?;
                    self.rollout.run(session, request.clone()).await
                };
                let Err(failure) = deployed.await else { return Ok(()) };
                if !was_interrupted()
                    && let Err(why) = merges.undo(&session.connection, &stack, file).await
                {
                    eprintln!("Warning: volumes keep the new files: {why}");
                }
                return Err(failure);
            }
        }
        match planned {
            Some(plan) => self.rollout.show_details(session, &request, plan?).await,
            None => {
                backups::save_before_new_images(session, &request, &self.rollout).await?;
                self.rollout.run(session, request).await
            }
        }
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
                match images::add_needed_credentials(objects, &requester).await {
                    Ok(names) if names.is_empty() || self.rollout.is_quiet() => {}
                    Ok(names) => eprintln!(
                        "Note: the nodes of {} get your registry login, because the image is not public",
                        one_line(&listed(names, ", "))
                    ),
                    Err(why) => eprintln!("Warning: no registry login is sent: {why}"),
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
