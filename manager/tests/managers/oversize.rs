//! Requests above the size limit: every manager refuses them with the same error, and writes
//! nothing.

use skep_proto::swarmkit::{Annotations, ConfigSpec, CreateConfigRequest};
use tonic::Code;

use crate::managers::support::{cluster, create_surely, names};

/// Maximum size of a request, for every kind of manager.
const MESSAGE_BYTES_MAX: usize = 4 << 20;

#[tokio::test]
async fn a_too_large_request_is_refused_with_both_sizes() {
    let cluster = cluster(2).await;
    let spec = ConfigSpec {
        annotations: Some(Annotations { name: "large".into(), ..Default::default() }),
        data: vec![0; MESSAGE_BYTES_MAX].into(),
        ..Default::default()
    };
    for manager in &cluster.managers {
        let request = CreateConfigRequest { spec: Some(spec.clone()) };
        let status = manager.control_client().create_config(request).await.unwrap_err();
        assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
        assert!(status.message().contains(&MESSAGE_BYTES_MAX.to_string()), "{status}");
    }
    create_surely(&cluster.managers[0], "small").await;
    for manager in &cluster.managers {
        assert_eq!(names(manager).await, ["small".to_owned()].into());
    }
}
