//! The requests that name the volumes of a stack outside of a spec.

use skep_objects::{
    quote::bare,
    task::{containers::tasks_of, is_alive},
    volumes::{of_slot, of_task, slots},
};
use skep_proto::{
    skep::{ListStackObstaclesRequest, SeedVolumeRequest},
    swarmkit::{Annotations, Service},
};
use skep_store::Kind;

use super::{Checked, Checker, Forbidden};
use crate::{Refusal, policy::Feature, scope::stack_of};

impl Checker<'_> {
    /// Checks that the stack may mount a volume, and has its name. An exception for a foreign name
    /// allows only the mount.
    pub(crate) fn own_volume(&self, name: &str) -> Result<(), Refusal> {
        self.named(Kind::Volume, name, self.own_name(name).and_then(|()| self.volume(name)))
    }

    /// Checks a volume for an operation that stops the tasks that mount it. No exception allows
    /// that if one of them is outside of the stack.
    pub(crate) fn exclusive_volume(&self, name: &str) -> Result<(), Refusal> {
        let mounts_it = |service: &Service| {
            let planned = service.spec.iter().flat_map(|spec| of_slot(spec, *slots(spec).start()));
            let tasks = tasks_of(self.tables, service).filter(|task| is_alive(task));
            planned.chain(tasks.flat_map(of_task)).any(|volume| volume.name == name)
        };
        let services = self.tables.all::<Service>().map(|service| &**service);
        if services.filter(|service| stack_of(*service) != Some(self.stack)).any(mounts_it) {
            let why = "a service outside of the stack mounts it too; ask an administrator";
            return self.named(Kind::Volume, name, Err(Forbidden(why.to_owned())));
        }
        self.own_volume(name)
    }

    /// Checks that the stack may choose the node of a volume. That counts as placement, because the
    /// volume's tasks follow it to its node.
    pub(crate) fn node_of_volume(&self, name: &str) -> Result<(), Refusal> {
        let checked = self.needs_feature(true, Feature::Placement, "choosing a node");
        self.named(Kind::Volume, name, checked)
    }

    /// A seed fills only a volume of the stack, also if the stack may mount others. Its services
    /// choose its node, so they must be ones that the user could deploy.
    pub(crate) fn seed(&self, request: &SeedVolumeRequest) -> Result<(), Refusal> {
        self.written_volume(&request.name)?;
        request.services.iter().try_for_each(|spec| {
            let annotations = spec.annotations.as_ref();
            let checked = self.ownership(None, annotations).and_then(|()| {
                spec.task.as_deref().map_or(Ok(()), |task| self.placement(spec, task))?;
                spec.container().map_or(Ok(()), |container| self.mounts(spec, container))
            });
            self.verdict(Kind::Service, annotations, checked)
        })
    }

    /// Checks a volume that gets the user's files. The leader refuses an empty name.
    pub(crate) fn written_volume(&self, name: &str) -> Result<(), Refusal> {
        if name.is_empty() { Ok(()) } else { self.own_volume(name).map(drop) }
    }

    /// Checks that the stack may use the volume and network names in the request. The response
    /// reveals who uses these names on the nodes.
    pub(crate) fn obstacles(&self, request: &ListStackObstaclesRequest) -> Result<(), Refusal> {
        for name in request.volume_names.iter().chain(&request.saved_external_names) {
            self.named(Kind::Volume, name, self.volume(name))?;
        }
        let mut networks = request.network_names.iter();
        networks.try_for_each(|name| self.named(Kind::Network, name, self.own_name(name)))
    }

    fn own_name(&self, name: &str) -> Checked {
        if self.owns_name(name) {
            return Ok(());
        }
        Err(Forbidden(self.foreign_name(&format!("the name {}", bare(name)))))
    }

    fn named(&self, kind: Kind, name: &str, checked: Checked) -> Result<(), Refusal> {
        let annotations = Annotations { name: name.to_owned(), ..Default::default() };
        self.verdict(kind, Some(&annotations), checked)
    }
}

#[cfg(test)]
mod tests {
    use skep_objects::labels::STACK;
    use skep_proto::{
        skep::{Grant, Role, StackPolicy},
        swarmkit::{
            ContainerSpec, Mount, Placement, ServiceSpec, TaskSpec, mount::Type, task_spec::Runtime,
        },
    };
    use skep_store::{Store, solo::lead_alone};

    use super::*;
    use crate::{Principal, Request as _, Scope};

    fn service(name: &str, kind: Type, source: &str, constraints: &[&str]) -> ServiceSpec {
        let mount = Mount { r#type: kind.into(), source: source.into(), ..Default::default() };
        let container = ContainerSpec { mounts: vec![mount], ..Default::default() };
        let constraints = constraints.iter().map(|text| (*text).to_owned()).collect();
        let task = TaskSpec {
            runtime: Some(Runtime::Container(container)),
            placement: Some(Placement { constraints, ..Default::default() }),
            ..Default::default()
        };
        let labels = [(STACK.to_owned(), "shop".to_owned())].into();
        let annotations = Some(Annotations { name: name.into(), labels, ..Default::default() });
        ServiceSpec { annotations, task: Some(task.into()), ..Default::default() }
    }

    #[tokio::test]
    async fn a_deployer_seeds_only_its_own_volumes_and_chooses_no_node() {
        let store = Store::system();
        let _leader = lead_alone(&store);
        let exceptions = vec!["volume=media".to_owned(), "bind=/srv/shop".to_owned()];
        for (stack, exceptions) in [("shop", exceptions), ("shop_eu", Vec::new())] {
            let policy = StackPolicy { stack: stack.into(), exceptions, ..Default::default() };
            store.update(|tx| skep_records::save(tx, &policy)).await.unwrap();
        }

        let grants = vec![Grant::new(Role::Deployer, "shop")];
        let principal =
            Principal { name: "ci".into(), grants, credential: String::new(), expires_at: None };
        let view = store.view();
        let scope = Scope { tables: &view, principal: &principal };

        let plain = || service("shop_db", Type::Volume, "shop_data", &[]);
        for (stack, name, spec, is_allowed) in [
            ("shop", "shop_data", plain(), true),
            ("shop", "shop_data", service("shop_db", Type::Bind, "/srv/shop", &[]), true),
            ("blog", "blog_data", plain(), false),
            ("shop", "blog_data", plain(), false),
            ("shop", "shop_eu_data", plain(), false),
            ("shop", "media", plain(), false),
            ("shop", "shop_data", service("blog_db", Type::Volume, "shop_data", &[]), false),
            ("shop", "shop_data", service("shop_db", Type::Volume, "blog_data", &[]), false),
            ("shop", "shop_data", service("shop_db", Type::Bind, "/root", &[]), false),
            ("shop", "shop_data", service("shop_db", Type::Volume, "", &["node.id==n1"]), false),
        ] {
            let (stack, name, services) = (stack.into(), name.into(), vec![spec]);
            let request = SeedVolumeRequest { stack, name, services, ..Default::default() };
            assert_eq!(request.check(&scope).is_ok(), is_allowed, "{request:?}");
        }

        for (volume, network, is_allowed) in [
            ("shop_data", "shop_default", true),
            ("blog_data", "shop_default", false),
            ("shop_data", "shop_eu_default", false),
        ] {
            let (volume_names, network_names) = (vec![volume.into()], vec![network.into()]);
            let request = ListStackObstaclesRequest {
                stack: "shop".into(),
                volume_names,
                network_names,
                ..Default::default()
            };
            assert_eq!(request.check(&scope).is_ok(), is_allowed, "{request:?}");
        }

        for (external, is_allowed) in [("media", true), ("blog_data", false)] {
            let request = ListStackObstaclesRequest {
                stack: "shop".into(),
                saved_external_names: vec![external.into()],
                ..Default::default()
            };
            assert_eq!(request.check(&scope).is_ok(), is_allowed, "{request:?}");
        }
    }
}
