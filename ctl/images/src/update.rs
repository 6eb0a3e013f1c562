//! `skep image update`.

use std::time::Duration;

use serde_json::json;
use skep_ctl_base::{
    errors::{Failure, one_line},
    name_arg::NameArg,
    output::{Column, column, without_empty_last},
    resolve::resolve,
    session::Session,
    stored::all_done,
};
use skep_ctl_operations::wait::WaitOptions;
use skep_diagnosis::finding::{command, counted};
use skep_proto::{
    skep::{
        ImageStatus, ImageUpdate, UpdateImagesRequest, UpdateImagesResponse, image_update::Phase,
    },
    swarmkit::Service,
};
use skep_records::image_updates::{
    backups_sentence, left_to_user, result_clause, service_names, short_digest, shown, way_back,
};
use tonic::Code;

/// The leader asks each registry for one tag after the other.
const CHECK_TIMEOUT: Duration = Duration::from_secs(300);

const COLUMNS: &[Column] = &[
    column("Service", "SERVICE"),
    column("Image", "IMAGE"),
    column("New", "NEW"),
    column("Held", "HELD BACK"),
];

/// Give services the current images of their tags
///
/// Each update backs up the volumes of the stack, deploys the image, and watches tasks and sites
/// for a minute. One that fails is rolled back, unless the service has data. Services of a stack
/// with the same image change together. Tags stay as they are.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep image update --dry-run
  skep image update --stack shop
  skep image update shop_db")]
pub struct Update {
    /// Only the services of this stack
    #[arg(long, value_name = "STACK", conflicts_with = "services")]
    stack: Option<String>,
    /// Only ask the registries, and list the new images
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    wait: WaitOptions,
    /// Names or IDs; these also get an image that is held back [default: all]
    #[arg(add = NameArg::SERVICE)]
    services: Vec<String>,
}

impl Update {
    pub(super) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let UpdateImagesResponse { images, updates, checked } = self.submit(&session).await?;
        if let Some(stack) = self.stack.as_ref().filter(|_| checked == 0) {
            return Err(Failure::Invalid(format!(
                "stack {stack} has no service with the tag of a registry; see 'skep stack ls'"
            )));
        }

        let (unchecked, new): (Vec<_>, Vec<_>) =
            images.iter().partition(|image| image.new_digest.is_empty());
        let mut failures = Vec::from_iter(unchecked.iter().map(|image| refusal("check", image)));
        if !new.is_empty() {
            let rows = Vec::from_iter(new.iter().map(|image| {
                json!({
                    "Service": image.service_name,
                    "Image": shown(&image.image),
                    "New": short_digest(&image.new_digest),
                    "Held": image.obstacle,
                })
            }));
            session.output.table(without_empty_last(COLUMNS, &rows), rows.iter().cloned())?;
        } else if unchecked.len() < checked as usize || checked == 0 {
            let services = counted(checked as usize - unchecked.len(), "service");
            session
                .output
                .line(format!("No new images for {services} with the tag of a registry"))?;
        }

        // An image that is held back is a failure only if the user has named its service.
        if !self.services.is_empty() && !self.dry_run {
            let held = new.iter().filter(|image| !image.obstacle.is_empty());
            failures.extend(held.map(|image| refusal("update", image)));
        }
        if updates.is_empty() && !new.is_empty() && self.services.is_empty() && !self.dry_run {
            eprintln!(
                "Nothing was updated. To apply an image that is held back, name its service."
            );
        }

        if !updates.is_empty() && !self.wait.is_detached() {
            for update in self.follow(&session, &updates).await? {
                match outcome(&update) {
                    Ok(line) => session.output.line(line)?,
                    Err(failure) => failures.push(failure),
                }
            }
        }
        all_done(failures)
    }

    async fn submit(&self, session: &Session) -> Result<UpdateImagesResponse, Failure> {
        let connection = &session.connection;
        let mut service_ids = Vec::new();
        for given in &self.services {
            service_ids.push(resolve::<Service>(connection, given).await?.id);
        }
        let stack = self.stack.clone().unwrap_or_default();
        let request = UpdateImagesRequest { service_ids, stack, dry_run: self.dry_run };
        let request = connection.request_within(request, CHECK_TIMEOUT);
        match connection.maintenance().update_images(request).await {
            Err(status) if status.code() == Code::Unimplemented => {
                Err(Failure::Invalid("the leader cannot update images; upgrade skepd".into()))
            }
            answer => Ok(answer.map_err(Failure::call("update images"))?.into_inner()),
        }
    }

    /// Waits until all updates have ended, and returns their final states.
    async fn follow(
        &self,
        session: &Session,
        updates: &[ImageUpdate],
    ) -> Result<Vec<ImageUpdate>, Failure> {
        let connection = &session.connection;
        let list = async || {
            let listed = connection
                .maintenance()
                .list_image_updates(connection.request(Default::default()))
                .await;
            Ok(listed.map_err(Failure::call("follow the updates"))?.into_inner().updates)
        };
        let line = |update: &ImageUpdate| {
            step(update).map_or(String::new(), |step| format!("{}: {step}", service_names(update)))
        };
        let texts = ("the update", "see 'skep doctor', or run the command again to follow it");
        self.wait.until_ended(updates.to_vec(), texts, list, line).await
    }
}

fn refusal(verb: &str, image: &ImageStatus) -> Failure {
    let ImageStatus { service_name, obstacle, .. } = image;
    Failure::Invalid(format!("cannot {verb} the image of {service_name}: {}", one_line(obstacle)))
}

/// Describes the current step of an update. Returns `None` if it is not worth a line.
fn step(update: &ImageUpdate) -> Option<String> {
    match update.phase() {
        Phase::Waiting if !update.message.is_empty() => {
            Some(format!("waiting: {}", update.message))
        }
        Phase::BackingUp if !update.backup_runs.is_empty() => Some("backing up".to_owned()),
        Phase::Deploying => Some("deploying".to_owned()),
        Phase::Watching => Some("watching its tasks and sites for a minute".to_owned()),
        Phase::RollingBack => Some(format!("rolling back: {}", update.message)),
        _ => None,
    }
}

/// Returns the message for an update that has succeeded, or else its failure.
fn outcome(update: &ImageUpdate) -> Result<String, Failure> {
    let (names, image) = (service_names(update), shown(&update.image));
    let why = one_line(&update.message);
    let what = match update.phase() {
        Phase::Done => return Ok(format!("Updated {names} to {image}{}", result_clause(update))),
        Phase::RolledBack if update.backups.is_empty() => {
            format!("has failed, and was rolled back: {why}")
        }
        Phase::RolledBack => format!(
            "has failed, and was rolled back: {why}\nThe new image has run, and may have migrated \
             the stack's data. {} If the old one cannot use the data, restore them:{}",
            backups_sentence(update),
            printed_way_back(update)
        ),
        Phase::Postponed => format!("was not applied: {why}"),
        Phase::Stopped => format!(
            "has failed: {why}\nIt was not rolled back; the new image may have changed data. {} \
             To go back:{}",
            backups_sentence(update),
            printed_way_back(update)
        ),
        _ => format!("was interrupted: {why}"),
    };
    Err(Failure::Rollout(format!("the update of {names} to {image} {what}")))
}

fn printed_way_back(update: &ImageUpdate) -> String {
    let commands = way_back(update).into_iter().map(|words| format!("\n  skep {}", command(words)));
    commands.chain(left_to_user(update).map(|rest| format!("\n{rest}"))).collect()
}
