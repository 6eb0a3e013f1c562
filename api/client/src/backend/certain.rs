//! Writes that are retried when the leader is lost.
//!
//! A manager does not retry a write that may have been executed, and reports the outcome as
//! unknown. This client does retry it, because the second response reveals whether the first
//! attempt took effect: the name is taken, the object is gone, or the version is stale. The stored
//! objects then show whether the write succeeded.

use skep_proto::{reason::Reason, swarmkit};
use tonic::{Code, Response, Status};

use super::Swarm;

/// Maximum number of attempts for a write. Each attempt waits for a leader, and a cluster seldom
/// loses more than one leader in a row.
const ATTEMPTS_MAX: usize = 3;

/// The result of the last attempt of a write.
struct Outcome<A> {
    answer: Result<Response<A>, Status>,
    /// Whether there was an earlier attempt, which may have been carried out.
    is_repeated: bool,
}

/// Retries a write until its outcome is known or the attempts are used up.
async fn repeat<A, F>(mut write: impl FnMut() -> F) -> Outcome<A>
where
    F: Future<Output = Result<Response<A>, Status>>,
{
    for attempt in 1..ATTEMPTS_MAX {
        match write().await {
            Err(status) if is_uncertain(&status) => {}
            answer => return Outcome { answer, is_repeated: attempt > 1 },
        }
    }
    Outcome { answer: write().await, is_repeated: true }
}

/// Returns whether the write failed with an unknown outcome and should be retried. A timeout is not
/// retried.
fn is_uncertain(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::Unknown)
        && Reason::OutcomeUnknown.is_in(status)
}

/// Defines create methods that retry, and that shadow those of the generated client.
macro_rules! creates {
    ($($create:ident($Request:ident) -> $Response:ident { $object:ident },
       $list:ident($List:ident, $filters:ident) -> $objects:ident;)*) => {
        impl Swarm {$(
            /// Creates an object.
            pub async fn $create(
                &mut self,
                request: swarmkit::$Request,
            ) -> Result<Response<swarmkit::$Response>, Status> {
                let write = || {
                    let (mut client, request) = (self.client.clone(), request.clone());
                    async move { client.$create(request).await }
                };
                let Outcome { answer, is_repeated } = repeat(write).await;
                let taken = match answer {
                    Err(status) if is_repeated && status.code() == Code::AlreadyExists => status,
                    answer => return answer,
                };

                // The name may have been taken by an earlier attempt of this call. An object with
                // the same name and labels counts as the one that it created.
                let annotations = request.spec.and_then(|spec| spec.annotations);
                let names = annotations.iter().map(|annotations| annotations.name.clone()).collect();
                let filters = swarmkit::$filters::Filters { names, ..Default::default() };
                #[allow(clippy::needless_update, reason = "some of the requests have more fields")]
                let request = swarmkit::$List { filters: Some(filters), ..Default::default() };
                let mut found = self.$list(request).await?.into_inner().$objects;
                found.retain(|object| {
                    let stored = object.spec.as_ref().and_then(|spec| spec.annotations.as_ref());
                    stored == annotations.as_ref()
                });
                match found.pop() {
                    Some(created) => Ok(Response::new(swarmkit::$Response { $object: Some(created) })),
                    None => Err(taken),
                }
            }
        )*}
    };
}

creates! {
    create_service(CreateServiceRequest) -> CreateServiceResponse { service },
        list_services(ListServicesRequest, list_services_request) -> services;
    create_secret(CreateSecretRequest) -> CreateSecretResponse { secret },
        list_secrets(ListSecretsRequest, list_secrets_request) -> secrets;
    create_config(CreateConfigRequest) -> CreateConfigResponse { config },
        list_configs(ListConfigsRequest, list_configs_request) -> configs;
    create_network(CreateNetworkRequest) -> CreateNetworkResponse { network },
        list_networks(ListNetworksRequest, list_networks_request) -> networks;
    create_volume(CreateVolumeRequest) -> CreateVolumeResponse { volume },
        list_volumes(ListVolumesRequest, list_volumes_request) -> volumes;
}

/// Defines remove methods that retry. `NOT_FOUND` after a retry counts as success, because an
/// earlier attempt may have removed the object.
macro_rules! removals {
    ($($remove:ident($Request:ident) -> $Response:ident;)*) => {
        impl Swarm {$(
            /// Removes an object.
            pub async fn $remove(
                &mut self,
                request: swarmkit::$Request,
            ) -> Result<Response<swarmkit::$Response>, Status> {
                let write = || {
                    let (mut client, request) = (self.client.clone(), request.clone());
                    async move { client.$remove(request).await }
                };
                match repeat(write).await {
                    Outcome { answer: Err(status), is_repeated: true } if status.code() == Code::NotFound => {
                        Ok(Response::new(swarmkit::$Response {}))
                    }
                    Outcome { answer, .. } => answer,
                }
            }
        )*}
    };
}

removals! {
    remove_service(RemoveServiceRequest) -> RemoveServiceResponse;
    remove_secret(RemoveSecretRequest) -> RemoveSecretResponse;
    remove_volume(RemoveVolumeRequest) -> RemoveVolumeResponse;
    remove_config(RemoveConfigRequest) -> RemoveConfigResponse;
    remove_network(RemoveNetworkRequest) -> RemoveNetworkResponse;
}

impl Swarm {
    /// Updates a service.
    pub async fn update_service(
        &mut self,
        request: swarmkit::UpdateServiceRequest,
    ) -> Result<Response<swarmkit::UpdateServiceResponse>, Status> {
        let write = || {
            let (mut client, request) = (self.client.clone(), request.clone());
            async move { client.update_service(request).await }
        };
        let stale = match repeat(write).await {
            Outcome { answer: Err(status), is_repeated: true }
                if Reason::VersionConflict.is_in(&status) =>
            {
                status
            }
            Outcome { answer, .. } => return answer,
        };

        // An earlier attempt may have caused the version conflict. The update succeeded if the
        // stored spec is the requested one.
        let wanted =
            swarmkit::GetServiceRequest { service_id: request.service_id, ..Default::default() };
        let service = self.get_service(wanted).await?.into_inner().service;
        if service.as_ref().is_some_and(|service| service.spec == request.spec) {
            Ok(Response::new(swarmkit::UpdateServiceResponse { service }))
        } else {
            Err(stale)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a write whose attempts fail with `answers` and then succeed. Returns its error message,
    /// whether it was retried, and the number of attempts.
    async fn outcome(answers: &[(Code, &str, Reason)]) -> (Option<String>, bool, usize) {
        let mut count = 0;
        let write = || {
            count += 1;
            std::future::ready(match answers.get(count - 1) {
                Some((code, text, reason)) => Err(reason.attach(Status::new(*code, *text))),
                None => Ok(Response::new(())),
            })
        };
        let Outcome { answer, is_repeated } = repeat(write).await;
        (answer.err().map(|status| status.message().to_owned()), is_repeated, count)
    }

    #[tokio::test]
    async fn only_a_write_that_may_have_been_carried_out_is_repeated() {
        let lost = (Code::Unavailable, "the leader was lost", Reason::OutcomeUnknown);
        let stale = (Code::Unknown, "update out of sequence", Reason::VersionConflict);
        let late = (Code::DeadlineExceeded, "the leader did not answer", Reason::OutcomeUnknown);
        for (answers, expected) in [
            (&[][..], (None, false, 1)),
            (&[lost], (None, true, 2)),
            (&[stale], (Some(stale.1.to_owned()), false, 1)),
            (&[late], (Some(late.1.to_owned()), false, 1)),
            (&[lost, stale], (Some(stale.1.to_owned()), true, 2)),
            (&[lost, lost, lost, lost], (Some(lost.1.to_owned()), true, 3)),
        ] {
            assert_eq!(outcome(answers).await, expected, "{answers:?}");
        }
    }
}
