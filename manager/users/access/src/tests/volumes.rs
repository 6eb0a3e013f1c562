//! Tests of which users see the operations on volumes.

use skep_proto::skep::{Grant, Role, VolumeOperation};
use skep_store::Store;

use super::principal;
use crate::{Principal, Scope, redact::Visible as _};

#[tokio::test]
async fn only_a_viewer_of_all_stacks_sees_the_operation_of_a_volume_without_a_stack() {
    let view = Store::system().view();
    for (stack, is_shown) in [("", true), ("shop", false)] {
        let grants = vec![Grant::new(Role::Viewer, stack)];
        let principal = Principal { grants, ..principal(Role::Viewer) };
        let mut operation = VolumeOperation { volumes: vec!["data".into()], ..Default::default() };
        assert_eq!(operation.show(&Scope { tables: &view, principal: &principal }), is_shown);
    }
}
