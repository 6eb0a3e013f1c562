//! Completes an adoption whose stack runs, but whose command has not removed all containers of
//! Compose. The stack has the current data, so nothing returns to Compose after a failure.

use skep_compose::ComposeProject;
use skep_ctl_base::errors::Failure;

use super::{names, remove};
use crate::project::{
    handover::{
        container::{self, ComposeContainer},
        journal::{self, Journal},
        machine::Machine,
        refusal,
    },
    stored_project::StoredProject,
};

/// The stopped containers of Compose that the services of a stack have replaced.
pub struct Leftovers {
    machine: Machine,
    stack: String,
    containers: Vec<ComposeContainer>,
    has_journal: bool,
}

impl Leftovers {
    /// Finds them for a project that has services. Refuses if one runs, and warns of those whose
    /// data no adoption has taken over.
    pub async fn find(
        machine: &Machine,
        project: &ComposeProject,
        stored_project: &StoredProject,
    ) -> Result<Leftovers, Failure> {
        let stack = project.name();
        let adoption = stored_project.record().and_then(|record| record.adoption.as_ref());
        let is_adopted = |container: &ComposeContainer| {
            let service = project.service_name(container.key());
            adoption.is_some_and(|adoption| adoption.containers.contains_key(&service))
        };
        let mut all = container::of_project(&machine.containers, stack);
        all.retain(|container| is_adopted(container) || project.has_service(container.key()));
        let words = |containers: &[ComposeContainer]| {
            Vec::from_iter(containers.iter().map(|it| it.name())).join(" ")
        };

        let running = Vec::from_iter(all.iter().filter(|it| it.is_running()).cloned());
        if !running.is_empty() {
            return Err(refusal(format!(
                "{stack} is deployed already, and Compose runs containers of it too; run 'docker stop {}', and repeat the command",
                words(&running)
            )));
        }

        let (containers, others): (Vec<_>, Vec<_>) = all.into_iter().partition(is_adopted);
        if !others.is_empty() {
            eprintln!(
                "Warning: these containers of Compose are not adopted, because the stack was deployed without them; if you need none of their data, run 'docker rm {}'",
                words(&others)
            );
        }
        let has_journal = journal::read::<Journal>(machine, stack).await?.is_some();
        Ok(Leftovers { machine: machine.clone(), stack: stack.into(), containers, has_journal })
    }

    /// Removes the containers, and the journal of their adoption.
    pub async fn remove(&self) -> Result<(), Failure> {
        for container in &self.containers {
            remove(&self.machine, container, &[]).await?;
        }
        if self.has_journal {
            journal::remove(&self.machine, &self.stack).await?;
        }
        if !self.containers.is_empty() {
            eprintln!("Removed the stopped containers of Compose: {}", names(&self.containers));
        }
        Ok(())
    }
}
