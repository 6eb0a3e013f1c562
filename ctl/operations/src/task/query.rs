//! Requests for tasks.

use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use skep_ctl_base::{
    connect::{Connection, REPLY_BYTES_MAX},
    errors::Failure,
};
use skep_proto::{
    skep::{ListTaskPagesRequest, lists_client::ListsClient},
    swarmkit::{ListTasksRequest, Task, list_tasks_request::Filters},
};
use tonic::{Code, Status};

/// Managers take no more values of one filter in a request.
pub const FILTER_VALUES_MAX: usize = 1000;

/// Lists the tasks that match `filters`.
pub async fn list(connection: &Connection, filters: Filters) -> Result<Vec<Task>, Failure> {
    list_raw(connection, filters).await.map_err(Failure::call("list tasks"))
}

/// Lists tasks like [`list`], but in pages, and with at least the fields that a table shows. Stock
/// managers, and those without a leader, return one page.
pub async fn brief_pages(
    connection: &Connection,
    filters: Filters,
) -> Result<BoxStream<'static, Result<Vec<Task>, Failure>>, Failure> {
    let mut lists =
        ListsClient::new(connection.channel()).max_decoding_message_size(REPLY_BYTES_MAX);
    let request = ListTaskPagesRequest { filters: Some(filters.clone()), brief: true };
    match lists.list_task_pages(connection.request(request)).await {
        Ok(pages) => {
            let pages = pages.into_inner();
            Ok(pages.map(|page| Ok(page.map_err(Failure::call("list tasks"))?.tasks)).boxed())
        }
        // A second call would wait as long again.
        Err(status) if matches!(status.code(), Code::DeadlineExceeded | Code::Cancelled) => {
            Err(Failure::call("list tasks")(status))
        }
        Err(_) => Ok(stream::iter([Ok(list(connection, filters).await?)]).boxed()),
    }
}

/// Lists tasks like [`list`], but returns the gRPC status, for callers that continue after an
/// error.
pub async fn list_raw(connection: &Connection, filters: Filters) -> Result<Vec<Task>, Status> {
    let mut tasks = Vec::new();
    let mut left = filters.service_ids.clone();
    loop {
        let service_ids = left.drain(..left.len().min(FILTER_VALUES_MAX)).collect();
        let filters = Filters { service_ids, ..filters.clone() };
        let request = connection.request(ListTasksRequest { filters: Some(filters) });
        tasks.extend(connection.control().list_tasks(request).await?.into_inner().tasks);
        if left.is_empty() {
            return Ok(tasks);
        }
    }
}

/// Finds the one task whose ID is `given` or begins with it.
pub async fn resolve(connection: &Connection, given: &str) -> Result<Option<Task>, Failure> {
    let filters = Filters { id_prefixes: vec![given.to_owned()], ..Filters::default() };
    let request = connection.request(ListTasksRequest { filters: Some(filters) });
    let mut found = match connection.control().list_tasks(request).await {
        Ok(reply) => reply.into_inner().tasks,
        // A text that is not a valid ID prefix may still be the name of something else.
        Err(status) if status.code() == Code::InvalidArgument => Vec::new(),
        Err(status) => return Err(Failure::call(format!("look up task {given}"))(status)),
    };
    if let Some(exact) = found.iter().position(|task| task.id == given) {
        return Ok(Some(found.swap_remove(exact)));
    }
    match found.len() {
        0 | 1 => Ok(found.pop()),
        count => Err(Failure::Ambiguous { noun: "task", name: given.to_owned(), count }),
    }
}
