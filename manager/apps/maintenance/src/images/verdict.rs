//! Whether an update has worked. Pure.

use std::time::Duration;

use skep_objects::{
    names,
    service::{
        replacement_time,
        update_phase::{UpdatePhase, last_error},
    },
    task::{
        containers::tasks_of,
        created_at, is_alive, is_on_lost_node, status_error,
        task_end::{has_crashed, status_time, was_interrupted},
    },
    time::unix_seconds,
};
use skep_proto::{
    skep::{
        Deployment, DeploymentState, ImageUpdate, ServiceHealth, UpdatedService,
        service_health::Level,
    },
    swarmkit::{Service, Task},
};
use skep_records::{
    ReadError,
    deployment::key,
    image_updates::{has_run, image_of, is_of_proxy},
};
use skep_store::Tables;

use super::turn::is_involved;

/// How long the new tasks must run for the update to succeed. Nodes need 35 s to report a failing
/// site.
const WATCH_SECONDS: u64 = 60;
/// The time for the other services, which may restart after their database has.
const RECOVERY_SECONDS: u64 = 180;
/// The time for a service to get its tasks, beside what its own settings allow.
const ROLLOUT_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// The result of one look at a phase.
#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    Pending,
    Passed,
    Failed(String),
    /// Somebody else has taken over.
    Interrupted(String),
}

/// An update, and the swarm now.
pub struct Evidence<'e> {
    pub tables: &'e Tables,
    pub update: &'e ImageUpdate,
    pub health: &'e [ServiceHealth],
    /// The seconds since the phase began; 0 while this leader is too new to judge by them.
    pub seconds: u64,
}

impl Evidence<'_> {
    /// Judges the deployment phase. In a stack, the verdict follows the state of the deployment.
    /// Without a stack, the phase passes when all tasks have the new image.
    pub fn of_deployment(&self) -> Result<Verdict, ReadError> {
        let ImageUpdate { stack, deployment: number, image, .. } = self.update;
        if stack.is_empty() {
            return Ok(self.failure().unwrap_or_else(|| self.rollout(|other| other != image)));
        }
        let Some(deployment) = skep_records::get::<Deployment>(self.tables, &key(stack, *number))?
        else {
            return Ok(Verdict::Interrupted("the stack was removed".to_owned()));
        };
        Ok(match deployment.state() {
            DeploymentState::Complete => Verdict::Passed,
            // The image is not to blame if somebody else has changed a service meanwhile.
            DeploymentState::Failed => match self.failure() {
                Some(Verdict::Interrupted(why)) if self.is_changed_by_others() => {
                    Verdict::Interrupted(why)
                }
                _ => Verdict::Failed(deployment.error),
            },
            DeploymentState::Cancelled => Verdict::Interrupted(deployment.error),
            _ => Verdict::Pending,
        })
    }

    /// Judges the watch phase, in which the new tasks must keep running and the sites must answer.
    pub fn of_watch(&self) -> Verdict {
        // After a power cut, tasks crash until those that they need are back. So the watch begins
        // anew, and judges only by the health at its end.
        if let Some(seconds) = self.seconds_since_power_cut() {
            return match self.failure() {
                Some(Verdict::Interrupted(why)) => Verdict::Interrupted(why),
                _ if seconds < RECOVERY_SECONDS => Verdict::Pending,
                _ => self.of_health(),
            };
        }
        if let Some(verdict) = self.failure().or_else(|| self.silent_proxy()) {
            return verdict;
        }
        if self.seconds < WATCH_SECONDS { Verdict::Pending } else { self.of_health() }
    }

    /// Returns a note that names the services in which the new image has not run, although the
    /// watch has passed. It is empty if all services have run.
    pub fn untested(&self) -> String {
        let idle = self.services().filter(|it| !has_run(self.tables, it, &self.update.image));
        let idle: Vec<_> = idle.map(names::service).collect();
        if idle.is_empty() {
            return String::new();
        }
        format!("it is not tested in {}, where no task runs", idle.join(", "))
    }

    /// Judges by the health of the updated and the watched services.
    fn of_health(&self) -> Verdict {
        let mut verdict = Verdict::Passed;
        for health in self.watched_health() {
            let Some(service) = self.tables.get_text::<Service>(&health.service_id) else {
                continue;
            };
            // A problem of an updated service counts at once. The others get time to recover.
            let has_had_time = self.is_updated(&service.id) || self.seconds >= RECOVERY_SECONDS;
            match health.level() {
                Level::Problem if has_had_time => return self.blame(service, health),
                Level::Problem | Level::Changing if self.seconds < RECOVERY_SECONDS => {
                    verdict = Verdict::Pending;
                }
                _ => {}
            }
        }
        verdict
    }

    /// Returns the verdict for a service that has a problem. A lost machine is not blamed on the
    /// image.
    fn blame(&self, service: &Service, health: &ServiceHealth) -> Verdict {
        let why = format!("service {}: {}", names::service(service), health.summary);
        // A task from before the update counts only if it is still alive.
        let mut recent = tasks_of(self.tables, service)
            .filter(|task| is_alive(task) || created_at(task).0 >= self.update.created_at);
        if recent.any(|task| is_on_lost_node(self.tables, task)) {
            return Verdict::Interrupted(format!("a node is down; {why}"));
        }
        Verdict::Failed(why)
    }

    /// Returns a failure if an updated proxy serves none of the sites that worked before. Those
    /// sites have no reason to recover by themselves.
    fn silent_proxy(&self) -> Option<Verdict> {
        let others = self.watched_health().filter(|health| !self.is_updated(&health.service_id));
        let mut sites = others.flat_map(|health| &health.sites).peekable();
        let first = *sites.peek()?;
        if !is_of_proxy(self.tables, self.update) || sites.any(|it| it.level() != Level::Problem) {
            return None;
        }
        Some(Verdict::Failed(format!("no site answers; {}: {}", first.name, first.summary)))
    }

    /// Returns the seconds since an engine last lost a task of the update or its stack, if that
    /// happened during the watch period.
    fn seconds_since_power_cut(&self) -> Option<u64> {
        let services = self.tables.all::<Service>().filter(|it| is_involved(self.update, it));
        let tasks = services.flat_map(|service| tasks_of(self.tables, service));
        let times = tasks.filter(|task| was_interrupted(task)).map(status_time);
        let after_start = unix_seconds(times.max()?) - self.update.phase_began_at;
        Some(self.seconds.saturating_sub(u64::try_from(after_start).ok()?))
    }

    fn watched_health(&self) -> impl Iterator<Item = &ServiceHealth> {
        self.health.iter().filter(|health| {
            self.is_updated(&health.service_id)
                || self.update.watched_service_ids.contains(&health.service_id)
        })
    }

    fn is_updated(&self, service_id: &str) -> bool {
        self.update.services.iter().any(|service| service.id == service_id)
    }

    /// Judges the rollback phase, which passes when the old image runs again.
    pub fn of_rollback(&self) -> Verdict {
        // If the new image has migrated a database, no wait helps the old one.
        if !self.update.has_not_run
            && let Some(service) = self.services().find(|it| self.has_crashed_in_rollback(it))
        {
            return Verdict::Failed(format!("the old image of {} exits", names::service(service)));
        }
        self.rollout(|image| image == self.update.image)
    }

    /// Whether a task that the rollback has created with the old image has crashed.
    fn has_crashed_in_rollback(&self, service: &Service) -> bool {
        tasks_of(self.tables, service).any(|task| {
            has_crashed(task)
                && image_of(task.spec.as_deref()) != self.update.image
                && created_at(task).0 >= self.update.phase_began_at
        })
    }

    /// Judges a rollout. It passes when all services have their tasks and no live task has an
    /// unwanted image. Until then it is pending, and it fails after a timeout that grows with the
    /// number of tasks.
    fn rollout(&self, is_unwanted: impl Fn(&str) -> bool) -> Verdict {
        for service in self.services() {
            let Some(health) = self.health.iter().find(|health| health.service_id == service.id)
            else {
                continue;
            };
            let mut alive = tasks_of(self.tables, service).filter(|task| is_alive(task));
            let has_its_tasks = match health.level() {
                Level::Changing => false,
                // A problem holds the rollout back only while tasks are missing.
                Level::Problem => health.running_tasks >= health.desired_tasks,
                _ => true,
            };
            if has_its_tasks && !alive.any(|task| is_unwanted(image_of(task.spec.as_deref()))) {
                continue;
            }
            let for_each = service.spec.as_ref().map(replacement_time).unwrap_or_default();
            let limit = (ROLLOUT_TIMEOUT + for_each).as_secs().saturating_mul(health.desired_tasks);
            // A canary waits for as long as its service says.
            if self.seconds < limit.max(1) || UpdatePhase::of(service).is_canary_step() {
                return Verdict::Pending;
            }
            return Verdict::Failed(format!(
                "service {}: {}",
                names::service(service),
                health.summary
            ));
        }
        Verdict::Passed
    }

    /// Returns a failure that is already certain, without waiting for the end of the watch period.
    fn failure(&self) -> Option<Verdict> {
        self.update.services.iter().find_map(|updated| self.failure_of(updated))
    }

    fn failure_of(&self, updated: &UpdatedService) -> Option<Verdict> {
        let name = &updated.name;
        let Some(service) = self.tables.get_text::<Service>(&updated.id) else {
            return Some(Verdict::Interrupted(format!("service {name} was removed")));
        };
        let new_tasks = || tasks_of(self.tables, service).filter(|task| self.is_new_task(task));
        // A crash of the new image counts whatever image the service has by now.
        let crashed = new_tasks().filter(|task| has_crashed(task));
        if let Some(task) = crashed.max_by_key(|task| created_at(task)) {
            let error = match status_error(task) {
                "" => "its task has exited",
                error => error,
            };
            return Some(Verdict::Failed(format!("service {name}: {error}")));
        }
        if image_of(service.task_spec()) != self.update.image {
            return Some(Verdict::Interrupted(format!("service {name} has got another image")));
        }
        if UpdatePhase::of(service).has_failed() {
            let stated = service.update_status.as_ref().map_or("", |status| &status.message);
            let error = last_error(service, new_tasks()).unwrap_or(stated);
            return Some(Verdict::Failed(format!("service {name}: {error}")));
        }
        None
    }

    /// Whether the task has the new image, and is not older than the update.
    fn is_new_task(&self, task: &Task) -> bool {
        image_of(task.spec.as_deref()) == self.update.image
            && created_at(task).0 >= self.update.created_at
    }

    /// Whether a service has neither its old nor its new image. After a failed step it has the old.
    fn is_changed_by_others(&self) -> bool {
        self.update.services.iter().any(|updated| {
            let service = self.tables.get_text::<Service>(&updated.id);
            let image = service.map_or("", |service| image_of(service.task_spec()));
            image != updated.old_image && image != self.update.image
        })
    }

    fn services(&self) -> impl Iterator<Item = &Service> {
        let ids = self.update.services.iter().map(|service| &service.id);
        ids.filter_map(|id| self.tables.get_text::<Service>(id)).map(|service| &**service)
    }
}

#[cfg(test)]
mod tests {
    use skep_objects::https::PROXY_FOLDER;
    use skep_proto::{
        skep::{SiteHealth, UpdatedService},
        swarmkit::mount::Type,
    };
    use skep_volumes::testing::{Swarm, of_project};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_proxy_fails_at_once_only_if_no_site_answers() {
        let swarm = Swarm::new().await;
        swarm.write(of_project("a_proxy").image("new").mount(Type::Bind, PROXY_FOLDER)).await;
        swarm.write(of_project("a_web").image("new")).await;
        for (updated, levels, has_failed) in [
            ("aproxy", [Level::Problem, Level::Problem], true),
            ("aproxy", [Level::Problem, Level::Running], false),
            ("aweb", [Level::Problem, Level::Problem], false),
        ] {
            let update = ImageUpdate {
                image: "new".into(),
                services: vec![UpdatedService { id: updated.into(), ..Default::default() }],
                watched_service_ids: vec!["shop".into()],
                ..Default::default()
            };
            let sites =
                levels.map(|level| SiteHealth { level: level.into(), ..Default::default() });
            let health = [ServiceHealth {
                service_id: "shop".into(),
                sites: sites.into(),
                ..Default::default()
            }];
            let tables = swarm.store.view();
            let verdict =
                Evidence { tables: &tables, update: &update, health: &health, seconds: 35 }
                    .of_watch();
            assert_eq!(matches!(verdict, Verdict::Failed(_)), has_failed, "{updated} {levels:?}");
        }
    }
}
