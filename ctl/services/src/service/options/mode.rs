//! The service mode and the number of tasks.

use clap::ValueEnum;
use skep_ctl_base::errors::Failure;
use skep_proto::swarmkit::{
    GlobalJob, GlobalService, ReplicatedJob, ReplicatedService, ServiceSpec, service_spec,
};

/// Options of the number of tasks.
#[derive(Debug, clap::Args)]
pub struct ModeOptions {
    /// Number of job tasks to run concurrently [default: all]
    #[arg(long, display_order = 4, value_name = "NUMBER")]
    max_concurrent: Option<u64>,
    /// Number of tasks, or of completions of a job [default: 1]
    #[arg(long, display_order = 2, value_name = "NUMBER")]
    replicas: Option<u64>,
}

/// The modes of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Mode {
    /// Run a number of tasks
    Replicated,
    /// Run a task on each node
    Global,
    /// Run a number of tasks to completion
    ReplicatedJob,
    /// Run a task to completion on each node
    GlobalJob,
}

/// Builds the default spec for a mode. A replicated service gets one replica, and a replicated job
/// as many completions as may run at once.
pub fn of_kind(mode: Mode, options: &ModeOptions) -> service_spec::Mode {
    let at_once = options.max_concurrent.unwrap_or(1).max(1);
    match mode {
        Mode::Replicated => service_spec::Mode::Replicated(ReplicatedService { replicas: 1 }),
        Mode::Global => service_spec::Mode::Global(GlobalService {}),
        Mode::ReplicatedJob => service_spec::Mode::ReplicatedJob(ReplicatedJob {
            max_concurrent: at_once,
            total_completions: at_once,
        }),
        Mode::GlobalJob => service_spec::Mode::GlobalJob(GlobalJob {}),
    }
}

impl ModeOptions {
    /// Writes what was given into `spec`, whose mode says what can be given.
    pub(crate) fn apply(&self, spec: &mut ServiceSpec) -> Result<(), Failure> {
        let refused = |text: &str| Err(Failure::Usage(text.into()));
        match &mut spec.mode {
            Some(service_spec::Mode::Replicated(replicated)) => {
                replicated.replicas = self.replicas.unwrap_or(replicated.replicas);
            }
            Some(service_spec::Mode::ReplicatedJob(job)) => {
                // All at once stays all at once.
                let all_at_once = job.max_concurrent == job.total_completions;
                job.total_completions = self.replicas.unwrap_or(job.total_completions);
                job.max_concurrent = match self.max_concurrent {
                    Some(most) => most,
                    None if all_at_once => job.total_completions,
                    None => job.max_concurrent,
                };
                return Ok(());
            }
            _ if self.replicas.is_some() => {
                return refused("--replicas requires a replicated mode");
            }
            _ => {}
        }
        match self.max_concurrent {
            Some(_) => refused("--max-concurrent requires mode replicated-job"),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_completes_as_many_tasks_as_docker_makes_of_the_same_options() {
        for (max_concurrent, replicas, expected) in [
            (None, None, (1, 1)),
            (Some(2), None, (2, 2)),
            (None, Some(5), (5, 5)),
            (Some(2), Some(5), (2, 5)),
        ] {
            let options = ModeOptions { max_concurrent, replicas };
            let mode = Some(of_kind(Mode::ReplicatedJob, &options));
            let mut spec = ServiceSpec { mode, ..ServiceSpec::default() };
            options.apply(&mut spec).unwrap();
            let Some(service_spec::Mode::ReplicatedJob(job)) = spec.mode else { unreachable!() };
            assert_eq!((job.max_concurrent, job.total_completions), expected);
        }
    }
}
