//! The state that the swarm stores for a project: its record, its variables and the files of its
//! volumes.

use std::collections::BTreeMap;

use skep_compose::Context;
use skep_ctl_base::{connect::Connection, errors::Failure};
use skep_ctl_operations::cluster::manager_support;
use skep_proto::skep::{
    GetProjectRequest, GetProjectResponse, ManagerSupport, ProjectRecord, project_record::Folder,
};
use tonic::{Code, Status};

/// The variables that say where a project is and what it is called. They belong to the client.
pub const LOCAL_VARIABLES: [&str; 7] = [
    "COMPOSE_DISABLE_ENV_FILE",
    "COMPOSE_ENV_FILES",
    "COMPOSE_FILE",
    "COMPOSE_PATH_SEPARATOR",
    "COMPOSE_PROJECT_NAME",
    "HOME",
    "PWD",
];

#[derive(Default)]
pub struct StoredProject {
    /// `None` under a stock leader.
    found: Option<GetProjectResponse>,
    /// Whether each manager that can become the leader runs Skep.
    pub has_only_skep_managers: bool,
}

impl StoredProject {
    pub async fn read(
        connection: &Connection,
        stack: &str,
        folder_id: &str,
    ) -> Result<StoredProject, Failure> {
        let (found, support) =
            tokio::join!(get(connection, stack, folder_id), manager_support(connection));
        match found {
            Ok(found) => Ok(StoredProject {
                found: Some(found),
                has_only_skep_managers: support? == ManagerSupport::All,
            }),
            // The deployment of a user without rights is refused with a better message.
            Err(status)
                if matches!(status.code(), Code::Unimplemented | Code::PermissionDenied) =>
            {
                Ok(StoredProject::default())
            }
            Err(status) => Err(Failure::call(format!("read the project {stack}"))(status)),
        }
    }

    /// Returns the stored variables, except those that apply only to the local machine.
    pub fn variables(&self) -> BTreeMap<String, String> {
        let stored = self.found.as_ref().and_then(|found| found.variables.clone());
        let mut values = stored.unwrap_or_default().values;
        values.retain(|name, _| !LOCAL_VARIABLES.contains(&name.as_str()));
        values
    }

    pub fn record(&self) -> Option<&ProjectRecord> {
        self.found.as_ref()?.record.as_ref()
    }

    /// Returns the folder whose paths the services mount in place, if there is one.
    pub fn in_place(&self) -> Option<Folder> {
        self.record()?.in_place.clone()
    }

    /// Returns the stack that was deployed from the same folder, if this stack is new.
    pub fn stack_of_folder(&self) -> Option<&str> {
        Some(self.found.as_ref()?.stack_of_folder.as_str()).filter(|stack| !stack.is_empty())
    }

    /// Builds the part of a translation's context that comes from the stored project.
    pub fn context(&self) -> Context {
        let Some(found) = &self.found else {
            return Context { has_stock_managers: true, ..Context::default() };
        };
        let mut record = found.record.clone().unwrap_or_default();
        if record.salt.is_empty() {
            record.salt = rand::random::<[u8; 16]>().to_vec().into();
        }
        if let Some(adoption) = &mut record.adoption {
            adoption.is_under_way = false;
        }
        let lists = found.volume_files.iter().map(|list| (list.volume.clone(), list.clone()));
        Context {
            record,
            volume_files: Some(lists.collect()),
            has_stock_managers: !self.has_only_skep_managers,
            ipvs: found.ipvs.unwrap_or_default(),
            project_network: found.project_network.clone().unwrap_or_default(),
            has_plain_workers: found.has_plain_workers,
            newest_engine: Some(found.newest_engine).filter(|version| *version != 0),
            ..Context::default()
        }
    }
}

/// Fetches the stored variables of a stack.
pub async fn variables(
    connection: &Connection,
    stack: &str,
) -> Result<BTreeMap<String, String>, Failure> {
    Ok(StoredProject::read(connection, stack, "").await?.variables())
}

pub async fn get(
    connection: &Connection,
    stack: &str,
    folder_id: &str,
) -> Result<GetProjectResponse, Status> {
    let request = GetProjectRequest { stack: stack.to_owned(), folder_id: folder_id.to_owned() };
    Ok(connection.deployments().get_project(connection.request(request)).await?.into_inner())
}
