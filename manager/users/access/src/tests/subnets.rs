//! Tests of the subnets that a stack may have without the exception `subnets`.

use skep_objects::labels::STACK;
use skep_proto::{
    skep::{ProjectRecord, project_record::adoption::Subnet},
    swarmkit::{Annotations, IpamConfig, IpamOptions, NetworkSpec},
};
use skep_records::save;
use skep_store::{Store, solo::lead_alone};

use crate::spec::Checker;

const KEPT: &str = "172.19.0.0/16";

fn record(subnet: &str) -> ProjectRecord {
    let mut record = ProjectRecord { stack: "shop".into(), ..Default::default() };
    let kept = Subnet { network: "shop_lan".into(), subnet: subnet.into(), ..Default::default() };
    record.adoption.get_or_insert_default().subnets.push(kept);
    record
}

fn network(subnet: &str) -> NetworkSpec {
    let labels = [(STACK.to_owned(), "shop".to_owned())].into();
    let configs = vec![IpamConfig { subnet: subnet.into(), ..Default::default() }];
    NetworkSpec {
        annotations: Some(Annotations { name: "shop_lan".into(), labels, ..Default::default() }),
        ipam: Some(IpamOptions { configs, driver: None }),
        ..Default::default()
    }
}

#[tokio::test]
async fn a_deployer_gets_the_subnets_of_the_adoption_and_can_record_no_others() {
    let store = Store::system();
    let _leader = lead_alone(&store);
    store.update(|tx| save(tx, &record(KEPT))).await.unwrap();
    let view = store.view();
    let checker = Checker::new(&view, "shop");

    assert_eq!(checker.network(&network(KEPT)), Ok(()));
    assert_eq!(checker.project(&record(KEPT)), Ok(()));
    let other = "172.20.0.0/16";
    for checked in [checker.network(&network(other)), checker.project(&record(other))] {
        assert!(checked.unwrap_err().to_string().contains("skep stack allow shop subnets"));
    }
}
