//! Lists from the store of the manager in this process, a page at a time. Each page is a direct
//! call of the list's method, so the layers authorize and filter it like any other.

use std::{sync::Arc, vec};

use futures::future::BoxFuture;
use skep_proto::swarmkit::{
    self, Config, ListConfigsRequest, ListSecretsRequest, ListServicesRequest, ListTasksRequest,
    Secret, Service, Task,
};
use tonic::{Request, Response, Status};

use super::{Backend, Services, StoreVersion, direct, swarm::is_final};

/// Maximum objects in a page. Copying and encoding them takes about a millisecond.
pub const PAGE_OBJECTS_MAX: usize = 200;
/// A page also ends with the object that brings its data to this size.
const PAGE_DATA_BYTES: usize = 1 << 20;

/// The store of a manager. Each method finds what the Control service would list, and fails unless
/// a leader confirms promptly that the store has every acknowledged write.
#[tonic::async_trait]
pub trait FindObjects: StoreVersion {
    async fn find_tasks(&self, request: ListTasksRequest) -> Result<Found<Task>, Status>;
    async fn find_services(&self, request: ListServicesRequest) -> Result<Found<Service>, Status>;
    async fn find_secrets(&self, request: ListSecretsRequest) -> Result<Found<Secret>, Status>;
    async fn find_configs(&self, request: ListConfigsRequest) -> Result<Found<Config>, Status>;
}

/// Stored objects that are not copied yet.
#[derive(Clone)]
pub struct Found<T> {
    objects: vec::IntoIter<Arc<T>>,
    shown: fn(T) -> T,
}

impl<T: Paged> Found<T> {
    /// Wraps stored objects. `shown` turns the copy of one into what clients may see.
    pub fn new(objects: Vec<Arc<T>>, shown: fn(T) -> T) -> Self {
        Found { objects: objects.into_iter(), shown }
    }

    fn split_page(&mut self) -> Self {
        let (mut page, mut bytes) = (Vec::new(), 0);
        while page.len() < PAGE_OBJECTS_MAX
            && bytes < PAGE_DATA_BYTES
            && let Some(object) = self.objects.next()
        {
            bytes += object.data_bytes();
            page.push(object);
        }
        Found::new(page, self.shown)
    }

    fn into_response(self) -> Response<T::Response> {
        Response::new(T::response(self.objects.map(Arc::unwrap_or_clone).map(self.shown).collect()))
    }
}

/// A kind of object that is listed in pages.
pub trait Paged: Clone + Send + Sync + 'static {
    type Request: Clone + Send + Sync + 'static;
    type Response: Clone + Send + Sync + 'static;
    /// The method that lists them.
    const PATH: &str;

    fn find(
        store: &dyn FindObjects,
        request: Self::Request,
    ) -> BoxFuture<'_, Result<Found<Self>, Status>>;
    fn response(objects: Vec<Self>) -> Self::Response;
    fn objects(response: Self::Response) -> Vec<Self>;
    /// Returns the size of this object's data in a list, which counts towards the size of a page.
    fn data_bytes(&self) -> usize {
        0
    }
}

macro_rules! paged {
    ($Kind:ident, $name:literal, $find:ident($Request:ident) -> $Response:ident { $many:ident } $(, $item:item)?) => {
        impl Paged for $Kind {
            type Request = $Request;
            type Response = swarmkit::$Response;
            const PATH: &str = concat!("/docker.swarmkit.v1.Control/", $name);

            fn find(store: &dyn FindObjects, request: $Request) -> BoxFuture<'_, Result<Found<Self>, Status>> {
                store.$find(request)
            }

            fn response($many: Vec<Self>) -> Self::Response {
                swarmkit::$Response { $many }
            }

            fn objects(response: Self::Response) -> Vec<Self> {
                response.$many
            }

            $($item)?
        }
    };
}

paged!(Task, "ListTasks", find_tasks(ListTasksRequest) -> ListTasksResponse { tasks });
paged!(Service, "ListServices", find_services(ListServicesRequest) -> ListServicesResponse { services });
paged!(Secret, "ListSecrets", find_secrets(ListSecretsRequest) -> ListSecretsResponse { secrets });
paged!(Config, "ListConfigs", find_configs(ListConfigsRequest) -> ListConfigsResponse { configs },
    fn data_bytes(&self) -> usize {
        self.spec.as_ref().map_or(0, |spec| spec.data.len())
    }
);

/// The pages of a list after the first.
pub struct Pages<T> {
    services: Services,
    rest: Found<T>,
}

/// The start of a list.
pub struct FirstPage<T: Paged> {
    pub objects: Vec<T>,
    /// The remaining pages, if there are any.
    pub rest: Option<Pages<T>>,
}

impl Backend {
    /// Returns the first page of a list from the local store, with a handle for the others. Returns
    /// `None` if the caller has to ask the leader instead.
    pub async fn pages<T: Paged>(
        &self,
        request: T::Request,
    ) -> Option<Result<FirstPage<T>, Status>> {
        let store = self.replica().filter(|replica| replica.leader.is_ok())?.objects;
        let find = move |request: Request<T::Request>| {
            let store = store.clone();
            async move {
                let mut found = T::find(&*store, request.into_inner()).await?;
                let mut response = found.split_page().into_response();
                response.extensions_mut().insert(found);
                Ok(response)
            }
        };
        let answer = direct::call(self.services.clone(), T::PATH, request, find).await;
        let split = |response: Response<T::Response>| {
            let (_, first, mut extensions) = response.into_parts();
            let rest = extensions.remove::<Found<T>>().filter(|rest| rest.objects.len() > 0);
            let rest = rest.map(|rest| Pages { services: self.services.clone(), rest });
            FirstPage { objects: T::objects(first), rest }
        };
        Some(answer.map(split)).filter(is_final)
    }
}

impl<T: Paged> Pages<T> {
    /// Yields to other tasks of the runtime, and returns the next page, or `None` at the end. A
    /// page is empty if the user may see none of it.
    pub async fn next_page(&mut self) -> Result<Option<Vec<T>>, Status> {
        if self.rest.objects.len() == 0 {
            return Ok(None);
        }
        tokio::task::yield_now().await;
        let copy = |page: Request<Found<T>>| async { Ok(page.into_inner().into_response()) };
        let page =
            direct::call(self.services.clone(), T::PATH, self.rest.split_page(), copy).await?;
        Ok(Some(T::objects(page.into_inner())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_ends_at_its_number_of_objects_or_its_size() {
        let pages = |count: usize, bytes: usize| {
            let spec = swarmkit::ConfigSpec { data: vec![0; bytes].into(), ..Default::default() };
            let config = Arc::new(Config { spec: Some(spec), ..Default::default() });
            let mut found = Found::new(vec![config; count], |config| config);
            [(); 3].map(|()| found.split_page().objects.len())
        };
        assert_eq!(pages(PAGE_OBJECTS_MAX + 1, 1), [PAGE_OBJECTS_MAX, 1, 0]);
        assert_eq!(pages(5, PAGE_DATA_BYTES / 2), [2, 2, 1]);
    }
}
