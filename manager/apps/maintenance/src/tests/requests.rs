//! Which updates a request queues.

use skep_control::origin::Author;
use skep_objects::images::auto_update::WRITTEN_IMAGE_LABEL;

use super::{images::*, *};

#[tokio::test(start_paused = true)]
async fn a_request_for_a_service_that_follows_no_tag_is_refused() {
    let written_with_digest = format!("{WRITTEN_IMAGE_LABEL}={}", image(WEB, "a"));
    for spec in [web().image(WEB), web().label(&written_with_digest)] {
        let swarm = Swarm::with_image(spec).await;
        swarm.push(WEB, "b");
        let service_ids = vec![swarm.service("shop_web").id.clone()];
        let request = UpdateImagesRequest { service_ids, ..Default::default() };
        let refused = swarm.maintenance.update_on_request(&Author::default(), &request).await;
        let error = refused.unwrap_err();
        assert!(error.message().contains("shop_web follows no tag"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn two_requests_at_once_get_the_same_update() {
    let swarm = Swarm::with_image(web()).await;
    swarm.push(WEB, "b");
    let (first, second) = tokio::join!(swarm.request(&[]), swarm.request(&[]));
    assert_eq!([first.updates[0].number, second.updates[0].number], [1, 1]);
    assert_eq!(swarm.updates().len(), 1);
}
