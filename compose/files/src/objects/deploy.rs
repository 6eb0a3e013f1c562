//! The mode of a service, and its restart, update and rollback policies.

use skep_docker_json::{
    Empty, ReplicatedJob, ReplicatedService, RestartPolicy, ServiceMode, UpdateConfig,
};

use crate::{Error, forms::Entry};

/// The default number of tasks that are updated at a time.
const PARALLELISM: u64 = 1;

pub fn mode(service: &Entry) -> Result<ServiceMode, Error> {
    let deploy = service.get("deploy");
    let section = |name: &str| deploy.as_ref().and_then(|deploy| deploy.get(name));
    let replicas = section("replicas").or_else(|| service.get("scale"));
    let count = replicas.as_ref().map(Entry::number::<u64>).transpose()?;
    let words = ["replicated", "global", "replicated-job", "global-job"];
    let word = section("mode").map(|mode| mode.word(&words)).transpose()?.unwrap_or("replicated");
    let none = ServiceMode::default();
    if let (Some(replicas), "global" | "global-job") = (&replicas, word) {
        return Err(
            replicas.refuse(format_args!("a {word} service has a task on each node: remove it"))
        );
    }
    Ok(match word {
        "global" => ServiceMode { global: Some(Empty {}), ..none },
        "global-job" => ServiceMode { global_job: Some(Empty {}), ..none },
        "replicated-job" => {
            let job = ReplicatedJob { max_concurrent: count, total_completions: count };
            ServiceMode { replicated_job: Some(job), ..none }
        }
        _ => ServiceMode { replicated: Some(ReplicatedService { replicas: count }), ..none },
    })
}

/// `deploy.restart_policy`, or else the old `restart`.
pub fn restart_policy(service: &Entry) -> Result<Option<RestartPolicy<'static>>, Error> {
    let policy = service.get("deploy").and_then(|deploy| deploy.get("restart_policy"));
    if let Some(policy) = policy {
        let words = ["none", "on-failure", "any"];
        let condition = policy.read("condition", |condition| condition.word(&words))?;
        return Ok(Some(RestartPolicy {
            condition: condition.unwrap_or_default().into(),
            delay: policy.read("delay", Entry::duration)?,
            max_attempts: policy.read("max_attempts", Entry::number)?,
            window: policy.read("window", Entry::duration)?,
        }));
    }
    let Some(restart) = service.get("restart") else { return Ok(None) };
    let text = restart.text()?;
    let (word, attempts) = match text.split_once(':') {
        Some((word, attempts)) => (word, Some(attempts)),
        None => (text, None),
    };
    let condition = match (word, attempts) {
        // Ignored, as by `docker stack deploy`, with a note.
        ("no" | "false", None) => return Ok(None),
        ("always" | "unless-stopped", None) => "any",
        ("on-failure", _) => "on-failure",
        _ => {
            let cause = format!(
                "'{text}': write no, always, unless-stopped, on-failure or on-failure:COUNT"
            );
            return Err(restart.refuse(cause));
        }
    };
    let number = |text: &str| {
        text.parse::<u64>().map_err(|_| restart.refuse(format_args!("'{text}': write a number")))
    };
    let max_attempts = attempts.map(number).transpose()?;
    Ok(Some(RestartPolicy { condition: condition.into(), max_attempts, ..Default::default() }))
}

/// `update_config` or `rollback_config`.
pub fn update(config: &Entry) -> Result<UpdateConfig<'static>, Error> {
    let duration = |key: &str| config.read_or_default(key, Entry::duration);
    let word = |key: &str, words: &[&'static str]| {
        Ok::<_, Error>(config.read_or_default(key, |word| word.word(words))?.into())
    };
    Ok(UpdateConfig {
        parallelism: config.read("parallelism", Entry::number)?.unwrap_or(PARALLELISM),
        delay: duration("delay")?,
        failure_action: word("failure_action", &["pause", "continue", "rollback"])?,
        monitor: duration("monitor")?,
        max_failure_ratio: config.read_or_default("max_failure_ratio", Entry::number)?,
        order: word("order", &["stop-first", "start-first"])?,
    })
}
