//! The objects as the request for a deployment has them.

use skep_proto::skep::{DependencyCondition, ServiceDependency, StackFile, StackService};

use super::{Condition, Dependency, Objects, Service};

impl From<Objects> for StackFile {
    fn from(Objects { networks, secrets, configs, services, .. }: Objects) -> StackFile {
        StackFile {
            networks,
            services: services.into_iter().map(service).collect(),
            secrets,
            configs,
        }
    }
}

fn service(service: Service) -> StackService {
    StackService {
        after: service.after.into_iter().map(dependency).collect(),
        spec: Some(service.spec),
        ..StackService::default()
    }
}

fn dependency(dependency: Dependency) -> ServiceDependency {
    let condition = match dependency.condition {
        Condition::Started => DependencyCondition::Started,
        Condition::Healthy => DependencyCondition::Healthy,
        Condition::Completed => DependencyCondition::Completed,
    };
    ServiceDependency {
        service: dependency.service,
        condition: condition.into(),
        optional: !dependency.required,
        restart: dependency.restart,
    }
}
