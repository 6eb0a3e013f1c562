//! A read-only registry on the loopback address, from which this machine's engine pulls the
//! swarm's images. It stores nothing: `answer` speaks the distribution protocol, and `source` gets
//! each blob from a manager.

mod answer;
mod source;
#[cfg(test)]
mod tests;

use std::{convert::Infallible, sync::Arc, time::Duration};

use skep_objects::images::swarm_images::ADDRESS;
use skep_proto::skep::NodeReport;
use tokio::{net::TcpListener, sync::watch, time::sleep};
use tokio_util::sync::CancellationToken;

pub use self::source::Connections;
use self::source::Managers;

/// The delay between attempts to get the port.
const BIND_INTERVAL: Duration = Duration::from_secs(10);

/// Takes the port at once if it is free, so that the first report says so. Never returns; safe to
/// drop.
pub fn run(
    managers: Connections,
    report: watch::Sender<NodeReport>,
) -> impl Future<Output = ()> + use<> {
    let managers: Arc<dyn Managers> = Arc::new(managers);
    let mut bound = bind(&report);
    async move {
        let listener = loop {
            match bound {
                Ok(listener) => break listener,
                Err(error) => tracing::debug!(%error, "cannot serve images on {ADDRESS}"),
            }
            sleep(BIND_INTERVAL).await;
            bound = bind(&report);
        };
        let answer = move |request| {
            let managers = managers.clone();
            async move { Ok::<_, Infallible>(answer::answer(managers, request).await) }
        };
        skep_listener::serve_with(answer, listener, CancellationToken::new()).await;
    }
}

fn bind(report: &watch::Sender<NodeReport>) -> std::io::Result<TcpListener> {
    let listener = std::net::TcpListener::bind(ADDRESS)?;
    listener.set_nonblocking(true)?;
    let listener = TcpListener::from_std(listener)?;
    report.send_modify(|report| report.serves_images = true);
    Ok(listener)
}
