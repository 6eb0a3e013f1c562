//! `skep stack redeploy`: deploys the kept files of a stack again, after an edit.

use std::collections::BTreeSet;

use bytes::Bytes;
use skep_compose::{Edit, Edited};
use skep_ctl_base::{
    console::uploads,
    errors::{Failure, one_line},
    input,
    name_arg::NameArg,
    session::Session,
};

use super::{RolloutOptions, StackOptions, builds::ProjectBuilds, files::invalid, kept::Kept};
use crate::{
    project::{ComposeOptions, orphans, stored_project::StoredProject},
    sequence::{Input, Login, Sequence},
};

/// Deploy the files of 'skep stack files' again, with your changes
///
/// It needs no project folder, and builds nothing. Variables, secrets, configs, mounted files and
/// built images stay as in that deployment, unless you supply others. A value of 'skep env' that
/// was stored since then is used too. The exit code of --dry-run is 10 if there are changes.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep stack redeploy --file compose.yaml --dry-run shop
  skep stack redeploy --file compose.yaml --file app.env --env-file values.env shop")]
pub struct Redeploy {
    /// Number of the deployment whose files are used [default: the newest]
    #[arg(long, help_heading = HEADING, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
    deployment: Option<u64>,
    /// File that replaces or adds the one with the same path in the project
    #[arg(long = "file", help_heading = HEADING, value_name = "PATH")]
    files: Vec<String>,
    /// File with new values of variables
    #[arg(long, help_heading = HEADING, value_name = "FILE")]
    env_file: Option<String>,
    /// Remove services that are no longer in the file
    #[arg(long)]
    prune: bool,
    /// Send the credentials of 'docker login' to the engines
    #[arg(long, help_heading = "Registry")]
    with_registry_auth: bool,
    #[command(flatten)]
    rollout: RolloutOptions,
    /// Name of the stack
    #[arg(add = NameArg::OF_GROUP)]
    stack: String,
}

const HEADING: &str = "Files";

impl Redeploy {
    /// Deploys the stack with the meaning that the files had, or shows what would change.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let Redeploy { deployment, files, env_file, prune, with_registry_auth, rollout, stack } =
            self;
        let read = |path: &str| {
            input::bytes(path, input::PAYLOAD_BYTES_MAX).map(|data| Bytes::copy_from_slice(&data))
        };
        let variables = env_file.as_deref().map(read).transpose()?;
        let files = files.into_iter().map(|path| read(&path).map(|data| (path, data)));
        let files = files.collect::<Result<_, _>>()?;
        // Without any upload, the dashboard would send the logins of its own machine.
        let sends_login = with_registry_auth && uploads().is_none_or(|all| !all.is_empty());
        let kept = Kept::get(&session.connection, &stack, deployment).await?;
        let images = kept.files.built_images.clone();
        let held = kept.files.held_services.join(", ");
        let ignored = kept.files.ignored_fields.clone();
        let stored_project = StoredProject::read(&session.connection, &stack, "").await?;
        let stored = stored_project.variables();
        let edit = Edit { deployment: kept.number, kept: kept.files, files, variables, stored };
        let mut left_out = BTreeSet::new();
        let input = match edit.load(&stack).map_err(invalid)? {
            Edited::Stack(mut project) => {
                ProjectBuilds::of(&project, &stack)?.use_images(&mut project, images);
                Input::Stack(project, StackOptions::of_edit(&stack, Default::default()))
            }
            Edited::Compose(mut project) => {
                ProjectBuilds::of(project.files(), &stack)?.use_images(project.files_mut(), images);
                left_out = project.inactive_services();
                if !held.is_empty() {
                    let text = format!(
                        "'skep up' has left out {held}, whose revision may differ from these files"
                    );
                    if prune {
                        let advice = "run 'skep up --remove-orphans' in the project's folder";
                        return Err(Failure::Invalid(one_line(&format!("{text}; {advice}"))));
                    }
                    let advice = "It stays as it is, and gets no new value of 'skep env' before \
                                  the next 'skep up'";
                    eprintln!("Warning: {}. {advice}", one_line(&text));
                }
                if prune {
                    orphans::check(&session.connection, &project, "--prune").await?;
                }
                Input::Compose(
                    project,
                    Box::new(ComposeOptions {
                        in_place: stored_project.in_place(),
                        stored_project,
                        ..ComposeOptions::ignoring(&ignored)?
                    }),
                )
            }
        };
        let login = if sends_login { Login::Required } else { Login::None };
        Sequence { prune, login, ..Sequence::new(rollout.leaving(left_out)) }
            .run(&mut session, input)
            .await
    }
}
