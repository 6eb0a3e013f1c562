//! `skep up`.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use skep_compose::{
    ComposeProject, ProjectName, Search, Selection, find_name, load_selection,
    load_uploaded_project, project_name,
};
use skep_ctl_base::{
    console::{Uploads, is_captured, uploads},
    errors::Failure,
    input,
    question::has_terminal,
    session::Session,
};

use super::{
    ComposeOptions, checkout,
    files::ProjectOptions,
    handover::{self, Adoption, Consent, Leftovers, Machine},
    images::PullPolicy,
    in_place, orphans, other_stacks,
    stored_project::StoredProject,
};
use crate::{
    sequence::{Input, Login, Sequence},
    stack::{RolloutOptions, files::invalid, list::services},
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
    /// Without asking, replace values and files that others have deployed, and empty variables
    #[arg(long, help_heading = HEADING)]
    overwrite: bool,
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
            overwrites: self.overwrite,
            pull,
            ..ComposeOptions::ignoring(&self.ignore)?
        };
        let selection = Selection {
            services: self.services,
            without_dependencies: self.no_deps,
            held: Vec::new(),
        };
        let consent = consent(self.adopt, &selection, &rollout)?;
        let mut search = self.project.search();
        let project = match uploads() {
            Some(files) => load_upload(&session, search.clone(), files, &mut options).await?,
            None => {
                options.machine = find_machine(&session, self.adopt, consent, &mut search).await?;
                load_folder(&session, &mut search, &selection, consent, &mut options).await?
            }
        };
        let rollout = rollout.leaving(project.inactive_services());
        let prune = selection.services.is_empty()
            && orphans::are_removed(&session.connection, &project, self.remove_orphans).await?;
        options.in_place = options.stored_project.in_place();
        let mut leftovers = None;
        if options.checkout.is_some() {
            leftovers = find_adoption(&session, (&project, &search), consent, &mut options).await?;
            let choice = Choice { consent, in_place: self.in_place };
            choice.apply(&session, &project, &mut options).await?;
        }
        if let Some(machine) = &options.machine
            && self.adopt
            && !rollout.is_dry_run()
            && !machine.has_project(project.name())
        {
            // Compose has left only its networks, whose names the stack needs.
            machine.remove_networks(project.name()).await?;
        }
        let adoption = options.adoption.clone();
        let leftovers = leftovers.filter(|_| !rollout.is_dry_run());
        let needs_note = rollout.is_detached() && !rollout.is_quiet() && !is_captured();
        let login = if self.with_registry_auth { Login::Required } else { Login::IfNeeded };
        let sequence = Sequence { prune, convert, build: !self.no_build, login, rollout };
        let input = Input::Compose(Box::new(project), Box::new(options));
        let outcome = sequence.run(&mut session, input).await;
        match adoption {
            Some(adoption) => adoption.end(&mut session, outcome).await?,
            None => outcome?,
        }
        if let Some(leftovers) = leftovers {
            leftovers.remove().await?;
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

/// Decides whether the command may adopt containers of Compose.
fn consent(
    adopts: bool,
    selection: &Selection,
    rollout: &RolloutOptions,
) -> Result<Consent, Failure> {
    if adopts && rollout.is_detached() {
        let why = "--adopt waits for the result, to start Compose's containers again after a failure; leave out --detach";
        return Err(Failure::Usage(why.into()));
    }
    let is_whole = selection.services.is_empty() && !rollout.is_detached();
    Ok(if adopts || is_whole && rollout.is_dry_run() {
        Consent::Given
    } else if is_whole && rollout.may_ask() && has_terminal() {
        Consent::Ask
    } else {
        Consent::Missing
    })
}

/// Returns this machine if it is a node, and if the project may still run under Compose. With
/// consent, `search` gets the options with which Compose has started the project.
async fn find_machine(
    session: &Session,
    adopts: bool,
    consent: Consent,
    search: &mut Search,
) -> Result<Option<Machine>, Failure> {
    if !adopts && is_deployed(session, search).await {
        return Ok(None);
    }

    let machine = if adopts {
        Machine::find(&session.connection).await?
    } else {
        Machine::find_quickly(&session.connection).await?
    };
    if adopts && machine.is_none() {
        let why = "--adopt needs the Docker of a node; run it as root on the machine that has the containers, in the project's folder";
        if !is_deployed(session, search).await {
            return Err(Failure::Invalid(why.into()));
        }
        eprintln!("Note: this only deploys, and removes no container of Compose: {why}");
    }
    if let Some(machine) = machine.as_ref().filter(|_| consent != Consent::Missing) {
        let given = search.clone();
        handover::options::take_from_containers(search, machine).await?;
        handover::options::print_added(&given, search, "Docker Compose");
    }
    Ok(machine)
}

/// Whether the project has services. It counts as deployed if a file is missing or the daemon does
/// not answer, which the next steps report.
async fn is_deployed(session: &Session, search: &Search) -> bool {
    let Ok(name) = project_name(search) else { return true };
    !services(&session.connection, &name).await.is_ok_and(|all| all.is_empty())
}

/// Gives `options` the adoption, if Compose has the project on this machine. If the stack has
/// replaced it already, returns what is left of it.
async fn find_adoption(
    session: &Session,
    (project, search): (&ComposeProject, &Search),
    consent: Consent,
    options: &mut ComposeOptions,
) -> Result<Option<Leftovers>, Failure> {
    let Some(machine) = &options.machine else { return Ok(None) };
    let (connection, stack) = (&session.connection, project.name());
    let is_deployed = !services(connection, stack).await?.is_empty();
    if is_deployed {
        // The request of a killed command may have arrived since the record was read.
        options.stored_project = StoredProject::read(connection, stack, "").await?;
        options.in_place = options.stored_project.in_place();
    }

    let stored = &options.stored_project;
    let found =
        Adoption::find(connection, machine, (project, search), (stored, is_deployed), consent);
    options.adoption = found.await?.map(Arc::new);
    if options.adoption.is_some() || !is_deployed {
        return Ok(None);
    }
    Leftovers::find(machine, project, stored).await.map(Some)
}

/// The options that concern this machine.
struct Choice {
    consent: Consent,
    in_place: Option<bool>,
}

impl Choice {
    /// Completes them with questions, if Compose has the project here.
    async fn apply(
        mut self,
        session: &Session,
        project: &ComposeProject,
        options: &mut ComposeOptions,
    ) -> Result<(), Failure> {
        let (connection, consent) = (&session.connection, self.consent);
        if options.adoption.is_some() {
            // The way back finds the stack by its folder, whatever its name is.
            options.folder_id = Some(checkout::folder_id_text(project.folder()));
        }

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
pub(super) async fn load_folder(
    session: &Session,
    search: &mut Search,
    selection: &Selection,
    consent: Consent,
    options: &mut ComposeOptions,
) -> Result<ComposeProject, Failure> {
    let ProjectName { name, folder } = find_name(search).map_err(invalid)?;
    options.folder_id = folder.map(|folder| checkout::folder_id_text(&folder));
    let folder_id = options.folder_id.as_deref().unwrap_or_default();
    options.stored_project = match StoredProject::read(&session.connection, &name, folder_id).await
    {
        Ok(stored_project) => stored_project,
        // An error of the files comes before that of a daemon which does not run.
        Err(failure) => {
            return load_selection(search, selection).map_err(invalid).and(Err(failure));
        }
    };
    other_stacks::check_renamed(&options.stored_project, &name)?;
    search.source.stored = options.stored_project.variables();
    // After the way back, the new containers of Compose have given the options.
    let has_containers = options.machine.as_ref().is_some_and(|it| it.has_project(&name));
    if !has_containers || consent == Consent::Missing {
        use_options_of_adoption(search, &options.stored_project);
    }

    let project = load_selection(&Search { name: Some(name), ..search.clone() }, selection);
    let project = project.map_err(invalid)?;
    options.checkout = Some(checkout::read(&project).await);
    options.files = Some(handover::options::to_record(search, project.folder()));
    Ok(project)
}

/// Adds the stored options of an adopted project to `search`, if the command runs on the machine
/// and in the folder of the adoption. The user then need not repeat the options that Compose had.
pub(super) fn use_options_of_adoption(search: &mut Search, stored_project: &StoredProject) {
    let Some(record) = stored_project.record() else { return };
    let adopted = record.adoption.as_ref().and_then(|adoption| adoption.folder.as_ref());
    let (Some(adopted), Some(remembered)) = (adopted, &record.options) else { return };

    let folder = handover::options::folder(search);
    let is_here = hostname::get().is_ok_and(|name| name.eq_ignore_ascii_case(&adopted.hostname));
    if is_here && folder.canonicalize().is_ok_and(|folder| folder == Path::new(&adopted.path)) {
        let given = search.clone();
        handover::options::take_from_record(search, remembered, &folder);
        handover::options::print_added(&given, search, "the last deployment");
    }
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
