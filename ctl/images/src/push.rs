//! `skep image push`.

use std::{fs::File, os::fd::AsFd as _, path::PathBuf};

use skep_ctl_base::{
    errors::{Failure, one_line},
    session::Session,
};
use skep_docker_json::image::ImageReference;
use skep_objects::images::swarm_images::pinned;
use skep_proto::skep::PutSwarmImageRequest;

use crate::{
    archive::Archive,
    blocking, docker,
    platforms::{self, Platforms},
    send::{Sending, Source},
};

/// Send an image to the managers, so that services can run it without a registry
///
/// Only the layers that the swarm lacks are sent. The command ends when a majority of the managers
/// has the image, and prints its name for a service.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep image push --stack shop web:1.4
  skep image push --stack shop --archive web.tar --name web:1.4")]
pub struct Push {
    /// The stack that may run it [default: none, for administrators only]
    #[arg(long, value_name = "STACK")]
    stack: Option<String>,
    /// Its name in the swarm [default: the last part of its own]
    #[arg(long, value_name = "NAME[:TAG]")]
    name: Option<String>,
    /// An OCI archive, or one of 'docker save', in place of an image; '-' reads standard input
    #[arg(long, value_name = "FILE", conflicts_with = "image")]
    archive: Option<PathBuf>,
    /// Show no progress
    #[arg(short, long)]
    quiet: bool,
    /// An image of your Docker
    #[arg(required_unless_present = "archive")]
    image: Option<String>,
}

impl Push {
    pub(super) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let (source, own_name) = match self.archive {
            Some(path) => {
                let archive = blocking(move || Archive::open(open(&path)?)).await?;
                archive.variants()?;
                let name = archive.name();
                (Source::Archive(archive), name)
            }
            None => {
                let name = self.image.unwrap_or_default();
                let image =
                    docker::inspect(&name).await.map_err(|failure| for_file(failure, &name))?;
                (Source::Engine(vec![image]), Some(name))
            }
        };

        let name = self.name.or(own_name).unwrap_or_default();
        let Some(reference) = ImageReference::parse(&name) else {
            let advice = "give the image a name in lower case, such as --name web:1";
            return Err(Failure::Usage(advice.into()));
        };
        let tag = reference.tag.unwrap_or("latest");
        let request = PutSwarmImageRequest {
            stack: self.stack.unwrap_or_default(),
            name: reference.path.rsplit('/').next().unwrap_or_default().to_owned(),
            tag: tag.to_owned(),
            ..Default::default()
        };

        let connection = &session.connection;
        let platforms = Platforms::of(&platforms::nodes(connection).await?);
        let sending = Sending { connection, request, source, platforms, is_quiet: self.quiet };
        let image = sending.run().await?;
        session.output.line(pinned(&image, tag))?;
        Ok(())
    }
}

fn open(path: &std::path::Path) -> Result<File, Failure> {
    let file = if path.as_os_str() == "-" {
        std::io::stdin().as_fd().try_clone_to_owned().map(File::from)
    } else {
        File::open(path)
    };
    file.map_err(|source| Failure::Input { what: one_line(&path.display().to_string()), source })
}

fn for_file(failure: Failure, name: &str) -> Failure {
    if std::path::Path::new(name).is_file() {
        return Failure::Usage(format!("{} is a file; send it with --archive", one_line(name)));
    }
    failure
}
