//! Sentences about sticky slots, leaving tasks, canaries, revisions, schedules and autoscaling, for
//! explanations and dry runs.

use std::time::SystemTime;

use skep_cron::Policy;
use skep_diagnosis::finding::{counted, shortened};
use skep_input::duration::duration_text;
use skep_objects::{
    backups::data_names,
    cluster, labels, names,
    node::is_lost,
    service::{
        autoscale::{self, AutoscalePolicy},
        warnings,
    },
    settings::ServiceSettings,
    time::unix_seconds,
    volumes::{of_task, sticky::is_sticky},
};
use skep_orchestrator::canary::CanaryUpdate;
use skep_placement::{
    data_warnings::DataWarnings, pins, sticky_slots, waits_for_data, waits_for_node,
};
use skep_proto::{
    canary::step_message,
    skep::{JobRun, StickySlot, VolumePin},
    sticky::pinned_node,
    swarmkit::{Node, Service, ServiceSpec, Task},
};
use skep_records::{
    ReadResult as _,
    backups::{status_of, statuses},
    job_schedule,
};
use skep_store::{By, Tables};

/// Warnings about settings that are probably unintended.
pub fn warnings(tables: &Tables, data: &DataWarnings<'_>, spec: &ServiceSpec) -> Vec<String> {
    let mut found = warnings::of_spec(spec);
    found.extend(data.of_volumes(spec));
    found.extend(data.may_lose_data(spec).then(|| warnings::MAY_LOSE_DATA.to_owned()));
    let has_prometheus = || {
        cluster::get(tables)
            .is_some_and(|cluster| cluster::label(cluster, cluster::PROMETHEUS_URL_LABEL).is_some())
    };
    if labels::text(spec, labels::AUTOSCALE_QUERY).is_some() && !has_prometheus() {
        found.push("the query for autoscaling needs a Prometheus; set it with 'skep swarm update --prometheus-url'".to_owned());
    }
    found
}

/// Notes on a stored service.
pub fn of_service(tables: &Tables, service: &Service, now: SystemTime) -> Vec<String> {
    let name = names::service(service);
    let mut notes = of_spec(tables, service, now);

    match CanaryUpdate::of(tables, service) {
        Ok(Some(_)) if step_message(service).is_none() => notes.push(format!("'skep service abort {name}' goes back")),
        Ok(Some(_)) => notes.push(format!("'skep service promote {name}' continues the update, and 'skep service abort {name}' goes back")),
        Ok(None) => {}
        Err(error) => notes.push(format!("the update is held, because {error}")),
    }

    if let Some(last) = skep_records::revision::numbers(tables, &service.id).last() {
        notes.push(format!(
            "this is revision {}; see 'skep service history {name}'",
            last.saturating_add(1)
        ));
    }

    if let Ok(record) = skep_records::autoscaling::get(tables, &service.id)
        && let Some(last) = record.decisions.last()
    {
        let time = skep_proto::prost_types::Timestamp { nanos: 0, ..last.time.unwrap_or_default() };
        notes.push(format!(
            "the autoscaler went from {} to {} replicas at {time}: {}",
            last.from, last.to, last.reason
        ));
    }
    notes.extend(
        autoscale_hold(tables, service)
            .map(|why| format!("the autoscaler does not change the replicas, because {why}")),
    );

    match job_schedule::get(tables, &service.id).map(|mut record| record.runs.pop()) {
        Ok(Some(run)) => {
            notes.push(format!("{}; see 'skep service runs {name}'", describe_run(&run)))
        }
        Ok(None) => {}
        Err(error) => notes.push(format!("no run starts, because {error}")),
    }
    notes
}

/// Notes on a service as it would be stored, which replaces `replaced` tasks.
pub fn of_plan(tables: &Tables, service: &Service, replaced: u64, now: SystemTime) -> Vec<String> {
    let mut notes = of_spec(tables, service, now);
    notes
        .extend(service.spec.as_ref().and_then(|spec| skep_https::listing::warnings(tables, spec)));
    let policy = ServiceSettings::of_service(service).canary_policy().ok().flatten();
    if let (Some(policy), Some(_), 1..) = (policy, step_message(service), replaced) {
        let steps = counted(policy.steps() as usize, "canary step");
        notes.push(format!(
            "the update would wait at {steps}; the other tasks are replaced after the promotion"
        ));
    }
    notes
}

fn of_spec(tables: &Tables, service: &Service, now: SystemTime) -> Vec<String> {
    let Some(spec) = &service.spec else { return Vec::new() };
    let mut notes = warnings(tables, &DataWarnings::new(tables, [spec]), spec);
    notes.extend(skep_volumes::listing::notes(tables, service));
    notes.extend(skep_csi::listing::notes(tables, service));

    if is_sticky(tables, service) {
        let records = sticky_slots::list(tables, names::service(service));
        let kept = records.iter().flatten().filter(|record| !record.node_id.is_empty());
        let slots: Vec<String> =
            kept.map(|record| format!("{} on {}", record.slot, node_name(record))).collect();
        notes.push(match records {
            Err(error) => format!("it is sticky, but {error}"),
            Ok(_) if slots.is_empty() => {
                "it is sticky: each slot stays on its first node".to_owned()
            }
            Ok(_) => format!("it is sticky: slot {}", shortened(&slots)),
        });
    }

    let settings = ServiceSettings::of(spec);
    if let Ok(Some(delay)) = settings.leaving_time() {
        notes.push(format!(
            "before Skep stops a task, proxies get {} to send its requests elsewhere",
            duration_text(delay)
        ));
    }
    notes.extend(
        settings.autoscale_policy().ok().flatten().map(|policy| autoscaling(&policy, spec)),
    );
    notes.extend(Policy::of(service).map(|policy| schedule(&policy, now)));
    notes
}

fn autoscaling(policy: &AutoscalePolicy, spec: &ServiceSpec) -> String {
    let cpu = policy.nano_cpus.map(|target| format!("{:.2} CPUs", target as f64 / 1e9));
    let query = policy.query.as_ref().map(|query| format!("{} of its query", query.target));
    let targets = Vec::from_iter(cpu.into_iter().chain(query)).join(" and ");
    let stopped =
        if autoscale::replicas(spec) == Some(0) { ", once it is scaled up from 0" } else { "" };
    format!(
        "it is autoscaled between {} and {} replicas, to {targets} per task{stopped}",
        policy.min, policy.max
    )
}

/// Returns why the autoscaler leaves a service unchanged for lack of data, if it does.
pub fn autoscale_hold(tables: &Tables, service: &Service) -> Option<String> {
    let spec = service.spec.as_ref().filter(|spec| autoscale::replicas(spec) > Some(0))?;
    labels::text(spec, labels::AUTOSCALE_MAX)?;
    let record = skep_records::autoscaling::get(tables, &service.id);
    Some(record.map_or_else(|error| error.to_string(), |record| record.hold))
        .filter(|why| !why.is_empty())
}

fn schedule(Policy { schedule, is_suspended, .. }: &Policy, now: SystemTime) -> String {
    match schedule.next(unix_seconds(now)).filter(|_| !is_suspended) {
        Some(next) => {
            format!("it runs on the schedule {schedule}, next at {}", schedule.local_time(next))
        }
        None => format!("its schedule {schedule} is suspended"),
    }
}

/// An entry of the history of a job, as a sentence.
pub fn describe_run(run: &JobRun) -> String {
    use skep_proto::skep::JobRunState::{Missed, Replaced, Running, Skipped};
    match (run.state(), run.error.as_str()) {
        (Skipped, _) => "a due time was skipped, because the previous run had not ended".to_owned(),
        (Missed, _) => "a due time was missed, because its run could not start in time".to_owned(),
        (Running, _) => format!("run {} has not ended", run.number),
        (Replaced, _) => format!("run {} was replaced", run.number),
        (state, "") => format!("run {} {}", run.number, state.word()),
        (state, error) => format!("run {} {}: {error}", run.number, state.word()),
    }
}

fn node_name(record: &StickySlot) -> &str {
    if record.hostname.is_empty() { &record.node_id } else { &record.hostname }
}

/// The first of [`data_hints`] for a node that is down.
pub const NODE_IS_DOWN_HINT: &str =
    "it starts when its node is back; `skep doctor` says why that is down";

/// Returns hints for the operator about a task that waits for the node with its data. Returns
/// `None` for any other task.
pub fn data_hints(tables: &Tables, task: &Task) -> Option<Vec<String>> {
    // The old task still runs on that node, so the new spec is the obstacle.
    if skep_objects::task::successor::predecessor(task).is_some()
        || !waits_for_node(task)
        || waits_for_data(task)
    {
        return None;
    }
    let (node, name) =
        (pinned_node(task)?, names::service(tables.get_text::<Service>(&task.service_id)?));
    let pins: Vec<_> = of_task(task)
        .iter()
        .filter_map(|volume| pins::get(tables, &volume.name, node.as_str()).unreadable_as_absent())
        .collect();
    let pin = pins.first();
    let Ok(slot) = sticky_slots::get(tables, name, task.slot) else { return None };
    let slot = slot.filter(|record| record.node_id == node.as_str());
    let is_up = tables.get::<Node>(&node).is_some_and(|node| !is_lost(node));
    let mut hints = Vec::new();
    if !is_up && tables.get::<Node>(&node).is_some() {
        hints.push(NODE_IS_DOWN_HINT.into());
    }
    if is_up && pin.is_some() {
        let names = Vec::from_iter(pins.iter().map(|pin| pin.name.as_str())).join(" ");
        hints.push(format!("to move it with its data, run `skep volume move {names} --to NODE`"));
    }
    let has_backup =
        |pin: &&VolumePin| status_of(tables, pin).is_some_and(|status| status.last.is_some());
    let saved = Vec::from_iter(pins.iter().filter(has_backup).map(|pin| pin.name.as_str()));
    if !is_up && !saved.is_empty() {
        hints.push(format!("to restore its backup, run `skep volume restore {}`", saved.join(" ")));
    }
    match (slot, pin) {
        (Some(slot), pin) if pin.is_none_or(|pin| pin.service_name == name) => {
            hints.extend(release_hints(tables, &slot))
        }
        (_, Some(pin)) => hints.extend([
            format!(
                "if another node has the data now, run `skep volume pin {} --node NODE`",
                pin.name
            ),
            format!(
                "to start it without the data on {}, run `skep volume unpin {}`",
                pin.hostname, pin.name
            ),
        ]),
        (_, None) => hints.push("choose another node with `skep volume pin --force`".to_owned()),
    }
    Some(hints)
}

/// Returns hints for the operator about a sticky slot that waits for its node.
fn release_hints(tables: &Tables, record: &StickySlot) -> Vec<String> {
    let release = format!("skep service release {}.{}", record.service_name, record.slot);
    let mut namesakes = tables.find::<Node>(By::Name(record.hostname.clone()));
    let successor = namesakes.find(|node| {
        node.id != record.node_id && !is_lost(node) && !skep_objects::node::is_paired_daemon(node)
    });
    let host = node_name(record);
    let rejoined = successor.map(|node| {
        format!("if {host} has joined again with its data, run `{release} --to {}`", node.id)
    });
    let elsewhere =
        format!("to start it on another node, without the data on {host}, run `{release}`");
    let saved = statuses(tables).into_iter().find(|status| {
        data_names::service(&status.volume).is_some_and(|name| name == record.service_name)
            && data_names::path(&status.volume).is_some()
            && (status.slot, status.last.is_some()) == (record.slot, true)
    });
    let restore = saved.map(|status| {
        let words = ["skep", "volume", "restore", &status.volume];
        format!(
            "to restore its backup on another node, run `{}`",
            skep_diagnosis::finding::command(words)
        )
    });
    rejoined.into_iter().chain(restore).chain([elsewhere]).collect()
}
