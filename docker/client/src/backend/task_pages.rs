//! Lists of tasks from the store of the manager in this process, a page at a time. Each page is a direct call of `ListTasks`, so
//! the layers authorize and filter it like any other.

use std::sync::Arc;

use skep_proto::swarmkit::{ListTasksRequest, ListTasksResponse, Task};
use tonic::{Request, Response, Status};

use super::{Backend, Services, direct, swarm::is_final};

/// Tasks in a page. Copying and encoding them takes about a millisecond.
pub const PAGE_TASKS: usize = 200;

const LIST_TASKS: &str = "/docker.swarmkit.v1.Control/ListTasks";

/// The store of a manager.
#[tonic::async_trait]
pub trait FindTasks: Send + Sync {
    /// The tasks of `ListTasks`, not copied. Fails unless a leader confirms promptly that the store has every acknowledged write.
    async fn find_tasks(&self, request: ListTasksRequest) -> Result<Vec<Arc<Task>>, Status>;
}

/// The pages of a list after the first.
pub struct TaskPages {
    services: Services,
    rest: Rest,
}

#[derive(Clone, Default)]
struct Rest(std::vec::IntoIter<Arc<Task>>);

impl Backend {
    /// The first page of a list, and the others. `None` if only the leader can be asked.
    pub async fn task_pages(
        &self,
        request: ListTasksRequest,
    ) -> Option<Result<(Vec<Task>, TaskPages), Status>> {
        let store = self.replica().filter(|replica| replica.leader.is_ok())?.tasks;
        let find = move |request: Request<ListTasksRequest>| {
            let store = store.clone();
            async move {
                let mut found = store.find_tasks(request.into_inner()).await?.into_iter();
                let mut response = copy(found.by_ref().take(PAGE_TASKS));
                response.extensions_mut().insert(Rest(found));
                Ok(response)
            }
        };
        let answer = direct::call(self.services.clone(), LIST_TASKS, request, find).await;
        let split = |response: Response<ListTasksResponse>| {
            let (_, first, mut extensions) = response.into_parts();
            let rest = extensions.remove().unwrap_or_default();
            (first.tasks, TaskPages { services: self.services.clone(), rest })
        };
        Some(answer.map(split)).filter(is_final)
    }
}

impl TaskPages {
    /// Whether no page is left.
    pub fn is_empty(&self) -> bool {
        self.rest.0.len() == 0
    }

    /// The next page, after other tasks of the runtime have had their turn. It is empty if the user may see none of it.
    pub async fn next_page(&mut self) -> Result<Vec<Task>, Status> {
        tokio::task::yield_now().await;
        let page: Vec<_> = self.rest.0.by_ref().take(PAGE_TASKS).collect();
        let handler =
            |page: Request<Vec<Arc<Task>>>| async { Ok(copy(page.into_inner().into_iter())) };
        Ok(direct::call(self.services.clone(), LIST_TASKS, page, handler).await?.into_inner().tasks)
    }
}

fn copy(page: impl Iterator<Item = Arc<Task>>) -> Response<ListTasksResponse> {
    Response::new(ListTasksResponse { tasks: page.map(Arc::unwrap_or_clone).collect() })
}
