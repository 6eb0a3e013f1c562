//! `skep stack files`: the Compose files that the swarm keeps with each deployment.

use std::{collections::BTreeSet, path::Path};

use serde_json::{Value, json};
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    name_arg::NameArg,
    output::{Format, InspectOptions},
    session::Session,
};
use skep_proto::skep::{GetDeploymentFilesRequest, GetDeploymentFilesResponse, ProjectFiles};
use tonic::{Code, Status};

/// Print the Compose files of a deployment, as they were written
///
/// The values of variables and the content of secrets are not printed. Only those who may deploy
/// the stack can read the files. Of several files, each gets a comment with its path.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep stack files shop
  skep stack files --deployment 3 shop compose.yaml")]
pub struct Files {
    /// Number of the deployment in 'skep stack history' [default: the newest]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
    deployment: Option<u64>,
    /// Output format: json, or a template such as '{{.Variables}}' [default: the files' text]
    #[arg(long, value_name = "FORMAT")]
    format: Option<Format>,
    /// Name of the stack
    #[arg(add = NameArg::OF_GROUP)]
    stack: String,
    /// Path of one file in the project [default: all]
    file: Option<String>,
}

/// The files of a deployment.
pub struct Kept {
    pub number: u64,
    pub files: ProjectFiles,
    has_changed_since: bool,
}

/// Reads the files of a deployment, or of the newest one for the number 0.
async fn read(
    connection: &Connection,
    stack: &str,
    number: u64,
) -> Result<GetDeploymentFilesResponse, Status> {
    let request = connection.request(GetDeploymentFilesRequest { stack: stack.to_owned(), number });
    Ok(connection.deployments().get_deployment_files(request).await?.into_inner())
}

/// Returns the files of a deployment, or of the newest one for 0, if the swarm has kept them.
pub async fn find(
    connection: &Connection,
    stack: &str,
    number: u64,
) -> Result<Option<ProjectFiles>, Failure> {
    match read(connection, stack, number).await {
        Ok(reply) => Ok(reply.files),
        Err(status) if matches!(status.code(), Code::NotFound | Code::Unimplemented) => Ok(None),
        Err(status) => Err(Failure::call("read the files of an earlier deployment")(status)),
    }
}

impl Kept {
    /// Gets the files, or says why there are none. Warns if they no longer describe the stack.
    pub async fn get(
        connection: &Connection,
        stack: &str,
        number: Option<u64>,
    ) -> Result<Kept, Failure> {
        let reply = read(connection, stack, number.unwrap_or(0)).await.map_err(|status| {
            match status.code() {
                Code::NotFound => Failure::Invalid(one_line(status.message())),
                Code::Unimplemented => {
                    Failure::Invalid("a stock leader keeps no files; finish the takeover".into())
                }
                _ => Failure::call("read the files")(status),
            }
        })?;
        let GetDeploymentFilesResponse { number, files, has_changed_since } = reply;
        if has_changed_since {
            eprintln!(
                "Warning: the services of {} have changed since deployment {number}, and its files do not have these changes",
                one_line(stack)
            );
        }
        Ok(Kept { number, files: files.unwrap_or_default(), has_changed_since })
    }

    /// Returns the path and the text of each file, with the main files first.
    fn texts(&self) -> Vec<(&String, &String)> {
        let position = |path| self.files.main_paths.iter().position(|main| main == path);
        let mut texts = Vec::from_iter(&self.files.texts);
        texts.sort_by_key(|(path, _)| position(*path).unwrap_or(usize::MAX));
        texts
    }

    fn json(&self, texts: &[(&String, &String)]) -> Value {
        let files = &self.files;
        let shown = texts.iter().map(|(path, text)| {
            json!({ "Path": path, "Content": text, "IsCompose": files.main_paths.contains(path) })
        });
        let declared = files.payloads.iter().map(|origin| Path::new(&origin.file));
        let declared = declared.map(|path| path.strip_prefix(&files.folder).unwrap_or(path));
        let bound = files.bound_paths.iter().filter(|bound| !bound.is_volume);
        let reused = declared.chain(bound.map(|bound| Path::new(&bound.path)));
        let reused = reused.filter_map(Path::to_str).filter(|path| !path.is_empty());
        json!({
            "Deployment": self.number,
            "Kind": if files.is_compose { "project" } else { "stack" },
            "Files": Vec::from_iter(shown),
            "Variables": files.variables,
            "Withheld": files.withheld_paths,
            "HasValues": files.hidden.is_some(),
            "Reused": BTreeSet::from_iter(reused),
            "ChangedSince": self.has_changed_since,
        })
    }
}

impl Files {
    /// Prints the files.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let kept = Kept::get(&session.connection, &self.stack, self.deployment).await?;
        let mut texts = kept.texts();
        if let Some(file) = &self.file {
            let paths = Vec::from_iter(texts.iter().map(|(path, _)| path.as_str())).join(", ");
            texts.retain(|(path, _)| *path == file.trim_start_matches("./"));
            if texts.is_empty() {
                let text = format!("deployment {} has no file {file}; it has {paths}", kept.number);
                return Err(Failure::Invalid(one_line(&text)));
            }
        }
        if let Some(format) = self.format {
            return session.output.inspect(&[kept.json(&texts)], &InspectOptions { format });
        }
        if let [(_, text)] = texts[..] {
            return session.output.raw(text.as_bytes());
        }
        for (path, text) in texts {
            session.output.line(format!("--- # {}", one_line(path)))?;
            session.output.raw(format!("{}\n", text.trim_end_matches('\n')).as_bytes())?;
        }
        Ok(())
    }
}
