//! A user or a policy that cannot be read allows nothing.

use skep_client::identity::Identity;
use skep_objects::labels::STACK;
use skep_proto::{
    prost_types::Timestamp,
    skep::{StackPolicy, User, UserCredential},
    swarmkit::{Annotations, ServiceSpec},
};
use skep_resources::{
    save,
    testing::{Flaw, store_unreadable},
};
use skep_store::{Store, solo::lead_alone};

use crate::{Principal, spec::Checker};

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
