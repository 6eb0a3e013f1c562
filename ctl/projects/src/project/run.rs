//! `skep run`. In a project's folder, the task has the revision that the file has for the service,
//! as in Compose. So a pipeline can migrate with its new image before it deploys that.

use skep_compose::{
    ComposeProject, Search, Selection, Translation, load_project, project_name, service_name,
};
use skep_ctl_base::{
    console::is_captured,
    errors::{Failure, one_line},
    output::Output,
    question,
    resolve::named,
    session::Session,
};
use skep_ctl_services::container::{self, Origin};
use skep_objects::{
    labels::{self, COMPOSE},
    volumes::spec_name,
};
use skep_proto::{
    skep::{ChangeAction, deployment_request::Source},
    swarmkit::Service,
};

use super::{
    ComposeOptions, handover::Consent, in_place, merges::Merges, seed::seed, up::load_folder,
};
use crate::{
    sequence::{Login, Sequence},
    stack::{RolloutOptions, backups, deployments, kept, list::services},
};

const HEADING: &str = "Revision";

/// Run a command in a new task with the image, secrets, networks and volumes of a service
///
/// In a project's folder, a service's name in the file gives the task the image and the values that
/// 'skep up' would deploy. Its full name, such as shop_web, gives it those that are deployed.
/// The service need not have a running task. The new one gets no traffic, and is removed when this
/// command ends. The exit code is that of the command, or 125 if skep itself fails.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep run web ./manage.py migrate
  skep run -it shop_web sh
  cat rows.csv | skep run shop_web ./manage.py import
  skep run --entrypoint ls shop_db -l /var/lib/postgresql")]
pub struct Run {
    #[command(flatten)]
    revision: RevisionOptions,
    #[command(flatten)]
    task: container::Run,
}

#[derive(Debug, clap::Args)]
struct RevisionOptions {
    /// Without asking, use values and files in place of those that others have deployed
    #[arg(long, help_heading = HEADING)]
    overwrite: bool,
    /// Build no image; use that of a registry, or the last one that was built
    #[arg(long, help_heading = HEADING)]
    no_build: bool,
    /// Accepted for scripts of Compose; the image is built anyway
    #[arg(long, hide = true, conflicts_with = "no_build")]
    build: bool,
    /// Do not ask: give data a new or an older image
    #[arg(short, long, help_heading = HEADING)]
    yes: bool,
}

impl Run {
    /// Runs the command, and ends with its exit code.
    pub async fn run(self, session: Session) -> Result<(), Failure> {
        let find = async |task: &container::Run, session: &mut Session| {
            let (choice, key) = task.choice();
            self.revision.find(session, choice.search(), key).await
        };
        self.task.run(session, find).await
    }
}

impl RevisionOptions {
    /// Returns the revision that the folder's project has for a service. Returns `None` if that is
    /// deployed, or if this is not the folder of a deployed project with such a service.
    async fn find(
        &self,
        session: &mut Session,
        mut search: Search,
        key: &str,
    ) -> Result<Option<Origin>, Failure> {
        let Some(stack) = deployed_project(session, &search, key).await? else { return Ok(None) };
        // A full name must work also if the file cannot be read.
        if key.starts_with(&format!("{stack}_")) {
            return Ok(None);
        }

        let ignored =
            kept::find(&session.connection, &stack, 0).await?.unwrap_or_default().ignored_fields;
        let mut options = ComposeOptions {
            overwrites: self.overwrite,
            is_for_run: true,
            ..ComposeOptions::ignoring(&ignored)?
        };
        let selection = Selection {
            services: vec![key.to_owned()],
            without_dependencies: true,
            held: Vec::new(),
        };
        let loaded =
            load_folder(session, &mut search, &selection, Consent::Missing, &mut options).await;
        if loaded.is_err() && lacks_service(&search, key) {
            return Ok(None);
        }

        let found = async { self.translate(session, loaded?, options, key).await };
        let (outcome, name) = (found.await, service_name(&stack, key));
        // A failure of this lookup must not replace the error that the user needs.
        if outcome.is_err()
            && matches!(named::<Service>(&session.connection, &name).await, Ok(Some(_)))
        {
            eprintln!(
                "Note: 'skep run {}' uses the deployed revision in place of this folder's",
                one_line(&name)
            );
        }
        outcome
    }

    async fn translate(
        &self,
        session: &mut Session,
        mut project: ComposeProject,
        mut options: ComposeOptions,
        key: &str,
    ) -> Result<Option<Origin>, Failure> {
        options.in_place =
            in_place::choose(&session.connection, &project, &options.stored_project, None).await?;
        let rollout = RolloutOptions::without_deployment(self.yes);
        let sequence =
            Sequence { build: !self.no_build, login: Login::IfNeeded, ..Sequence::new(rollout) };
        let mut resolved = options.resolve(&sequence, &session.connection, &mut project).await?;
        let Translation { mut objects, merges, .. } =
            options.translate(&sequence, &session.connection, &project, &mut resolved).await?;
        let running = resolved.context.running;

        // New files for a service that serves visitors would be a deployment.
        let (connection, name) = (&session.connection.clone(), project.service_name(key));
        let mut merges = Merges::check(connection, merges).await?.only_needed();
        let seeing = merges.seen_by(&running, &[]).join(", ");
        if !seeing.is_empty() {
            return Err(Failure::Invalid(one_line(&format!(
                "this folder has changed files in a volume that {seeing} uses: run 'skep up' first, or make the command a pre_start step"
            ))));
        }

        sequence.add_logins(connection, &mut objects).await?;
        let seeds = std::mem::take(&mut objects.seeds);
        let spec =
            objects.services.iter().map(|it| it.spec.clone()).find(|it| spec_name(it) == name);
        let request = sequence.request(project.name(), project.files(), objects);
        let plan = deployments::plan(connection, &request).await?;
        if !self.yes {
            plan.older_images.iter().try_for_each(|warning| question::confirm_warning(warning))?;
        }

        // Standard output belongs to the command.
        let session = &mut Session { connection: connection.clone(), output: Output::stderr() };
        backups::save_before_new_images(session, &request, &sequence.rollout).await?;
        merges.send(session, false).await?;
        if let Some(Source::File(file)) = &request.source {
            seed(session, project.name(), &seeds, file).await?;
        }

        match plan.services.iter().find(|change| change.name == name).map(|change| change.action())
        {
            Some(ChangeAction::Keep) => return Ok(None),
            Some(ChangeAction::Create) => {}
            _ => eprintln!(
                "Note: the command runs in the revision of this folder, which is not deployed; 'skep run {}' uses the deployed one",
                one_line(&name)
            ),
        }
        Ok(Some(Origin {
            service: Service { spec, ..Service::default() },
            revision: Some(request),
        }))
    }
}

/// Returns the name of the project that the search finds, if `skep up` has deployed it.
async fn deployed_project(
    session: &Session,
    search: &Search,
    key: &str,
) -> Result<Option<String>, Failure> {
    // With -p, the file in this folder may be that of another project.
    let is_named = !search.source.files.is_empty() || search.source.folder.is_some();
    let of_file =
        (!is_captured()).then(|| project_name(&Search { name: None, ..search.clone() }).ok());
    let Some(of_file) = of_file.flatten() else { return Ok(None) };
    let stack = search.name.clone().unwrap_or(of_file.clone());

    let running = services(&session.connection, &stack).await?;
    let has_service = || load_project(search).is_ok_and(|project| project.has_service(key));
    if running.is_empty()
        && has_service()
        && named::<Service>(&session.connection, key).await?.is_none()
    {
        return Err(Failure::Invalid(one_line(&format!(
            "project {stack} is not deployed; run 'skep up' first"
        ))));
    }

    let is_project = running
        .iter()
        .flat_map(|service| &service.spec)
        .any(|spec| labels::text(spec, COMPOSE).is_some());
    let is_of_other =
        !is_named && stack != of_file && !services(&session.connection, &of_file).await?.is_empty();
    Ok((is_project && !is_of_other).then_some(stack))
}

/// Whether the files can be read, and have no such service under any profile.
fn lacks_service(search: &Search, key: &str) -> bool {
    let mut search = search.clone();
    search.source.profiles = vec!["*".into()];
    load_project(&search).is_ok_and(|project| !project.has_service(key))
}
