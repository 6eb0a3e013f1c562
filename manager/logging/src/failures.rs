//! Passes log lines with the field `failing` to the record of failures.

use std::fmt::{self, Write as _};

use skep_proto::skep::RepeatedFailure;
use skep_work::{Activity, Attempts, failures};
use tracing::{
    Event, Subscriber,
    field::{Field, Visit},
};
use tracing_subscriber::{Layer, layer::Context};

/// Returns the activities that keep failing, in the form of a diagnosis report.
pub fn current() -> Vec<RepeatedFailure> {
    let reported = failures::current().into_iter().map(|failing| RepeatedFailure {
        activity: failing.activity.id().to_owned(),
        subject: failing.subject,
        count: failing.count,
        seconds: failing.duration.as_secs(),
        text: failing.text,
    });
    reported.collect()
}

/// Records the events that have the field `failing`.
pub struct FailureLayer;

impl<S: Subscriber> Layer<S> for FailureLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let metadata = event.metadata();
        if metadata.fields().field("failing").is_none() || metadata.target() == Attempts::LOG_TARGET
        {
            return;
        }
        let mut fields = Fields::default();
        event.record(&mut fields);
        if let Some(activity) = Activity::from_id(&fields.activity) {
            failures::add_logged(activity, fields.subject, &(fields.message + &fields.details));
        }
    }
}

#[derive(Default)]
struct Fields {
    activity: String,
    subject: String,
    message: String,
    details: String,
}

impl Visit for Fields {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.record_debug(field, &format_args!("{value}"));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        // Writing to a string cannot fail.
        let _ = match field.name() {
            "failing" => write!(self.activity, "{value:?}"),
            "subject" => write!(self.subject, "{value:?}"),
            "message" => write!(self.message, "{value:?}"),
            name => write!(self.details, "; {name}: {value:?}"),
        };
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use skep_work::Failure;
    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_failure_that_is_also_logged_is_not_counted_twice() {
        failures::record_in_thread();
        let _logger =
            tracing::subscriber::set_default(tracing_subscriber::registry().with(FailureLayer));
        let mut attempts = Attempts::new(Activity::Backup, String::new());
        for _ in 0..3 {
            attempts.failed(Failure::new("cannot write", "disk full"));
            tracing::warn!(failing = Activity::Scheduling.id(), task = "t1", "cannot assign");
            tokio::time::sleep(Duration::from_secs(20)).await;
        }
        let shown = current()
            .into_iter()
            .map(|failure| format!("{} {} {}", failure.activity, failure.count, failure.text));
        assert_eq!(
            Vec::from_iter(shown),
            ["backup 3 cannot write; error: disk full", "scheduling 3 cannot assign; task: t1"]
        );
    }
}
