//! The last line of a task's log, for a notification.

use futures::StreamExt as _;
use skep_proto::swarmkit::{
    LogSelector, LogSubscriptionOptions, Secret, SubscribeLogsRequest, Task, logs_server::Logs as _,
};
use skep_store::Tables;
use tonic::Request;

use super::report::ManagerParts;

/// Requests the last five lines, in SwarmKit's notation. One is not enough, because the very last
/// ones may be empty.
const TAIL: i64 = -6;
/// The most messages that are read. Nodes that run other software may ignore `TAIL`.
const MESSAGES_MAX: usize = 100;
/// Shorter values are not hidden, because ones such as "true" also occur in ordinary lines.
const SECRET_BYTES_MIN: usize = 5;
const HIDDEN: &str = "[hidden]";

/// Fetches the task's last non-empty log line, and hides the secrets that the swarm knows. Safe to
/// drop.
pub async fn fetch(manager: &ManagerParts, task_id: &str) -> Option<String> {
    let request = SubscribeLogsRequest {
        selector: Some(LogSelector { task_ids: vec![task_id.to_owned()], ..Default::default() }),
        options: Some(LogSubscriptionOptions { tail: TAIL, ..Default::default() }),
    };
    let reply = manager.services.logs.subscribe_logs(Request::new(request)).await.ok()?;
    let mut batches = reply.into_inner().take(MESSAGES_MAX);
    let mut last = None;
    while let Some(batch) = batches.next().await {
        for message in batch.ok()?.messages {
            let text = String::from_utf8_lossy(&message.data);
            let line = text.lines().rfind(|line| !line.trim().is_empty());
            last = line.map(str::to_owned).or(last);
        }
    }
    let view = manager.store.view();
    let task = view.get_text::<Task>(task_id)?;
    Some(without_secrets(&last?, secret_values(&view, task)))
}

/// Returns the lines of the task's secrets, and the values of all its environment variables.
fn secret_values(tables: &Tables, task: &Task) -> Vec<String> {
    let Some(container) = task.container() else { return Vec::new() };
    let mut values = Vec::new();
    for reference in &container.secrets {
        let spec = tables.get_text::<Secret>(&reference.secret_id).and_then(|at| at.spec.as_ref());
        let text = spec.map(|spec| String::from_utf8_lossy(&spec.data)).unwrap_or_default();
        values.extend(text.lines().map(|line| line.trim().to_owned()));
    }
    let variables = container.env.iter().filter_map(|variable| variable.split_once('='));
    values.extend(variables.map(|(_, value)| value.to_owned()));
    values
}

/// Hides these values, and the credentials in URLs, in a line.
fn without_secrets(line: &str, mut values: Vec<String>) -> String {
    values.retain(|value| value.len() >= SECRET_BYTES_MIN);
    // Replace the longest first, because one value may contain another.
    values.sort_by_key(|value| std::cmp::Reverse(value.len()));
    let line = values.iter().fold(line.to_owned(), |line, value| line.replace(value, HIDDEN));
    let word = |word: &str| match (word.find("://"), word.rfind('@')) {
        (Some(scheme), Some(at)) if scheme < at => {
            format!("{}://{HIDDEN}{}", &word[..scheme], &word[at..])
        }
        _ => word.to_owned(),
    };
    Vec::from_iter(line.split(' ').map(word)).join(" ")
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{
        ContainerSpec, SecretReference, SecretSpec, TaskSpec, task_spec::Runtime,
    };
    use skep_store::{Store, solo::lead_alone};

    use super::*;

    #[tokio::test]
    async fn a_log_line_has_no_secret_that_the_swarm_knows() {
        let store = Store::system();
        let _solo = lead_alone(&store);
        let spec = Some(SecretSpec { data: "hunter2\n".into(), ..Default::default() });
        let secret = Secret { id: "s1".into(), spec, ..Default::default() };
        store.update(|tx| tx.create(secret)).await.unwrap();
        let container = ContainerSpec {
            secrets: vec![SecretReference { secret_id: "s1".into(), ..Default::default() }],
            env: vec!["SMTP_PW=abc123".into(), "USE_AUTH=true".into()],
            ..Default::default()
        };
        let spec = TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() };
        let task = Task { spec: Some(spec.into()), ..Default::default() };
        let line = "true: hunter2, abc123 and pg://app:p@ss@db/shop are wrong";
        assert_eq!(
            without_secrets(line, secret_values(&store.view(), &task)),
            "true: [hidden], [hidden] and pg://[hidden]@db/shop are wrong"
        );
    }
}
