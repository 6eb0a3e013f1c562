//! `skep stack allow` and `disallow`.

use skep_ctl_base::{
    errors::{Failure, one_line},
    name_arg::NameArg,
    session::Session,
};
use skep_proto::skep::{GetPolicyRequest, UpdatePolicyRequest};

/// Let the deployers of a stack use more than the defaults, or list what they may
///
/// Exceptions: bind=PATH, bind=PATH:ro, network=NAME, secret=NAME, config=NAME, volume=NAME,
/// port=PORT, port=FIRST-LAST, host=NAME, capability=NAME, image=REPOSITORY, replicas=NUMBER,
/// cpus=NUMBER, memory=SIZE, placement, sysctls, devices, log-drivers, subnets, aliases,
/// proxy-labels, queries, discovery, host-access, registry=HOST:PORT, secret-driver=NAME.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Example:\n  skep stack allow shop network=proxy host=shop.example.org bind=/srv/shop"
)]
pub struct Allow {
    /// Name of the stack, which need not exist yet
    #[arg(add = NameArg::OF_GROUP)]
    stack: String,
    /// Exceptions to add
    #[arg(value_name = "EXCEPTION")]
    exceptions: Vec<String>,
}

/// Remove exceptions of a stack; running tasks stay, but no new ones that need them start
#[derive(Debug, clap::Args)]
pub struct Disallow {
    /// Name of the stack
    #[arg(add = NameArg::OF_GROUP)]
    stack: String,
    /// Exceptions to remove
    #[arg(required = true, value_name = "EXCEPTION")]
    exceptions: Vec<String>,
}

impl Allow {
    pub(crate) async fn run(self, session: Session) -> Result<(), Failure> {
        update(
            session,
            UpdatePolicyRequest { stack: self.stack, add: self.exceptions, remove: Vec::new() },
        )
        .await
    }
}

impl Disallow {
    pub(crate) async fn run(self, session: Session) -> Result<(), Failure> {
        update(
            session,
            UpdatePolicyRequest { stack: self.stack, add: Vec::new(), remove: self.exceptions },
        )
        .await
    }
}

/// Prints the exceptions that the stack has afterwards.
async fn update(mut session: Session, request: UpdatePolicyRequest) -> Result<(), Failure> {
    let connection = &session.connection;
    let policy = if request.add.is_empty() && request.remove.is_empty() {
        connection
            .users()
            .get_policy(connection.request(GetPolicyRequest { stack: request.stack }))
            .await
            .map_err(Failure::call("read the exceptions"))
    } else {
        connection
            .users()
            .update_policy(connection.request(request))
            .await
            .map_err(Failure::call("change the exceptions"))
    };
    let policy = policy?.into_inner();
    policy.warnings.iter().for_each(|warning| eprintln!("Warning: {}", one_line(warning)));
    policy.exceptions.iter().try_for_each(|exception| session.output.line(exception))
}
