//! Reads from a former leader that may not know yet that it was replaced.

use skep_proto::swarmkit::ListConfigsRequest;
use skep_testkit::skepd_process::Skepd;
use tonic::Code;

/// Lists the configs once. The manager may return an error, but an answer without `newest` is
/// stale.
pub async fn answer_holds(manager: &Skepd, newest: &str) {
    match manager.control_client().list_configs(ListConfigsRequest::default()).await {
        Ok(listed) => {
            let configs = listed.into_inner().configs;
            let mut annotations = configs.into_iter().filter_map(|config| config.spec?.annotations);
            let found = annotations.any(|it| it.name == newest);
            assert!(found, "{} answers without {newest}, which was acknowledged", manager.name());
        }
        Err(refused) => assert_eq!(refused.code(), Code::Unavailable, "{refused}"),
    }
}
