//! The password of a site through failed revisions, renames and rollbacks.

use skep_objects::{
    https::https_route::password_secret,
    labels::{HTTPS, HTTPS_PASSWORD},
};
use skep_proto::skep::{DeploymentRequest, StackFile};

use super::world::*;

/// A stack whose only service has the site, with this user if there is one.
fn site(name: &str, user: Option<&str>) -> DeploymentRequest {
    let wanted = service(name, "v1").with(|spec| {
        let labels = &mut spec.annotations.get_or_insert_default().labels;
        labels.insert(HTTPS.into(), "a.org".into());
        labels.extend(user.map(|_| (HTTPS_PASSWORD.into(), "users".into())));
    });
    let line = user.map(|user| format!("{user}:{{SHA}}W6ph5Mm5Pz8GgiULbPgzG37mj9g="));
    let secrets = line.iter().map(|line| secret("users", line)).collect();
    shop_with(StackFile { secrets, ..Default::default() }, [wanted])
}

/// The first user of the stack's only service.
fn user(world: &World) -> Option<String> {
    let (_, spec) = world.specs().pop_first().unwrap();
    let users =
        skep_objects::https::htpasswd::stored_users(&world.store.view(), password_secret(&spec)?);
    users.unwrap()[0].split(':').next().map(str::to_owned)
}

#[tokio::test(start_paused = true)]
async fn a_rollback_keeps_the_current_password_also_across_a_rename() {
    for (first_user, second_name) in
        [(None, "web"), (None, "site"), (Some("ann"), "web"), (Some("ann"), "site")]
    {
        let world = World::new().await;
        world.succeed(&site("web", first_user)).await;
        world.succeed(&site(second_name, Some("bob"))).await;
        world.succeed(&rollback()).await;
        assert_eq!(Vec::from_iter(world.specs().into_keys()), ["web"]);
        assert_eq!(user(&world).as_deref(), Some("bob"), "{first_user:?} {second_name}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_deployment_that_opens_a_site_says_so_also_with_a_rename() {
    for (name, user, is_opened) in
        [("web", None, true), ("site", None, true), ("site", Some("ann"), false)]
    {
        let world = World::new().await;
        world.succeed(&site("web", Some("ann"))).await;
        let warnings = world.submit(&site(name, user)).await.warnings.join("\n");
        assert_eq!(warnings.contains("opens a.org to everybody"), is_opened, "{name}: {warnings}");
    }
}
