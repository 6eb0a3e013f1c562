//! A worker can pair only with an engine whose key it has.

use skep_ca::pairing_proof;
use skep_proto::{
    pairing::partner_id,
    skep::{PairRequest, pairing_client::PairingClient},
    swarmkit::GetNodeRequest,
};
use tonic::Code;

use super::scene::{Scene, refusal};

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_cannot_claim_the_engine_of_another_machine() {
    let scene = Scene::new().await;
    let [other, engine, daemon] =
        [0, 1, 2].map(|n| scene.security(n).identity().node_id.to_string());
    let signed = |signer: usize, claimant: &str| {
        pairing_proof::sign(scene.security(signer).credentials().key(), claimant, &engine).unwrap()
    };
    let request = |proof: Vec<u8>| PairRequest {
        engine_node_id: engine.clone(),
        proof: proof.into(),
        ..Default::default()
    };
    let partner = async || {
        let found = scene.control().get_node(GetNodeRequest { node_id: engine.clone() }).await;
        partner_id(&found.unwrap().into_inner().node.unwrap()).map(str::to_owned)
    };
    // No proof, garbage, a proof by its own key, and a copy of the real daemon's proof.
    for proof in [Vec::new(), vec![0x30; 70], signed(0, &other), signed(1, &daemon)] {
        for (route, channel) in scene.routes(0).await {
            let (code, _) = refusal(PairingClient::new(channel).pair(request(proof.clone())).await);
            assert_eq!(code, Code::PermissionDenied, "{route}");
        }
    }
    assert_eq!(partner().await, None);

    for (_, channel) in scene.routes(2).await.into_iter().rev() {
        PairingClient::new(channel).pair(request(signed(1, &daemon))).await.unwrap();
        assert_eq!(partner().await.as_ref(), Some(&daemon));
    }
}
