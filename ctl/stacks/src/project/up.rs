//! `skep up`.

use std::{path::PathBuf, sync::Arc};

use skep_ctl_base::{
    console::{Uploads, is_captured, uploads},
    errors::Failure,
    input,
    question::has_terminal,
    session::Session,
};
use skep_stack::{
    ComposeProject, ProjectName, Search, Selection, find_name, load_selection,
    load_uploaded_project,
};

use super::{
    ComposeOptions,
    adoption::{Adoption, Consent},
    checkout,
    files::ProjectOptions,
    images::PullPolicy,
    in_place, orphans, other_stacks,
    stored_project::StoredProject,
};
use crate::{
    sequence::{Input, Login, Sequence},
    stack::{RolloutOptions, files::invalid},
};

const HEADING: &str = "Translation";

/// Create or update the stack of a Compose project, with the meaning that it has in Compose
///
/// Files and folders of the project reach the tasks on any node, and services stay with their data.
/// Images with 'build' are built with your Docker, and sent to the managers.
/// The command waits until all services have converged. --dry-run shows each translation, and its
/// exit code is 10 if there are changes.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep up --dry-run
  skep up --adopt --in-place
  skep up web
  skep up -f compose.yaml -f compose.production.yaml -p shop --remove-orphans
  skep up --seed ./data --ignore privileged
  skep up --replace ./config/app.yml")]
pub struct Up {
    #[command(flatten)]
    project: ProjectOptions,
    /// Replace the containers that Compose runs on this machine, and take over their data
    #[arg(long, help_heading = HEADING, conflicts_with = "services")]
    adopt: bool,
    /// Mount the project's paths from this machine, as Compose does; the project remembers it
    #[arg(long, help_heading = HEADING, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    in_place: Option<bool>,
    /// Deploy without these fields, which a swarm cannot follow
    #[arg(long, help_heading = HEADING, value_name = "FIELD,…", value_delimiter = ',')]
    ignore: Vec<String>,
    /// Copy this mounted file or folder into a volume, unless it is one already
    #[arg(long, help_heading = HEADING, value_name = "PATH")]
    seed: Vec<PathBuf>,
    /// From now on, treat this path as code, which follows each deployment
    #[arg(long, help_heading = HEADING, value_name = "PATH")]
    code: Vec<PathBuf>,
    /// From now on, treat this path as data, which gets files only with --replace
    #[arg(long, help_heading = HEADING, value_name = "PATH")]
    data: Vec<PathBuf>,
    /// Where this path and the swarm differ, keep what the swarm has
    #[arg(long, help_heading = HEADING, value_name = "PATH")]
    keep: Vec<PathBuf>,
    /// Where this path or variable and the swarm differ, take what the checkout has
    #[arg(long, help_heading = HEADING, value_name = "PATH")]
    replace: Vec<PathBuf>,
    /// Give this path the data that its service had there under the path's former name
    #[arg(long, help_heading = HEADING, value_name = "PATH")]
    renamed: Vec<PathBuf>,
    /// Take over a stack that 'stack deploy' has made
    #[arg(long, help_heading = HEADING)]
    convert: bool,
    /// Build no images; use those of a registry, or the last ones that were built
    #[arg(long)]
    no_build: bool,
    /// Accepted for scripts of Compose; images are built anyway
    #[arg(long, hide = true, conflicts_with = "no_build")]
    build: bool,
    /// When to ask registries for new versions of images [default: each service's pull_policy]
    #[arg(long, value_name = "WHEN")]
    pull: Option<PullPolicy>,
    /// Send the credentials of 'docker login' to the engines also for public images
    #[arg(long)]
    with_registry_auth: bool,
    /// Remove services that are no longer in the file
    #[arg(long, visible_alias = "prune", conflicts_with = "services")]
    remove_orphans: bool,
    /// Leave out the services that the named ones depend on
    #[arg(long, requires = "services")]
    no_deps: bool,
    #[command(flatten)]
    rollout: RolloutOptions,
    /// Deploy only these services and those that they depend on [default: all]
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

impl Up {
    /// Deploys the project, or shows what would change.
    pub async fn run(self, mut session: Session) -> Result<(), Failure> {
        let Up { seed, code, data, keep, replace, renamed, convert, pull, rollout, .. } = self;
        // A usage error comes before those of the files.
        let mut options = ComposeOptions {
            seed,
            code,
            data,
            keep,
            replace,
            renamed,
            pull,
            ..ComposeOptions::ignoring(&self.ignore)?
        };
        let selection = Selection { services: self.services, without_dependencies: self.no_deps };
        let project = match uploads() {
            Some(files) => {
                load_upload(&session, self.project.search(), files, &mut options).await?
            }
            None => load_folder(&session, self.project.search(), &selection, &mut options).await?,
        };
        let rollout = rollout.leaving(project.inactive_services());
        let prune = selection.services.is_empty()
            && orphans::are_removed(&session.connection, &project, self.remove_orphans).await?;
        options.in_place = options.stored_project.in_place();
        if options.checkout.is_some() {
            let choice = Choice { adopts: self.adopt, in_place: self.in_place };
            choice.apply(&session, &project, &selection, &rollout, &mut options).await?;
        }
        let adoption = options.adoption.clone();
        let needs_note = rollout.is_detached() && !rollout.is_quiet() && !is_captured();
        let login = if self.with_registry_auth { Login::Required } else { Login::IfNeeded };
        let sequence = Sequence { prune, convert, build: !self.no_build, login, rollout };
        let input = Input::Compose(Box::new(project), Box::new(options));
        let outcome = sequence.run(&mut session, input).await;
        match adoption {
            Some(adoption) => adoption.end(&mut session, outcome).await?,
            None => outcome?,
        }
        // In Compose, `up -d` returns when the new containers run.
        if needs_note {
            eprintln!(
                "Note: with -d, the deployment continues in the background; to wait for the containers and the result, leave out -d or add --wait"
            );
        }
        Ok(())
    }
}

/// The options that concern this machine.
struct Choice {
    adopts: bool,
    in_place: Option<bool>,
}

impl Choice {
    /// Completes them with questions, if Compose has the project here.
    async fn apply(
        mut self,
        session: &Session,
        project: &ComposeProject,
        selection: &Selection,
        rollout: &RolloutOptions,
        options: &mut ComposeOptions,
    ) -> Result<(), Failure> {
        if self.adopts && rollout.is_detached() {
            let why = "--adopt waits for the result, to start Compose's containers again after a failure; leave out --detach";
            return Err(Failure::Usage(why.into()));
        }
        let is_whole = selection.services.is_empty() && !rollout.is_detached();
        let consent = if self.adopts || is_whole && rollout.is_dry_run() {
            Consent::Given
        } else if is_whole && rollout.may_ask() && has_terminal() {
            Consent::Ask
        } else {
            Consent::Missing
        };
        let connection = &session.connection;
        options.adoption = Adoption::find(connection, project, &options.stored_project, consent)
            .await?
            .map(Arc::new);
        let is_open = self.in_place.is_none() && options.in_place.is_none();
        if options.adoption.is_some()
            && consent == Consent::Ask
            && is_open
            && project.has_own_paths()
        {
            eprintln!(
                "The mounted folders can stay in place, as under Compose. Otherwise Skep copies them into volumes, and you can deploy from other machines too."
            );
            self.in_place = Some(input::confirmed("Keep them in place? [y/N] ")?);
        }
        options.in_place =
            in_place::choose(connection, project, &options.stored_project, self.in_place).await?;
        Ok(())
    }
}

/// Reads the project of this machine, and what the swarm has of it.
async fn load_folder(
    session: &Session,
    mut search: Search,
    selection: &Selection,
    options: &mut ComposeOptions,
) -> Result<ComposeProject, Failure> {
    let ProjectName { name, folder } = find_name(&search).map_err(invalid)?;
    let folder_id = folder.map(|folder| checkout::folder_id(&folder));
    options.folder_id = folder_id.map(|id| id.map(|id| format!("{id:x}")).unwrap_or_default());
    let folder_id = options.folder_id.as_deref().unwrap_or_default();
    options.stored_project = match StoredProject::read(&session.connection, &name, folder_id).await
    {
        Ok(stored_project) => stored_project,
        // An error of the files comes before that of a daemon which does not run.
        Err(failure) => {
            return load_selection(&search, selection).map_err(invalid).and(Err(failure));
        }
    };
    other_stacks::check_renamed(&options.stored_project, &name)?;
    search.source.stored = options.stored_project.variables();
    search.name = Some(name);
    let project = load_selection(&search, selection).map_err(invalid)?;
    options.checkout = Some(checkout::read(&project).await);
    Ok(project)
}

/// Reads the files that a browser has sent, and nothing of this machine.
async fn load_upload(
    session: &Session,
    Search { mut source, name, .. }: Search,
    files: Uploads,
    options: &mut ComposeOptions,
) -> Result<ComposeProject, Failure> {
    let name = name.unwrap_or_default();
    options.stored_project = StoredProject::read(&session.connection, &name, "").await?;
    source.env.clear();
    source.stored = options.stored_project.variables();
    load_uploaded_project(&source, &name, files).map_err(invalid)
}
