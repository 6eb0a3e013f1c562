//! The steps of a [`Sequence`] for files with the meaning of `docker compose`.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

use skep_compose::{Checkout, ComposeProject, Context, Note, Translation, fields::is_ignorable};
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    objects::{Selection, Stored as _},
    question,
};
use skep_ctl_services::service::registry::Requester;
use skep_deployer::content::{listed, name};
use skep_objects::{https::proxy, images::swarm_images::has_registry};
use skep_proto::{
    skep::{
        project_input::Kind as InputKind,
        project_record::{Folder, Options},
    },
    swarmkit::{Network, ServiceSpec},
};
use skep_records::image_updates::image_of;

use super::{
    checkout,
    handover::{Adoption, LostSubnets, Machine, Planned, neighbours},
    host_names,
    images::{Images, PullPolicy},
    new_images, other_stacks, restarts,
    stored_project::StoredProject,
    volumes,
};
use crate::{
    sequence::Sequence,
    stack::{
        builds::ProjectBuilds,
        files::{invalid, warnings_of_files},
        list::services,
        messages::Messages,
    },
};

/// The options of `skep up` that the steps need.
#[derive(Default)]
pub struct ComposeOptions {
    pub ignored: Vec<String>,
    pub seed: Vec<PathBuf>,
    pub code: Vec<PathBuf>,
    pub data: Vec<PathBuf>,
    pub keep: Vec<PathBuf>,
    pub replace: Vec<PathBuf>,
    pub renamed: Vec<PathBuf>,
    /// Whether the values and files of this checkout replace others without a question.
    pub overwrites: bool,
    /// Whether the translation is only for the task of `skep run`.
    pub is_for_run: bool,
    pub pull: Option<PullPolicy>,
    pub stored_project: StoredProject,
    /// The ID of the project's folder, if the project is named after it.
    pub folder_id: Option<String>,
    /// `None` in an edit and an upload.
    pub checkout: Option<Checkout>,
    /// The folder whose paths the services mount in place.
    pub in_place: Option<Folder>,
    /// The options that name the project's files; `None` in an edit and an upload.
    pub files: Option<Options>,
    /// This machine, if it is a node and the project may still run under Compose.
    pub machine: Option<Machine>,
    pub adoption: Option<Arc<Adoption>>,
}

/// What a translation needs besides the project's files.
pub struct Resolved {
    pub context: Context,
    images: Images,
    lost_subnets: LostSubnets,
}

impl ComposeOptions {
    /// Checks the fields of `--ignore`. Each may be written with its path, as the manual has it.
    pub fn ignoring(fields: &[String]) -> Result<ComposeOptions, Failure> {
        let name = |field: &String| match field.trim().rsplit('.').next() {
            Some(name) if is_ignorable(name) => Ok(name.to_owned()),
            _ => Err(Failure::Usage(one_line(&format!(
                "--ignore {field}: no such field is refused; 'skep up --dry-run' names those that are"
            )))),
        };
        let ignored = fields.iter().map(name).collect::<Result<_, _>>()?;
        Ok(ComposeOptions { ignored, ..ComposeOptions::default() })
    }

    /// Reads what a translation must know about the swarm, builds the images, and looks the others
    /// up.
    pub async fn resolve(
        &self,
        sequence: &Sequence,
        connection: &Connection,
        project: &mut ComposeProject,
    ) -> Result<Resolved, Failure> {
        let mut context = self.check(connection, project, &sequence.rollout.messages).await?;
        let machine = self.machine.as_ref();
        let lost_subnets =
            LostSubnets::take(connection, machine, project.name(), &mut context).await?;
        self.build(sequence, connection, project, &mut context).await?;
        let images = self.look_up_images(sequence, connection, project, &mut context).await?;
        Ok(Resolved { context, images, lost_subnets })
    }

    /// Prints warnings that are no differences between a project under Compose and under Skep. An
    /// adoption does not ask about them, and so gets notes.
    pub fn warn_unless_adopted(&self, messages: &Messages, texts: Vec<String>) {
        match self.adoption {
            Some(_) => texts.iter().for_each(|text| messages.note(text)),
            None => messages.warn_of_all(texts),
        }
    }

    /// Checks the files, and reads what their translation must know about the swarm.
    async fn check(
        &self,
        connection: &Connection,
        project: &ComposeProject,
        messages: &Messages,
    ) -> Result<Context, Failure> {
        self.warn_unless_adopted(messages, warnings_of_files(project.files()));
        let ((), running, volumes, networks, origin) = tokio::join!(
            warn_of_engine(connection, messages),
            running(connection, project.name()),
            volumes::list(connection, project.name()),
            Network::list(connection, Selection::default()),
            checkout::origin(connection),
        );
        let (running, volumes) = (running?, volumes?);
        let is_new = self.adoption.is_none() && running.is_empty() && volumes.names.is_empty();
        if is_new && self.folder_id.is_some() {
            other_stacks::warn_of_same_services(connection, project).await?;
        }
        let host_names = host_names::of_tasks(connection, project.name(), &running).await?;

        let networks = networks.map_err(Failure::call("list networks"))?;
        let internal = networks.iter().filter(|it| it.spec.as_ref().is_some_and(|it| it.internal));
        let mut context = Context {
            host_names,
            in_place: self.in_place.clone(),
            ignored: self.ignored.clone(),
            seeded: self.seed.clone(),
            code: self.code.clone(),
            data: self.data.clone(),
            kept: self.keep.clone(),
            replaced: self.replace.clone(),
            renamed: self.renamed.clone(),
            checkout: Checkout { origin, ..self.checkout.clone().unwrap_or_default() },
            may_overwrite: self.overwrites || question::can_be_accepted(),
            volumes: volumes.names.into_iter().collect(),
            removed_volumes: volumes.kept_names.into_iter().collect(),
            running,
            has_proxy: networks.iter().any(|network| network.name() == proxy::STACK),
            internal_networks: internal.map(|network| network.name().to_owned()).collect(),
            ..self.stored_project.context()
        };
        if let Some(adoption) = &self.adoption {
            adoption.prepare(&mut context);
        }
        Ok(context)
    }

    /// Gives the services with `build` their images.
    async fn build(
        &self,
        sequence: &Sequence,
        connection: &Connection,
        project: &mut ComposeProject,
        context: &mut Context,
    ) -> Result<(), Failure> {
        let mut builds = ProjectBuilds::of(project.files(), project.name())?;
        if let Some(adoption) = &self.adoption {
            // A build could differ from what runs, so the services get the containers' images.
            builds = builds.with_existing_images(adoption.image_ids().await?);
            if !sequence.build {
                builds = builds.without_named_images(|_| true);
            }
        }
        if !sequence.build && self.adoption.is_none() || builds.is_empty() {
            let runs_build = |key: &str| {
                let running = context.running.get(&project.service_name(key));
                self.pull != Some(PullPolicy::Always)
                    && running.is_some_and(|spec| !has_registry(image_of(spec.task.as_deref())))
            };
            builds.without_named_images(runs_build).use_last_images(project.files_mut());
            return Ok(());
        }
        // A mistake in the file is found before a long build.
        let mut checked = project.clone();
        builds.use_last_images(checked.files_mut());
        translate(&checked, context)?;
        for (key, has_check) in
            builds.run(connection, project.files_mut(), &sequence.rollout).await?
        {
            context.image_checks.insert(project.service_name(&key), has_check);
        }
        Ok(())
    }

    /// Decides which image each name means.
    async fn look_up_images(
        &self,
        sequence: &Sequence,
        connection: &Connection,
        project: &ComposeProject,
        context: &mut Context,
    ) -> Result<Images, Failure> {
        let mut images = Images::new(self.pull, project.images().map_err(invalid)?);
        let nobody = Requester::User { local_registries: Vec::new() };
        images.requester = Requester::of(connection).await?.unwrap_or(nobody);
        // Only a deployment from the project's folder has a checkout. Edits and uploads have none.
        let is_from_folder = self.checkout.is_some();
        images.renews_latest = is_from_folder;
        images.look_up(context).await;
        let is_new = context.running.is_empty() && self.stored_project.record().is_none();
        match &self.adoption {
            Some(adoption) if !self.updates_images() => adoption.pin_images(&mut images).await?,
            None if is_from_folder && is_new => {
                let has_run = !self.seed.is_empty();
                new_images::adopt(
                    &mut images,
                    connection,
                    project.name(),
                    has_run,
                    &sequence.rollout,
                )
                .await?;
            }
            _ => {}
        }
        new_images::review(&mut images, connection, context, &sequence.rollout).await?;
        images.read_configs(connection, project.name(), context).await?;
        Ok(images)
    }

    fn updates_images(&self) -> bool {
        self.pull == Some(PullPolicy::Always)
    }

    /// Compares a first deployment with the containers on this machine. Changes nothing.
    pub async fn review(
        &self,
        sequence: &Sequence,
        connection: &Connection,
        project: &ComposeProject,
        (translation, context): (&Translation, &Context),
    ) -> Result<(), Failure> {
        let (rollout, updates_images) = (&sequence.rollout, self.updates_images());
        match (&self.adoption, &self.machine) {
            (Some(adoption), _) => {
                let planned = Planned { project, translation, context, updates_images };
                adoption.review(connection, &planned, rollout).await
            }
            (None, Some(machine)) if context.running.is_empty() => {
                neighbours::confirm_writers(machine, project, &translation.objects, rollout)
            }
            _ => Ok(()),
        }
    }

    /// Makes the objects with pinned images, and prints the warnings. Changes nothing.
    pub async fn translate(
        &self,
        sequence: &Sequence,
        connection: &Connection,
        project: &ComposeProject,
        Resolved { context, images, lost_subnets }: &mut Resolved,
    ) -> Result<Translation, Failure> {
        let (is_dry_run, messages) = (sequence.rollout.is_dry_run(), &sequence.rollout.messages);
        let mut translation = translate(project, context)?;
        images.pin(&mut translation.objects, context).await;
        if !translation.postponed.is_empty() {
            let request = sequence.request(project.name(), project.files(), translation.objects);
            context.restarting = restarts::unavoidable(connection, &request).await?;
            translation = translate(project, context)?;
            images.pin(&mut translation.objects, context).await;
        }

        lost_subnets.report(&translation.objects, messages)?;
        translation.notes.extend(self.overridden(&translation));
        translation.notes.extend(
            restarts::finished(connection, project.name(), &translation.objects, context).await?,
        );
        let is_first = is_dry_run || context.running.is_empty();
        print_notes(&mut translation, if is_first { &[] } else { &context.record.notes }, messages);
        match images.lookup_warning() {
            Some(text) if self.updates_images() => _ = messages.warn(text),
            // An adoption compares the images themselves.
            text => self.warn_unless_adopted(messages, Vec::from_iter(text)),
        }
        messages.warn_of_all(images.volume_warnings(&translation.objects));
        self.confirm_inputs(&translation, is_dry_run, messages)?;
        new_images::confirm_major_versions(
            images,
            context,
            &translation.objects,
            &sequence.rollout,
        )
        .await?;

        let earlier = &context.record;
        translation.record.images = images.record(&translation.objects, context);
        translation.record.folder_id =
            self.folder_id.as_ref().unwrap_or(&earlier.folder_id).clone();
        translation.record.options = self.options_to_record(earlier.options.clone());
        translation.record.adoption.clone_from(&earlier.adoption);
        Ok(translation)
    }

    /// Returns the options for the record. The services of earlier profiles still run.
    fn options_to_record(&self, earlier: Option<Options>) -> Option<Options> {
        let Some(mut options) = self.files.clone() else { return earlier };
        options.profiles.extend(earlier.unwrap_or_default().profiles);
        options.profiles.sort();
        options.profiles.dedup();
        Some(options)
    }

    /// Names the values and files that change, and asks about those of other origins.
    fn confirm_inputs(
        &self,
        translation: &Translation,
        is_dry_run: bool,
        messages: &Messages,
    ) -> Result<(), Failure> {
        if !translation.changed_inputs.is_empty() {
            let subject =
                if self.is_for_run { "for this run, the folder" } else { "this deployment" };
            messages.note(format_args!("{subject} {}", translation.changed_inputs));
        }
        if self.overwrites {
            return Ok(());
        }
        let new_count = translation.unconfirmed.iter().filter(|what| messages.warn(what)).count();
        if new_count == 0 || is_dry_run {
            return Ok(());
        }
        let verb = if self.is_for_run { "Use" } else { "Deploy" };
        question::confirm(
            &format!("{verb} the values and files that are here?"),
            "nothing was changed",
        )
    }

    /// Names the stored variables that a file has hidden.
    fn overridden(&self, translation: &Translation) -> Option<Note> {
        let stored = self.stored_project.variables();
        let mut hidden = translation.record.inputs.iter().filter(|input| {
            input.kind() == InputKind::Variable
                && !input.file.is_empty()
                && stored.contains_key(&input.name)
        });
        let names = listed(hidden.clone().map(|input| input.name.clone()).collect(), ", ");
        let file = &hidden.next()?.file;
        Some(Note::of_project(format!(
            "{file} comes before 'skep env', and has given the values of {names}"
        )))
    }
}

fn translate(project: &ComposeProject, context: &Context) -> Result<Translation, Failure> {
    let failure = |error: skep_compose::Error| Failure::Invalid(one_line(&error.to_string()));
    let all = |errors: Vec<_>| Failure::Several(errors.into_iter().map(failure).collect());
    project.translate(context).map_err(all)
}

/// Prints all warnings, and the notes that are not among the `known` ones. Records the notes.
fn print_notes(translation: &mut Translation, known: &[u64], messages: &Messages) {
    for note in &translation.notes {
        let digest = note.digest();
        if !known.contains(&digest) {
            messages.note(note);
        }
        translation.record.notes.push(digest);
    }
    messages.warn_of_all(&translation.warnings);
}

/// An engine that is not in the swarm runs no tasks, and the scheduler cannot say why.
async fn warn_of_engine(connection: &Connection, messages: &Messages) {
    // The calls of the deployment report a daemon that does not answer.
    if let Ok(status) = connection.status().await
        && status.engine_node_id.is_empty()
        && !status.engine_problem.is_empty()
    {
        messages.warn(&status.engine_problem);
    }
}

async fn running(
    connection: &Connection,
    stack: &str,
) -> Result<BTreeMap<String, ServiceSpec>, Failure> {
    let specs = services(connection, stack).await?.into_iter().filter_map(|service| service.spec);
    Ok(specs.map(|spec| (name(Some(&spec)).to_owned(), spec)).collect())
}
