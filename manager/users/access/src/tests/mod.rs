//! A user or a policy that cannot be read allows nothing, and records of backups stay hidden.

mod name_conflicts;
mod subnets;
mod volumes;

use skep_client::identity::Identity;
use skep_objects::labels::{STACK, VOLUME_BACKUP_COMMAND};
use skep_proto::{
    prost_types::Timestamp,
    skep::{
        BackupLineage, BackupRepository, BackupRun, BackupStatus, Grant, Role, StackPolicy, User,
        UserCredential,
    },
    swarmkit::{Annotations, Resource, Service, ServiceSpec, Task, TaskSpec},
};
use skep_records::{
    Typed as _, save,
    testing::{Flaw, store_unreadable},
};
use skep_store::{Store, solo::lead_alone};

use crate::{Principal, Scope, redact::Visible as _, spec::Checker};

#[tokio::test]
async fn an_unreadable_user_is_denied() {
    for flaw in Flaw::ALL {
        let store = Store::system();
        let _leader = lead_alone(&store);
        let credential = UserCredential {
            digest: vec![7; 32].into(),
            expires_at: Some(Timestamp { seconds: 1, nanos: 0 }),
            ..Default::default()
        };
        let user = User { name: "ci".into(), credentials: vec![credential], ..Default::default() };
        let identity = Identity::User { name: "ci".into(), digest: [7; 32] };
        let is_known = || Principal::of(&store.view(), &identity, Timestamp::default()).is_ok();
        store.update(|tx| save(tx, &user)).await.unwrap();
        assert!(is_known());
        store.update(|tx| store_unreadable(tx, &user, flaw)).await.unwrap();
        assert!(!is_known());
    }
}

#[tokio::test]
async fn an_unreadable_policy_refuses_a_spec_that_needs_no_exception() {
    for flaw in Flaw::ALL {
        let store = Store::system();
        let _leader = lead_alone(&store);
        let labels = [(STACK.to_owned(), "shop".to_owned())].into();
        let annotations = Annotations { name: "shop_web".into(), labels, ..Default::default() };
        let spec = ServiceSpec { annotations: Some(annotations), ..Default::default() };
        let check = || Checker::new(&store.view(), "shop").service(None, &spec);
        assert_eq!(check(), Ok(()));
        let policy = StackPolicy { stack: "shop".into(), ..Default::default() };
        store.update(|tx| store_unreadable(tx, &policy, flaw)).await.unwrap();
        assert!(check().unwrap_err().to_string().contains("cannot read the stack's policy"));
    }
}

/// A user with this role in all stacks.
fn principal(role: Role) -> Principal {
    let grants = vec![Grant::new(role, "")];
    Principal { name: "ann".into(), grants, credential: String::new(), expires_at: None }
}

#[tokio::test]
async fn a_deployer_sees_no_record_of_backups() {
    let (view, principal) = (Store::system().view(), principal(Role::Deployer));
    for kind in [BackupRepository::KIND, BackupLineage::KIND, BackupRun::KIND, BackupStatus::KIND] {
        let mut resource = Resource { kind: kind.into(), ..Default::default() };
        assert!(!resource.show(&Scope { tables: &view, principal: &principal }), "{kind}");
    }
}

#[tokio::test]
async fn only_deployers_read_the_command_of_a_backup() {
    let view = Store::system().view();
    let labels = [(VOLUME_BACKUP_COMMAND.to_owned(), "mysqldump -ps3cret".to_owned())].into();
    let annotations = Annotations { labels, ..Default::default() };
    for (role, is_shown) in [(Role::Operator, false), (Role::Deployer, true)] {
        let principal = principal(role);
        let scope = Scope { tables: &view, principal: &principal };
        let spec = ServiceSpec {
            annotations: Some(annotations.clone()),
            task: Some(TaskSpec::default().into()),
            ..Default::default()
        };
        let mut service = Service { spec: Some(spec), ..Default::default() };
        let service_annotations = Some(annotations.clone());
        let mut task = Task { service_annotations, ..Default::default() };
        assert!(service.show(&scope) && task.show(&scope));
        assert_eq!(format!("{service:?}").contains("s3cret"), is_shown);
        assert_eq!(format!("{task:?}").contains("s3cret"), is_shown);
    }
}
