//! Reads the objects that one manager stores, whichever manager leads.
//!
//! On its control socket a manager forwards reads to the leader. On its address for other nodes it
//! answers them itself, if the caller has a manager's certificate. This holds for stock managers
//! and `skepd`.

use std::{path::Path, time::Duration};

use skep_ca::{
    CertificateFolder, Clock, KeyFile, PeerName, SecurityConfig,
    connect::{self, ConnectError},
    key_file::KeyFileState,
};
use skep_proto::swarmkit::{
    ListClustersRequest, ListConfigsRequest, ListNetworksRequest, ListNodesRequest,
    ListSecretsRequest, ListServicesRequest, ListTasksRequest, control_client::ControlClient,
};
use tonic::{Request, Status, transport::Channel};

use crate::{
    described::{Described, differences},
    wait::{self, NotInTime},
};

/// Timeout of a call. A stock manager without a leader may need more than 20 s.
const CALL_LIMIT: Duration = Duration::from_secs(60);
/// Timeout for replicas to become equal: a manager that was away has to catch up first.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(90);
/// Maximum number of printed differences.
const SHOWN_MAX: usize = 20;
/// Fields that change without a write or with every write, and address pools, for which some
/// managers show the default.
const CHANGING_FIELDS: &[&str] =
    &["meta", "timestamp", "applied_at", "manager_status", "default_address_pool"];

/// The certificate and key in a state folder: that of `skepd`, or `swarm` in the folder of an
/// engine.
///
/// # Panics
/// If they are missing or encrypted.
pub fn identity(state: &Path) -> SecurityConfig {
    let folder = CertificateFolder::below(state);
    let clock = Clock::system();
    let root = folder.read_root(clock.now()).unwrap().expect("the node has a root certificate");
    let KeyFileState::Open(key_file) = KeyFile::open(&folder).unwrap() else {
        panic!("the key in {} is missing or sealed", state.display());
    };
    SecurityConfig::new(root, key_file.credentials(), clock).unwrap()
}

/// A client for the manager at `addr` that reads its own replica. `identity` can be that of any
/// manager of the swarm.
pub async fn control(
    identity: &SecurityConfig,
    addr: &str,
) -> Result<ControlClient<Channel>, ConnectError> {
    let dial = connect::Dial::new(identity.client_config(), PeerName::Manager);
    let channel = dial.connect(addr).await?;
    Ok(ControlClient::new(channel).max_decoding_message_size(usize::MAX))
}

/// All objects, field by field, without empty fields, versions and times. The managers remove
/// secrets and keys.
pub async fn objects(control: &ControlClient<Channel>) -> Result<Described, Status> {
    let mut control = control.clone();
    let mut described = Described::default();
    macro_rules! add {
        ($($call:ident $request:ident $field:ident;)*) => {$(
            let mut request = Request::new($request::default());
            request.set_timeout(CALL_LIMIT);
            for object in control.$call(request).await?.into_inner().$field {
                described.add(&format!("{} {}", stringify!($field), object.id), &object);
            }
        )*};
    }
    add! {
        list_clusters ListClustersRequest clusters;
        list_nodes ListNodesRequest nodes;
        list_networks ListNetworksRequest networks;
        list_services ListServicesRequest services;
        list_tasks ListTasksRequest tasks;
        list_secrets ListSecretsRequest secrets;
        list_configs ListConfigsRequest configs;
    }
    Ok(described.without(CHANGING_FIELDS).without_empty())
}

/// Waits until the managers at these addresses have the same objects, and returns them.
pub async fn wait_until_same(
    identity: &SecurityConfig,
    addrs: &[String],
) -> Result<Described, NotInTime> {
    wait::until("the managers to hold the same objects", CATCH_UP_LIMIT, async || {
        let mut first: Option<(&str, Described)> = None;
        for addr in addrs {
            let control = control(identity, addr).await.map_err(|e| format!("{addr}: {e}"))?;
            let held = objects(&control).await.map_err(|e| format!("{addr}: {e}"))?;
            let Some((first_addr, expected)) = &first else {
                first = Some((addr, held));
                continue;
            };
            let mut found = differences(expected, &held, &[]);
            if !found.is_empty() {
                let count = found.len();
                found.truncate(SHOWN_MAX);
                let found = found.join("\n");
                return Err(format!("{count} differences of {first_addr} and {addr}:\n{found}"));
            }
        }
        first.map(|(_, held)| held).ok_or_else(|| "no manager was named".to_owned())
    })
    .await
}
