//! The names, paths and secrets that a deployer may give a route.

use skep_objects::labels::STACK;
use skep_proto::{
    skep::{DashboardRoute, StackPolicy},
    swarmkit::{Annotations, Secret, SecretSpec, Service, ServiceSpec},
};
use skep_store::{Store, solo::lead_alone};

use super::Checker;

/// Builds annotations from labels that are separated by `;`. The stack is the part of `name` before
/// the first `_`.
fn annotations(name: &str, labels: &str) -> Option<Annotations> {
    let stack = name.split_once('_').map(|(stack, _)| (STACK, stack));
    let pairs = labels.split(';').filter_map(|label| label.split_once('=')).chain(stack);
    let labels = pairs.map(|(key, value)| (key.into(), value.into())).collect();
    Some(Annotations { name: name.into(), labels, ..Default::default() })
}

fn spec(name: &str, labels: &str) -> ServiceSpec {
    ServiceSpec { annotations: annotations(name, labels), ..Default::default() }
}

#[tokio::test]
async fn a_deployer_takes_nothing_of_another_stack_without_a_grant() {
    let store = Store::system();
    let _leader = lead_alone(&store);
    for (name, labels) in [
        ("shop_web", "skep.https=shop.a.org;skep.https-redirect=www.a.org=shop.a.org"),
        ("shop_admin", "skep.https=blog.a.org/admin,api.a.org/v1"),
        ("blog_web", "skep.https=blog.a.org,shop.a.org/blog"),
    ] {
        let service = Service {
            id: name.replace('_', ""),
            spec: Some(spec(name, labels)),
            ..Default::default()
        };
        store.update(|tx| tx.create(service)).await.unwrap();
    }
    for name in ["shop_users", "blog_users"] {
        let spec = Some(SecretSpec { annotations: annotations(name, ""), ..Default::default() });
        let secret = Secret { id: name.replace('_', ""), spec, ..Default::default() };
        store.update(|tx| tx.create(secret)).await.unwrap();
    }

    let router = "traefik.http.routers.blog.rule=Host(`shop.a.org`)";
    for (labels, needed) in [
        ("skep.https=blog.a.org/feed,new.a.org/x", ""),
        ("skep.https=shop.a.org/blog,shop.a.org/blog/feed", ""),
        ("skep.https=blog.a.org;skep.https-password=blog_users", ""),
        ("skep.https=shop.a.org/login", "host=shop.a.org"),
        ("skep.https=shop.a.org/blogs", "host=shop.a.org"),
        ("skep.https=blog.a.org/admin/login", "host=blog.a.org"),
        ("skep.https=www.a.org/x", "host=www.a.org"),
        ("skep.https=api.a.org", "host=api.a.org"),
        ("skep.https=blog.a.org;skep.https-redirect=api.a.org=blog.a.org", "host=api.a.org"),
        ("skep.https=blog.a.org;skep.https-redirect=b.org=blog.a.org", "host=b.org"),
        (router, "host=shop.a.org"),
        ("skep.https=blog.a.org;skep.https-password=shop_users", "secret=shop_users"),
    ] {
        let check = async |granted: &str| {
            let exceptions = ["host=*.a.org", granted].into_iter().filter(|text| !text.is_empty());
            let exceptions = exceptions.map(str::to_owned).collect();
            let policy = StackPolicy { stack: "blog".into(), exceptions, ..Default::default() };
            store.update(|tx| skep_records::save(tx, &policy)).await.unwrap();
            Checker::new(&store.view(), "blog")
                .with_names()
                .service(None, &spec("blog_new", labels))
        };

        if !needed.is_empty() {
            let refusal = check("").await.expect_err(labels).to_string();
            assert!(refusal.contains(&format!("allow blog {needed}'")), "{labels}: {refusal}");
        }
        assert_eq!(check(needed).await, Ok(()), "{labels}");
    }
}

#[tokio::test]
async fn no_grant_gives_a_deployer_the_name_of_the_dashboard() {
    let store = Store::system();
    let _leader = lead_alone(&store);
    let exceptions = vec!["host=swarm.a.org".to_owned()];
    let policy = StackPolicy { stack: "blog".into(), exceptions, ..Default::default() };
    let route = DashboardRoute { name: "swarm.a.org".into(), ..Default::default() };
    store.update(|tx| skep_records::save(tx, &policy)).await.unwrap();
    store.update(|tx| skep_records::save(tx, &route)).await.unwrap();
    for labels in [
        "skep.https=Swarm.a.org",
        "skep.https=swarm.a.org/api",
        "traefik.http.routers.blog.rule=Host(`swarm.a.org`)",
    ] {
        let checked = Checker::new(&store.view(), "blog").service(None, &spec("blog_web", labels));
        let refusal = checked.expect_err(labels).to_string();
        assert!(refusal.contains("belongs to the dashboard"), "{refusal}");
    }
}
