//! Each due time of a scheduled job is handled exactly once and not early, and each of its tasks
//! belongs to a recorded run.

use std::collections::BTreeMap;

use skep_objects::labels;
use skep_proto::{
    skep::JobSchedule,
    swarmkit::{Resource, Service, Task},
};
use skep_records::{decode, job_schedule};

use super::change::{Change, describe_task};
use crate::{Violation, operator::specs::CRON_SECONDS};

#[derive(Default)]
pub struct Schedules {
    /// By job: the last due time that was handled, and the number of its last run.
    handled: BTreeMap<String, (i64, u64)>,
}

impl Schedules {
    pub fn check(&mut self, change: &Change) -> Result<(), Violation> {
        for record in
            change.of::<Resource>().filter_map(|(_, new)| decode::<JobSchedule>(new?).ok())
        {
            self.check_record(&record)
                .map_err(|wrong| violation!("job {}: {wrong}", record.service_id))?;
        }
        for task in change.of::<Task>().filter_map(|(old, new)| new.filter(|_| old.is_none())) {
            let service = change.new.get_text::<Service>(&task.service_id);
            if service.is_some_and(|service| labels::has(service, labels::CRON)) {
                let runs = job_schedule::get(change.new, &task.service_id)
                    .expect("the simulation stores only readable records")
                    .runs;
                let iteration = task.job_iteration.unwrap_or_default().index;
                if !runs.iter().any(|run| run.iteration == iteration && run.number > 0) {
                    return Err(violation!(
                        "{} belongs to no run",
                        describe_task(change.new, task)
                    ));
                }
            }
        }
        Ok(())
    }

    fn check_record(&mut self, record: &JobSchedule) -> Result<(), Violation> {
        // The first record that is seen may come from a backup, with a history that was shortened.
        let is_known = self.handled.contains_key(&record.service_id);
        for run in &record.runs {
            let Some(first) = run.due_at.map(|due| due.seconds) else { continue };
            let last = run.last_due_at.map_or(first, |due| due.seconds);
            let (until, number) =
                self.handled.entry(record.service_id.clone()).or_insert((first - CRON_SECONDS, 0));
            if run.number > *number
                && (first <= *until || run.started_at.unwrap_or_default().seconds < first)
            {
                return Err(violation!("run {} starts for {first} again or early", run.number));
            }
            if is_known && first > *until + CRON_SECONDS {
                return Err(violation!(
                    "the due times between {until} and {first} are not recorded"
                ));
            }
            (*until, *number) = (last.max(*until), run.number.max(*number));
        }
        Ok(())
    }
}
