//! `skep swarm inspect`.

use skep_ctl_base::{errors::Failure, output::InspectOptions, session::Session};
use skep_ctl_operations::cluster::cluster;
use skep_docker_json as shapes;

/// Show details of the swarm, without tokens and keys
#[derive(Debug, clap::Args)]
pub struct Inspect {
    #[command(flatten)]
    options: InspectOptions,
}

impl Inspect {
    /// Prints the cluster.
    pub async fn run(self, mut session: Session) -> Result<(), Failure> {
        let cluster = cluster(&session.connection).await?;
        session.output.inspect(&[shapes::inspect::cluster(&cluster)], &self.options)
    }
}
