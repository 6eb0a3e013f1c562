//! Random pairs of stacks.

use std::collections::{BTreeMap, BTreeSet};

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::SliceRandom as _};
use skep_deployer::references::container;
use skep_proto::{
    skep::{ChangeAction, DependencyCondition, DeploymentPlan, DeploymentRequest, StackFile},
    swarmkit::{NetworkAttachmentConfig, NetworkSpec, Secret, ServiceSpec},
};

use super::world::*;

/// Generates a random stack. It uses few names and ports, so that two stacks differ in all ways:
/// ports move and swap, modes change, and dependencies are reversed.
fn random_stack(rng: &mut StdRng) -> DeploymentRequest {
    let (mut names, mut ports) = (["a", "b", "c", "d", "e"], vec![8001, 8002, 8003]);
    names.shuffle(rng);
    ports.shuffle(rng);
    let keys = ["key", "token"].into_iter().filter(|_| rng.random_bool(0.4)).collect::<Vec<_>>();
    let secrets =
        keys.iter().map(|name| secret(name, if rng.random() { "one" } else { "two" })).collect();
    let network = if rng.random() { "front" } else { "back" };

    let mut earlier: Vec<(&str, bool)> = Vec::new();
    let mut services = Vec::new();
    for name in &names[..rng.random_range(1..=names.len())] {
        let (kind, version) = (rng.random_range(0..5), rng.random_range(1..=2));
        let mut wanted = match kind {
            0 => service(name, &format!("{EXITS}:{version}")).job(),
            1 => service(name, &format!("app:{version}")).global(),
            _ => service(name, &format!("app:{version}")),
        };
        while kind != 0
            && rng.random_bool(0.6)
            && let Some(port) = ports.pop()
        {
            wanted = wanted.port(port);
        }
        for key in keys.iter().filter(|_| rng.random()) {
            wanted = wanted.secret(key);
        }

        // A service depends only on earlier ones, so there are no cycles.
        for (other, is_job) in earlier.iter().filter(|_| rng.random_bool(0.4)) {
            let condition =
                if *is_job { DependencyCondition::Completed } else { DependencyCondition::Healthy };
            wanted = wanted.after(other, condition, false);
        }
        earlier.push((name, kind == 0));
        let attachment = NetworkAttachmentConfig { target: network.into(), ..Default::default() };
        services.push(wanted.with_task(|task| task.networks.push(attachment)));
    }

    services.shuffle(rng);
    let networks = vec![NetworkSpec { annotations: of_shop(network), ..Default::default() }];
    shop_with(StackFile { networks, secrets, ..Default::default() }, services)
}

/// The services, with the data of each secret in place of its name, which depends on the history.
fn state(world: &World) -> BTreeMap<String, ServiceSpec> {
    let mut specs = world.specs();
    for spec in specs.values_mut() {
        for reference in &mut container(spec.task.as_mut().unwrap()).unwrap().secrets {
            let secret = world.named::<Secret>(&reference.secret_name).unwrap();
            reference.secret_name =
                String::from_utf8_lossy(&secret.spec.as_ref().unwrap().data).into_owned();
        }
    }
    specs
}

/// The changes of a plan: `+`, `~`, `!` for a replacement, or `-`, with kind and name.
pub fn predicted(plan: &DeploymentPlan) -> BTreeSet<String> {
    let line = |action, kind: &str, name: &str| {
        let sign = match action {
            ChangeAction::Keep => return None,
            ChangeAction::Create => '+',
            ChangeAction::Update => '~',
            ChangeAction::Replace if kind == "service" => '!',
            ChangeAction::Replace => '+',
            ChangeAction::Remove => '-',
        };
        Some(format!("{sign} {kind} {name}"))
    };
    let services =
        plan.services.iter().filter_map(|change| line(change.action(), "service", &change.name));
    let networks = plan.networks.iter().filter_map(|change| {
        line(
            change.action(),
            "network",
            &change.new.as_ref().or(change.old.as_ref())?.annotations.as_ref()?.name,
        )
    });
    let payloads = plan.payloads.iter().filter_map(|change| {
        let kind = if change.is_secret { "secret" } else { "config" };
        line(change.action(), kind, &change.new.as_ref().or(change.old.as_ref())?.name)
    });
    services.chain(networks).chain(payloads).collect()
}

/// Deploys, and checks that a dry run has predicted exactly the changes.
pub async fn deploy_as_predicted(world: &World, request: &DeploymentRequest) -> BTreeSet<String> {
    let before = world.objects();
    let plan =
        predicted(&world.deployer.plan(Default::default(), request.clone()).await.unwrap().changes);
    assert_eq!(world.objects(), before);
    world.succeed(request).await;
    let after = world.objects();
    let id = |value: &str| value.split(' ').next().map(str::to_owned);
    let change = |key: &String| match (before.get(key), after.get(key)) {
        (None, _) => Some(format!("+ {key}")),
        (_, None) => Some(format!("- {key}")),
        (Some(old), Some(new)) if id(old) != id(new) => Some(format!("! {key}")),
        (old, new) => (old != new).then(|| format!("~ {key}")),
    };
    assert_eq!(before.keys().chain(after.keys()).filter_map(change).collect::<BTreeSet<_>>(), plan);
    plan
}

mod slow {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn any_stack_can_follow_any_other_as_predicted_and_rollback_returns() {
        let seeds =
            std::env::var("SKEP_DEPLOYMENT_SEEDS").map_or(40, |count| count.parse().unwrap());
        for seed in 0..seeds {
            println!("seed {seed}");
            let mut rng = StdRng::seed_from_u64(seed);
            let (first, second) = (random_stack(&mut rng), random_stack(&mut rng));
            let (both, alone) = (World::new().await, World::new().await);
            deploy_as_predicted(&both, &first).await;
            let first_state = state(&both);
            deploy_as_predicted(&both, &second).await;
            alone.succeed(&second).await;
            assert_eq!(state(&both), state(&alone));
            assert_eq!(deploy_as_predicted(&both, &second).await, BTreeSet::new());
            if state(&both) != first_state {
                deploy_as_predicted(&both, &rollback()).await;
                assert_eq!(state(&both), first_state);
            }
        }
    }
}
