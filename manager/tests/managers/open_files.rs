//! Other machines cannot use up a manager's file descriptors and lock out its operator.

use skep_proto::skep::{GetStatusRequest, daemon_client::DaemonClient};
use skep_testkit::skepd_process::{PROCESS_LIMIT, Skepd, SkepdOptions};
use tokio::{net::TcpStream, time::timeout};

use crate::managers::support::{create_surely, skepd};

/// Enough for a single manager.
const OPEN_FILES_MAX: u64 = 160;
/// Fewer than the manager keeps for its own use.
const OPERATORS: usize = 20;

mod timed {
    use super::*;

    #[tokio::test]
    async fn a_manager_answers_its_operator_despite_many_connections() {
        let mut options = SkepdOptions::new(skepd(), "manager-1");
        options.open_files_max = Some(OPEN_FILES_MAX);
        let manager = Skepd::start(options).await.unwrap();
        manager.init().await.unwrap();
        let connecting = (0..2 * OPEN_FILES_MAX).map(|_| TcpStream::connect(manager.addr()));
        let connections = futures::future::join_all(connecting).await;

        manager
            .wait_for("to have taken what it takes", PROCESS_LIMIT, async |manager| {
                let open = manager.open_files().map_err(|error| error.to_string())?;
                if open >= OPEN_FILES_MAX / 2 {
                    Ok(())
                } else {
                    Err(format!("{open} files are open"))
                }
            })
            .await
            .unwrap();

        let mut operators = Vec::new();
        for number in 0..OPERATORS {
            let channel = skep_ca::connect::unix(&manager.control());
            let mut daemon = DaemonClient::new(channel);
            let answer = timeout(PROCESS_LIMIT / 10, daemon.get_status(GetStatusRequest {})).await;
            assert!(matches!(answer, Ok(Ok(_))), "operator {number}: {answer:?}");
            operators.push(daemon);
        }
        create_surely(&manager, "written").await;
        drop(connections);
    }
}
