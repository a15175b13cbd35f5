//! Single-use join tokens, as presented to real managers.

use super::*;
use crate::transport::Endpoint;
use pki::NodeKey;
use swarm_core::trust::{TokenSecret, create_single_use_token};
use wire::pb::trust::{JoinRequest, Joined, joined};
use wire::{Message as _, Wire as _};

fn request(token: &JoinToken, node: u128) -> JoinRequest {
    JoinRequest {
        secret: token.secret.reveal(),
        csr_der: NodeKey::generate().unwrap().signing_request(NodeId(node)).unwrap(),
        hostname: "joiner".to_owned(),
        availability: Availability::Active.to_wire(),
        advertise_addr: String::new(),
        wall: Clock::new().wall().0,
        feature_level: swarm_core::feature::LEVEL,
        ..Default::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_many_requests_uses_the_token_and_only_that_one_may_be_repeated() {
    let hosts = cluster(205, &[NodeRole::Manager]).await;
    let view = hosts[0].until("two voters", |view| voters(view) == 2).await;
    let reusable: JoinToken = hosts[0].token(NodeRole::Worker).await.parse().unwrap();
    let token = JoinToken { secret: TokenSecret::from_random([5; 16]), ..reusable };
    let lifetime = Duration::from_secs(600);
    let txn = create_single_use_token(&view, NodeRole::Worker, &token.secret, lifetime, Clock::new().wall()).unwrap();
    hosts[0].writer().await.submit(&txn).await.unwrap();

    let endpoint = Endpoint::bind((Ipv4Addr::new(127, 77, 205, 9), 0).into(), None).unwrap();
    let send = async |manager: usize, request: &JoinRequest| {
        let call = endpoint.join_call(hosts[manager % 2].listen(), token.digest, request.encode_to_vec(), lifetime);
        match Joined::decode(call.await.unwrap()).unwrap().result.unwrap() {
            joined::Result::Reply(reply) => Ok(NodeId::from_wire(reply.identity.unwrap().node).unwrap()),
            joined::Result::Refusal(message) => Err(message),
        }
    };
    let requests: Vec<JoinRequest> = (0..4).map(|node| request(&token, 100 + node)).collect();
    let first = futures_util::future::join_all(requests.iter().enumerate().map(|(at, it)| send(at, it))).await;
    let used = |result: &&Result<NodeId, String>| result.as_ref().is_err_and(|text| text.contains("already been used"));
    assert_eq!((first.iter().flatten().count(), first.iter().filter(used).count()), (1, 3), "{first:?}");
    for (at, request) in requests.iter().enumerate() {
        assert_eq!(send(at + 1, request).await, first[at]);
    }
    assert_eq!(hosts[0].writer().await.read().await.unwrap().nodes().count(), 3);
}
