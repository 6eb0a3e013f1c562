//! The images that the managers keep.

use skep_diagnosis::{Finding, Id, Risk, title};
use skep_objects::{images::swarm_images::Name, names};
use skep_proto::swarmkit::Service;
use skep_records::swarm_images::{Unavailable, check};

use super::{Facts, objects};

/// Services whose image no manager has. A manager that cannot get a file reports that itself.
pub fn lost(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let finding = |service: &Service| {
        let spec = service.spec.as_ref()?;
        let image = Name::of_task(spec.task.as_deref()?)?.repository;
        check(tables, None, spec).err().filter(|why| !matches!(why, Unavailable::Unreadable(_)))?;
        let what = format!("{}: no manager has its image {image}", names::service(service));
        let advice = "Its tasks start only on nodes that still have the image. The leader fetches \
                      it from the repository for backups, if that has it. Otherwise send it again \
                      with 'skep up' or 'skep image push'.";
        let title = title!("The image of a service is lost");
        let found = Finding::problem(Id::ImageLost, title, what).advice(Risk::None, advice);
        Some(found.objects([objects::service(service)]))
    };
    tables.all::<Service>().filter_map(|service| finding(service)).collect()
}
