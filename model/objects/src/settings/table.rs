//! The table of settings. After a change, rewrite `docs/reference/labels.md`:
//! `SKEP_REWRITE_DOCS=1 cargo test -p skep-objects`.
//!
//! A row begins with `CONSTANT = label, field: type = parser`. [`Setting`] explains the columns.

use std::time::Duration;

use ipnet::IpNet;
use skep_proto::{
    local_data::LOCAL_DATA_LABEL,
    lost_nodes::{LOST_AFTER_LABEL, NodeShare},
    moves::{MAX_UNAVAILABLE_LABEL, REBALANCE_LABEL},
    skep::backup_run::Mode,
    swarmkit::{Cluster, Service, ServiceSpec},
};

use super::{
    CliOption, CpuTarget, Overlap, Setting, Value,
    ValueForm::{Named, SignedNumber, Switch},
    parse,
    row::settings,
};
use crate::{
    backups::{self, Retention},
    https::{
        self,
        https_route::{self, Backend, Redirect},
    },
    images::auto_update,
    labels::InvalidLabel,
    service::{cron::is_scheduled, is_job},
    volumes::sticky::is_sticky_in,
};

settings! {
    API_ROLE = "skep.api-role", api_role: () = parse::api_role {
        help: "Limit a mount of Docker's socket to this role",
        form: Named("discovery"),
        without_skep: "get no answers on their Docker socket, and after a restart one with all \
            rights",
    }

    HTTPS = "skep.https", https: Vec<https::Site> = https::parse_sites {
        help: "Serve these host names, or paths of them, over HTTPS from this port of the containers",
        form: Named("NAME[:PORT][/PATH],…"),
        option: option("https", "HTTPS"),
        validate: Some(|settings| settings.check_https()),
        without_skep: "get no renewed certificates, and lose their route when a task is replaced",
    }
    HTTPS_STRIP = "skep.https-strip", https_strip: bool = parse::boolean {
        help: "Remove the path of skep.https from each request",
        form: Switch,
        option: option("https-strip", "HTTPS"),
        needs: Some(names::HTTPS),
        validate: Some(route_options),
    }
    HTTPS_REDIRECT = "skep.https-redirect", https_redirect: Vec<Redirect> = https_route::parse_redirects {
        help: "Redirect these host names permanently, with path and query",
        form: Named("FROM=TO,…"),
        option: option("https-redirect", "HTTPS"),
        needs: Some(names::HTTPS),
        validate: Some(route_options),
    }
    HTTPS_PASSWORD = "skep.https-password", https_password: String = https_route::parse_secret_name {
        help: "Ask visitors for a password from this secret, which has the lines of htpasswd",
        form: Named("SECRET"),
        option: option("https-password", "HTTPS"),
        needs: Some(names::HTTPS),
        validate: Some(route_options),
    }
    HTTPS_ALLOW = "skep.https-allow", https_allow: Vec<IpNet> = https_route::parse_allowed {
        help: "Refuse visitors that connect from other addresses or networks than these",
        form: Named("ADDRESS,…"),
        option: option("https-allow", "HTTPS"),
        needs: Some(names::HTTPS),
        validate: Some(route_options),
    }
    HTTPS_STICKY = "skep.https-sticky", https_sticky: bool = parse::boolean {
        help: "Keep each visitor at one task, with a cookie",
        form: Switch,
        option: option("https-sticky", "HTTPS"),
        needs: Some(names::HTTPS),
        validate: Some(route_options),
    }
    HTTPS_BACKEND = "skep.https-backend", https_backend: Backend = https_route::parse_backend {
        help: "Protocol of the containers; h2c is HTTP/2 without TLS",
        form: Named("http|h2c"),
        default: "http",
        option: option("https-backend", "HTTPS"),
        needs: Some(names::HTTPS),
        validate: Some(route_options),
    }
    HTTPS_CHECK = "skep.https-check", https_check: Option<String> = https::check_path {
        help: "Request this path to check the service's host names through each proxy",
        form: Named("PATH|off"),
        default: "/",
    }
    STICKY = "skep.sticky", sticky: bool = parse::boolean {
        help: "Keep each slot on the node that has its data",
        form: Switch,
        option: option("sticky", "Placement"),
        used_if: Some(is_sticky),
        without_skep: "are not sticky, and a task may start without its data; first add a \
            constraint on the node",
    }

    DATA_GROUP = "skep.data-group", data_group: String = parse::text {
        help: "Run all tasks of the stack's services with this value on the one node that has \
            their data",
        form: Named("NAME"),
        validate: Some(crate::volumes::data_group::check),
        without_skep: "may run on different nodes, each with its own copy of the data; first \
            add a constraint on the node",
    }

    COMPOSE = "skep.compose", compose: bool = parse::boolean {
        help: "Give bind mounts and the restart condition on-failure the meaning that they have \
            in Compose; set by skep up",
        form: Switch,
        without_skep: "may get a node that lacks their host paths, and are no longer protected \
            from docker stack deploy",
    }
    MIN_ENGINE = "skep.min-engine", min_engine: u32 = parse::engine_version {
        help: "Run only on this major version of Docker Engine or a newer one; set by skep up for \
            fields that older ones ignore",
        form: Named("NUMBER"),
        without_skep: "may run on an older engine",
    }

    LOCAL_PORTS = "skep.local-ports", local_ports: Vec<crate::network::local_ports::LocalPort> = crate::network::local_ports::parse {
        help: "Ports that are open on one address of the task's node, such as 127.0.0.1:8080:80; \
            set by skep up",
        form: Named("ADDRESS:PORT:TARGET[/udp],…"),
        without_skep: "lose their ports on one address",
    }

    LOCAL_DATA = LOCAL_DATA_LABEL, local_data: () = parse::local_data {
        help: "Let tasks move without their local data",
        form: Named("disposable"),
    }

    LOST_AFTER = LOST_AFTER_LABEL, lost_after: Duration = parse::duration {
        help: "Time for which a node must be down before its tasks are replaced",
        form: Named("DURATION"),
        without_skep: "have their tasks replaced as soon as a node is down",
    }

    MAX_UNAVAILABLE = MAX_UNAVAILABLE_LABEL, max_unavailable: NodeShare = parse::tasks {
        help: "Tasks that may be away at a time because they move, in place of the update's \
            parallelism",
        form: Named("NUMBER|SHARE"),
        without_skep: "have no limit on the tasks that a drain stops at a time",
    }

    REBALANCE = REBALANCE_LABEL, rebalance: () = parse::rebalance {
        help: "Spread the tasks evenly again when nodes have come back",
        form: Named("on-return"),
        without_skep: "are not spread evenly again when nodes have come back",
    }

    DRAIN_DELAY = "skep.drain-delay", drain_delay: Duration = parse::drain_delay {
        help: "Time for which proxies see a task as stopped before a planned stop",
        form: Named("DURATION"),
        default: "5s",
        default_when: "with skep.https",
        option: option("drain-delay", "Updates"),
        validate: Some(|settings| settings.leaving_time().map(drop)),
        without_skep: "have no drain delay",
    }

    PREPARE_FIRST = "skep.prepare-first", prepare_first: bool = parse::boolean {
        help: "In a stop-first update, keep the old task running until the new one has a node and \
            its image",
        form: Switch,
        default: "true",
        option: option("prepare-first", "Updates"),
    }

    RESTORE_LAST_GOOD = "skep.restore-last-good", restore_last_good: bool = parse::boolean {
        help: "While an update is paused, start the last spec that ran well in a slot whose new \
            task has failed. Without the label it does, unless a new image has run on the \
            service's data",
        form: Switch,
    }

    PROGRESS_DEADLINE = "skep.progress-deadline", progress_deadline: Duration = parse::duration {
        help: "Fail an update after this time without progress; 0 for never",
        form: Named("DURATION"),
        default: "10m",
        default_when: "with canaries",
        option: option("progress-deadline", "Updates"),
        without_skep: "have no progress deadline",
    }

    CANARY = "skep.canary", canary: Vec<NodeShare> = parse::steps {
        help: "Hold updates at this many tasks, or at steps such as 10%,50%; '' for no canaries",
        form: Named("STEPS"),
        option: option("canary", "Canaries"),
        validate: Some(canaries),
        without_skep: "have no canaries, and each restarted task gets the new spec; first \
            promote or abort those that run",
    }

    CANARY_PROMOTE_AFTER = "skep.canary.promote-after", canary_promote_after: Duration = parse::duration {
        help: "Promote each step when its canaries have been healthy for this time",
        form: Named("DURATION"),
        option: option("canary-promote-after", "Canaries"),
        needs: Some(names::CANARY),
        validate: Some(canaries),
    }

    CANARY_QUERY = "skep.canary.query", canary_query: String = parse::text {
        help: "Prometheus query that gates each step",
        form: Named("QUERY"),
        option: option("canary-query", "Canaries"),
        needs: Some(names::CANARY),
        validate: Some(|settings| settings.check_canary_query()),
    }

    CANARY_MIN = "skep.canary.min", canary_min: f64 = parse::number {
        help: "Lowest result of the query that passes",
        form: SignedNumber,
        option: option("canary-min", "Canaries"),
        needs: Some(names::CANARY_QUERY),
        validate: Some(canaries),
    }

    CANARY_MAX = "skep.canary.max", canary_max: f64 = parse::number {
        help: "Highest result of the query that passes",
        form: SignedNumber,
        option: option("canary-max", "Canaries"),
        needs: Some(names::CANARY_QUERY),
        validate: Some(canaries),
    }

    AUTOSCALE_MIN = "skep.autoscale.min", autoscale_min: u64 = parse::replicas {
        help: "Fewest replicas",
        form: Named("NUMBER"),
        default: "1",
        option: option("autoscale-min", "Autoscaling"),
        needs: Some(names::AUTOSCALE_MAX),
        validate: Some(autoscaling),
    }

    AUTOSCALE_MAX = "skep.autoscale.max", autoscale_max: u64 = parse::replicas {
        help: "Most replicas; turns autoscaling on, and '' off",
        form: Named("NUMBER"),
        option: option("autoscale-max", "Autoscaling"),
        validate: Some(autoscaling),
        without_skep: "are not autoscaled, and keep their replicas until the next deployment",
    }

    AUTOSCALE_CPU = "skep.autoscale.cpu", autoscale_cpu: CpuTarget = parse::cpu_target {
        help: "CPU that each task should use: a share of its reservation such as 70%, or CPUs \
            such as 0.5",
        form: Named("SHARE|CPUS"),
        option: option("autoscale-cpu", "Autoscaling"),
        needs: Some(names::AUTOSCALE_MAX),
        validate: Some(autoscaling),
    }

    AUTOSCALE_QUERY = "skep.autoscale.query", autoscale_query: String = parse::text {
        help: "Prometheus query for the load of the whole service",
        form: Named("QUERY"),
        option: option("autoscale-query", "Autoscaling"),
        needs: Some(names::AUTOSCALE_MAX),
        validate: Some(autoscaling),
    }

    AUTOSCALE_TARGET = "skep.autoscale.target", autoscale_target: f64 = parse::positive_number {
        help: "Part of the query's result that each task should take",
        form: Named("NUMBER"),
        option: option("autoscale-target", "Autoscaling"),
        needs: Some(names::AUTOSCALE_QUERY),
        validate: Some(autoscaling),
    }

    AUTOSCALE_DOWN_AFTER = "skep.autoscale.down-after", autoscale_down_after: Duration = parse::down_after {
        help: "Time for which the load must be low before tasks are removed",
        form: Named("DURATION"),
        default: "5m",
        option: option("autoscale-down-after", "Autoscaling"),
        needs: Some(names::AUTOSCALE_MAX),
        validate: Some(autoscaling),
    }

    PRE_START = "skep.pre-start", pre_start: String = parse::text {
        help: "The job is a step of this service; set for pre_start in a Compose file",
        form: Named("SERVICE"),
    }

    PRE_START_DONE = "skep.pre-start.done", pre_start_done: String = parse::text {
        help: "The steps that run before the service gets this spec; set by deployments",
        form: Named("DIGEST,…"),
    }

    RUN = "skep.run", run: String = parse::text {
        help: "The job is a one-off task of this service, and is removed when its client has gone; \
            set by skep run",
        form: Named("SERVICE"),
        validate: Some(|settings| settings.check_run()),
    }

    DATA_SLOT = "skep.data-slot", data_slot: u64 = parse::slot {
        help: "The step or one-off task uses the data of this slot of its service",
        form: Named("0|1"),
    }

    // `skep-cron` parses schedules and time zones, so that only the daemon needs its libraries.
    CRON = "skep.cron", cron: String = parse::text {
        help: "Run the job on this schedule, such as '0 3 * * *', and not when it is created or \
            updated",
        form: Named("SCHEDULE"),
        option: option("cron", "Schedule"),
        used_if: Some(|_, service| is_scheduled(service) && is_job(service)),
        without_skep: "have no schedule, and run at each update; one that has never run or has \
            timed out runs at once",
    }

    CRON_TIME_ZONE = "skep.cron.time-zone", cron_time_zone: String = parse::text {
        help: "Time zone of the schedule",
        form: Named("ZONE"),
        default: "UTC",
        option: option("cron-time-zone", "Schedule"),
        needs: Some(names::CRON),
    }

    CRON_OVERLAP = "skep.cron.overlap", cron_overlap: Overlap = parse::overlap {
        help: "Action at a due time while a run has not ended",
        form: Named("skip|replace|queue"),
        default: "skip",
        option: option("cron-overlap", "Schedule"),
        needs: Some(names::CRON),
    }

    CRON_MAX_LATENESS = "skep.cron.max-lateness", cron_max_lateness: Duration = parse::time_limit {
        help: "Time after a due time in which its run may still start",
        form: Named("DURATION"),
        default: "1h",
        option: option("cron-max-lateness", "Schedule"),
        needs: Some(names::CRON),
    }

    CRON_TIMEOUT = "skep.cron.timeout", cron_timeout: Duration = parse::duration {
        help: "Stop a run after this time",
        form: Named("DURATION"),
        option: option("cron-timeout", "Schedule"),
        needs: Some(names::CRON),
    }

    CRON_SUSPEND = "skep.cron.suspend", cron_suspend: bool = parse::boolean {
        help: "Ignore due times; --cron-suspend=false resumes",
        form: Switch,
        option: option("cron-suspend", "Schedule"),
        needs: Some(names::CRON),
    }
    BACKUP = "skep.backup", backup: bool = parse::boolean {
        help: "Count each good run as a backup of the volumes that the job mounts read-only",
        form: Switch,
        option: option("backup", "Schedule"),
        needs: Some(names::CRON),
        validate: Some(|settings| settings.check_backup()),
        without_skep: "may run on another node than their volumes, and save empty ones",
    }
    STOP_VOLUME_USERS = "skep.stop-volume-users", stop_volume_users: Duration = parse::duration {
        help: "Stop the other tasks that use the job's volumes while it runs, for at most this time",
        form: Named("DURATION"),
        option: option("stop-volume-users", "Schedule"),
        validate: Some(|settings| settings.stop_limit().map(drop)),
        without_skep: "run while other tasks use their volumes",
    }

    VOLUME_BACKUP = "skep.volume-backup", volume_backup: Option<Mode> = backups::parse_mode {
        help: "Back up the volumes and host paths to the swarm's repository: their files while the \
            tasks run, with a short pause or stop, or as a dump; makes the service sticky",
        form: Named("files|pause|stop|postgres|mysql|mariadb|command|off"),
        option: option("volume-backup", "Backups"),
        validate: Some(volume_backups),
        used_if: Some(|_, service| backup_mode(service).is_some() && !has_dump_command(service)),
        without_skep: "get no backups of their volumes",
    }

    VOLUME_BACKUP_COMMAND = "skep.volume-backup.command", volume_backup_command: String = parse::text {
        help: "Run this shell command in the task, and back up its output if it exits with 0",
        form: Named("COMMAND"),
        option: option("volume-backup-command", "Backups"),
        validate: Some(volume_backups),
        used_if: Some(|_, service| backup_mode(service).is_some() && has_dump_command(service)),
        without_skep: "get no backups of their command's output",
    }

    VOLUME_BACKUP_DUMP_OF = "skep.volume-backup.dump-of", volume_backup_dump_of: Vec<String> = backups::parse_targets {
        help: "Mounts whose data the dump has; the other ones are then saved as files",
        form: Named("PATH,…"),
        option: option("volume-backup-dump-of", "Backups"),
        validate: Some(volume_backups),
    }

    VOLUME_BACKUP_SCHEDULE = "skep.volume-backup.schedule", volume_backup_schedule: String = parse::text {
        help: "Schedule of the backups, in UTC unless it begins with CRON_TZ=ZONE; hourly with pause, and for quick backups in the same stack",
        form: Named("SCHEDULE"),
        default: "0 3 * * *",
        option: option("volume-backup-schedule", "Backups"),
        validate: Some(volume_backups),
    }

    VOLUME_BACKUP_KEEP = "skep.volume-backup.keep", volume_backup_keep: Retention = Retention::parse {
        help: "Backups to keep: counts for last, hourly, daily, weekly, monthly and yearly; hourly defaults add hourly=24",
        form: Named("COUNTS"),
        default: "last=3,daily=7,weekly=4,monthly=6",
        option: option("volume-backup-keep", "Backups"),
        validate: Some(volume_backups),
    }

    VOLUME_BACKUP_ONLY = "skep.volume-backup.only", volume_backup_only: Vec<String> = backups::parse_targets {
        help: "Back up only the mounts at these paths, instead of all writable ones",
        form: Named("PATH,…"),
        option: option("volume-backup-only", "Backups"),
        validate: Some(volume_backups),
    }

    VOLUME_BACKUP_TIMEOUT = "skep.volume-backup.timeout", volume_backup_timeout: Duration = parse::time_limit {
        help: "Fail a backup after this time",
        form: Named("DURATION"),
        default: "12h",
        option: option("volume-backup-timeout", "Backups"),
        validate: Some(volume_backups),
    }

    VOLUME_BACKUP_MAX_DOWNTIME = "skep.volume-backup.max-downtime", volume_backup_max_downtime: Duration = parse::time_limit {
        help: "Fail a backup that has stopped the tasks for this time, and start them again; 5s with pause",
        form: Named("DURATION"),
        default: "15m",
        option: option("volume-backup-max-downtime", "Backups"),
        validate: Some(volume_backups),
    }

    VOLUME_BACKUP_DRILL = "skep.volume-backup.drill", volume_backup_drill: String = parse::text {
        help: "Schedule of drills, which start the image on a restored backup, without a network",
        form: Named("SCHEDULE"),
        option: option("volume-backup-drill", "Backups"),
        validate: Some(volume_backups),
    }

    VOLUME_BACKUP_DRILL_COMMAND = "skep.volume-backup.drill-command", volume_backup_drill_command: String = parse::text {
        help: "Shell command that must succeed in a drill, instead of the health check",
        form: Named("COMMAND"),
        option: option("volume-backup-drill-command", "Backups"),
        validate: Some(volume_backups),
    }

    VOLUME_BACKUP_DRILL_LOAD = "skep.volume-backup.drill-load", volume_backup_drill_load: String = parse::text {
        help: "Shell command that loads the dump from its standard input in a drill",
        form: Named("COMMAND"),
        option: option("volume-backup-drill-load", "Backups"),
        validate: Some(volume_backups),
    }

    VOLUME_BACKUP_DRILL_TIMEOUT = "skep.volume-backup.drill-timeout", volume_backup_drill_timeout: Duration = parse::time_limit {
        help: "Fail a drill whose command or health check has not succeeded after this time",
        form: Named("DURATION"),
        default: "2m",
        option: option("volume-backup-drill-timeout", "Backups"),
        validate: Some(volume_backups),
    }

    AUTO_UPDATE = "skep.auto-update", auto_update: String = parse::text {
        help: "Deploy a new image of the same tag within 2 hours after these times; true is '0 4 * * *'",
        form: Named("SCHEDULE"),
        option: option("auto-update", "Updates"),
        validate: Some(auto_update::check),
        used_if: Some(|_, service| service.spec.as_ref().and_then(auto_update::schedule).is_some()),
        without_skep: "get no new images by themselves",
    }

    AUTO_UPDATE_ANY_VERSION = "skep.auto-update.any-version", auto_update_any_version: bool = parse::boolean {
        help: "Allow that although the service has data, and its tag names no version",
        form: Switch,
        needs: Some(names::AUTO_UPDATE),
    }
}

const fn option(long: &'static str, heading: &'static str) -> Option<CliOption> {
    Some(CliOption { long, heading })
}

fn route_options(settings: &ServiceSettings<'_>) -> Result<(), InvalidLabel> {
    settings.route_options().map(drop)
}

fn canaries(settings: &ServiceSettings<'_>) -> Result<(), InvalidLabel> {
    settings.canary_policy().map(drop)
}

fn autoscaling(settings: &ServiceSettings<'_>) -> Result<(), InvalidLabel> {
    settings.autoscale_policy().map(drop)
}

fn volume_backups(settings: &ServiceSettings<'_>) -> Result<(), InvalidLabel> {
    settings.check_volume_backup()
}

fn has_dump_command(service: &Service) -> bool {
    ServiceSettings::of_service(service).volume_backup_command.is_set()
}

fn backup_mode(service: &Service) -> Option<Mode> {
    ServiceSettings::of_service(service).backup_mode()
}

/// Returns whether the service is sticky. The cluster's default can make it so without the label.
fn is_sticky(cluster: &Cluster, service: &Service) -> bool {
    service.spec.as_ref().is_some_and(|spec| is_sticky_in(|| Some(cluster), spec))
}
