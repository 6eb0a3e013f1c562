//! Certificates with a lifetime of an hour, and a clock that is moved: all nodes renew in time, and
//! calls continue.

use std::time::Duration;

use skep_ca::Clock;
use skep_testkit::{skepd_process::SETTLE_LIMIT, wait::until};

use crate::managers::in_process::Member;

/// The shortest certificate lifetime that a cluster accepts.
const EXPIRY: Duration = Duration::from_secs(3600);
/// More than the latest time for a renewal, at four fifths of two hours, which include the hour
/// before the issue; and less than the expiry.
const STEP: Duration = Duration::from_secs(45 * 60);
/// All first certificates have expired after two steps.
const STEPS: usize = 4;

#[tokio::test]
async fn certificates_are_renewed_in_time_while_calls_continue() {
    let clock = Clock::shifted(Duration::ZERO);
    let mut members = vec![Member::start("manager-1", &clock).await];
    let mut nodes = vec![members[0].found(EXPIRY).await];
    let keys = nodes[0].keys().await.unwrap();
    let tokens = [&keys.manager_join_token, &keys.manager_join_token, &keys.worker_join_token];
    for (name, token) in ["manager-2", "manager-3", "worker"].into_iter().zip(tokens) {
        let member = Member::start(name, &clock).await;
        nodes.push(member.join(&nodes[0], token).await.unwrap());
        members.push(member);
    }
    for step in 0..STEPS {
        let ends: Vec<_> = nodes.iter().map(|node| node.certificate_not_after()).collect();
        clock.advance(STEP);
        for (node, end) in nodes.iter().zip(ends) {
            until("a renewal", SETTLE_LIMIT, async || match node.certificate_not_after() {
                now if now > end => Ok(()),
                now => Err(format!("{:?} ends at {now}", node.identity())),
            })
            .await
            .unwrap();
        }
        for (place, manager) in members[..3].iter().enumerate() {
            manager.write(&format!("manager-{place}-{step}")).await;
        }
    }
    // New connections can only use the new certificates, because the first ones have expired.
    for (place, manager) in nodes[..3].iter().enumerate() {
        let name = format!("late-{place}");
        let late = Member::start(&name, &clock).await;
        let node = late.join(manager, &keys.worker_join_token).await.unwrap();
        assert!(node.wait_for_session(SETTLE_LIMIT).await, "{name} has no session");
        members.push(late);
    }
}
