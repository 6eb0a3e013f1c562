//! `skep swarm update`.

use std::time::Duration;

use skep_ctl_base::{errors::Failure, input::wire_duration, session::Session};
use skep_ctl_operations::cluster::{cluster, set_fast_timing, update_cluster};
use skep_input::duration::duration_text;
use skep_objects::{
    cluster::{PROMETHEUS_URL_LABEL, STICKY_DEFAULT_LABEL, SWARM_CRONJOB_LABEL},
    images::{
        auto_update::CHECKS_LABEL,
        image_cleanup::{self, ImageCleanup},
        swarm_images::{QUOTA_LABEL, parse_quota},
    },
    network::encryption,
};
use skep_proto::{
    dead_managers::DEAD_AFTER_LABEL,
    lost_nodes::{AT_ONCE_LABEL, NodeShare, PER_MINUTE_LABEL},
    swarmkit::{ClusterSpec, ExternalCa, KeyRotation},
};

use super::{ca::external_ca, unlock_key};

/// Update the settings of the swarm
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep swarm update --task-history-limit 3 --cert-expiry 720h")]
#[command(override_usage = "skep swarm update <OPTIONS>")]
#[group(required = true, multiple = true)]
pub struct Update {
    /// Require an unlock key to restart managers
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", value_parser = skep_objects::labels::boolean)]
    autolock: Option<bool>,
    /// Heartbeat interval of nodes
    #[arg(long, value_name = "DURATION", value_parser = skep_input::duration::duration)]
    dispatcher_heartbeat: Option<Duration>,
    /// Number of tasks to keep in the history of each slot
    #[arg(long, value_name = "NUMBER")]
    task_history_limit: Option<i64>,
    /// Remove the images of old tasks from a node whose disk is this full; on is 80% [default: on,
    /// but off in swarms from before 0.6]
    #[arg(long, value_name = "on|off|PERCENT")]
    image_cleanup: Option<ImageCleanup>,
    /// Ask the registries once a day whether the tags of services have new images [default: true]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", value_parser = skep_objects::labels::boolean)]
    update_checks: Option<bool>,
    /// Space for the images that the managers keep, on each of them [default: 20G]
    #[arg(long, value_name = "SIZE", value_parser = parse_quota)]
    image_quota: Option<u64>,
    /// Encrypt new overlay networks; false also lets public machines join plain ones [default: true
    /// if overlay traffic uses a public address]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", value_parser = skep_objects::labels::boolean)]
    encrypt_networks: Option<bool>,
    /// Make all replicated services with local data sticky, or with false only those with the label
    #[arg(long, help_heading = "Services", value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", value_parser = skep_objects::labels::boolean)]
    sticky_default: Option<bool>,
    /// Schedule services by the labels of swarm-cronjob; remove swarm-cronjob first, or jobs run
    /// twice
    #[arg(long, help_heading = "Services", value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", value_parser = skep_objects::labels::boolean)]
    swarm_cronjob: Option<bool>,
    /// Prometheus for the queries of canaries, as the managers reach it; '' for none
    #[arg(long, help_heading = "Services", value_name = "URL")]
    prometheus_url: Option<String>,
    /// Validity period of node certificates
    #[arg(long, help_heading = "Certificates", value_name = "DURATION", value_parser = skep_input::duration::duration)]
    cert_expiry: Option<Duration>,
    /// External CA: protocol=cfssl,url=URL[,cacert=FILE]; can be repeated
    #[arg(long, help_heading = "Certificates", value_name = "SPEC")]
    external_ca: Vec<String>,
    /// Time after which an unreachable manager is demoted, if the swarm then tolerates more
    /// failures; 0 for never [default: 0; 24h is a good value]
    #[arg(long, help_heading = "Lost nodes and managers", value_name = "DURATION", value_parser = skep_input::duration::duration)]
    dead_manager_after: Option<Duration>,
    /// Number or share of nodes that may be declared down at once; 100% allows all [default: 5%, at
    /// least 10]
    #[arg(long, help_heading = "Lost nodes and managers", value_name = "NUMBER|PERCENT")]
    lost_nodes_at_once: Option<NodeShare>,
    /// Number or share of nodes that may follow each minute [default: 1%]
    #[arg(long, help_heading = "Lost nodes and managers", value_name = "NUMBER|PERCENT")]
    lost_nodes_per_minute: Option<NodeShare>,
    /// Number of old snapshots to keep
    #[arg(long, help_heading = "Raft group", value_name = "NUMBER")]
    max_snapshots: Option<u64>,
    /// Minimum number of log entries between snapshots
    #[arg(long, help_heading = "Raft group", value_name = "ENTRIES")]
    snapshot_interval: Option<u64>,
    /// Allow stock SwarmKit managers as members; failover then takes 10 to 20 seconds instead of 2
    #[arg(long, help_heading = "Raft group", value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", value_parser = skep_objects::labels::boolean)]
    swarmkit_compatible_raft: Option<bool>,
}

impl Update {
    /// Makes the changes.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let Session { connection, output } = &mut session;
        let external =
            self.external_ca.iter().map(|s| external_ca(s)).collect::<Result<Vec<_>, _>>()?;
        let before = cluster(connection).await?;
        let encryption = before.spec.and_then(|s| s.encryption_config).unwrap_or_default();
        let locks = self.autolock == Some(true) && !encryption.auto_lock_managers;

        update_cluster(connection, KeyRotation::default(), |spec| self.apply(spec, &external))
            .await?;
        output.line("Swarm updated.")?;
        if self.max_snapshots.is_some() {
            eprintln!(
                "Warning: --max-snapshots applies only to stock managers; Skep keeps the newest two snapshots"
            );
        }
        if locks {
            let key = unlock_key::changed(connection, "", false).await?;
            output.line("")?;
            unlock_key::print_instructions(output, &key)?;
        }
        Ok(())
    }

    fn apply(&self, spec: &mut ClusterSpec, external: &[ExternalCa]) {
        if let Some(lock) = self.autolock {
            spec.encryption_config.get_or_insert_default().auto_lock_managers = lock;
        }
        if let Some(expiry) = self.cert_expiry {
            let config = spec.ca_config.get_or_insert_default();
            config.node_cert_expiry = Some(wire_duration(expiry));
        }
        if !external.is_empty() {
            spec.ca_config.get_or_insert_default().external_cas = external.to_vec();
        }
        if let Some(period) = self.dispatcher_heartbeat {
            let config = spec.dispatcher.get_or_insert_default();
            config.heartbeat_period = Some(wire_duration(period));
        }

        // Skep's own settings are stored as labels of the cluster.
        if let Some(after) = self.dead_manager_after {
            let labels = &mut spec.annotations.get_or_insert_default().labels;
            match after {
                Duration::ZERO => labels.remove(DEAD_AFTER_LABEL),
                after => labels.insert(DEAD_AFTER_LABEL.to_owned(), duration_text(after)),
            };
        }
        let settings = [
            (AT_ONCE_LABEL, self.lost_nodes_at_once.map(|share| share.to_string())),
            (PER_MINUTE_LABEL, self.lost_nodes_per_minute.map(|share| share.to_string())),
            (STICKY_DEFAULT_LABEL, self.sticky_default.map(|is_on| is_on.to_string())),
            (SWARM_CRONJOB_LABEL, self.swarm_cronjob.map(|is_on| is_on.to_string())),
            (PROMETHEUS_URL_LABEL, self.prometheus_url.clone()),
            (image_cleanup::LABEL, self.image_cleanup.map(|setting| setting.to_string())),
            (CHECKS_LABEL, self.update_checks.map(|is_on| is_on.to_string())),
            (encryption::LABEL, self.encrypt_networks.map(|is_on| is_on.to_string())),
            (QUOTA_LABEL, self.image_quota.map(|bytes| bytes.to_string())),
        ];
        for (label, value) in settings {
            let Some(value) = value else { continue };
            spec.annotations.get_or_insert_default().labels.insert(label.to_owned(), value);
        }

        if let Some(limit) = self.task_history_limit {
            spec.orchestration.get_or_insert_default().task_history_retention_limit = limit;
        }
        if let Some(kept) = self.max_snapshots {
            spec.raft.get_or_insert_default().keep_old_snapshots = kept;
        }
        if let Some(entries) = self.snapshot_interval {
            spec.raft.get_or_insert_default().snapshot_interval = entries;
        }
        if let Some(compatible) = self.swarmkit_compatible_raft {
            set_fast_timing(spec, !compatible);
        }
    }
}
