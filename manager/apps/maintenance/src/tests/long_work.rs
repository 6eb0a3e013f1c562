//! Starts each kind of long work during each other one, with a change of leader at many moments.
//!
//! The user repeats a request that is refused. Then these rules must hold:
//!
//! 1. All work ends, and succeeds. Only a restore may cancel a backup, and so postpone the update
//!    that needs this backup.
//! 2. No machine is rebooting while a move or a restore has data under way.
//! 3. A deployment starts at once, whatever else runs.
//! 4. The database runs in the end on the node that the user was told, and
//!    its volume has no lock.

use std::time::Duration;

use skep_control::origin::Author;
use skep_proto::skep::deployment_request::Source;
use skep_records::{get, runs};
use skep_volumes::testing::{of_project, service};
use tokio::time::{Instant, sleep};

use super::{
    images::{DB, image},
    *,
};

const TICK: Duration = Duration::from_millis(500);
const REBOOT_TIME: Duration = Duration::from_secs(40);
/// The time after which the user repeats a request that was refused.
const REPEAT_DELAY: Duration = Duration::from_secs(5);
/// Three reboots, and the rest with time to spare.
const END_TIMEOUT: Duration = Duration::from_secs(900);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Deployment,
    Backup,
    Restore,
    Move,
    ImageUpdate,
    Reboots,
}

const KINDS: [Kind; 6] =
    [Kind::Deployment, Kind::Backup, Kind::Restore, Kind::Move, Kind::ImageUpdate, Kind::Reboots];

#[derive(Debug, PartialEq, Eq)]
enum State {
    Waiting,
    Started,
    Done,
    Cancelled,
    Failed(String),
}

/// Work that the swarm has accepted.
#[derive(Clone, Copy, Debug)]
struct Accepted {
    kind: Kind,
    number: u64,
    at: Instant,
}

struct History {
    swarm: Swarm,
    accepted: Vec<Accepted>,
    /// The machine that is off, and when it is back.
    rebooting: Option<(String, Instant)>,
    reboots: usize,
    /// The node that the last accepted move or restore has named.
    data_node: String,
}

impl History {
    /// A database on node1, whose backups stop it. It has a backup, and its tag has a new image.
    async fn new() -> History {
        let database = service("db").image(&image(DB, "a")).label("skep.volume-backup=stop");
        let swarm = Swarm::with_repository(database).await;
        swarm.push(DB, "b");
        let (accepted, data_node) = (Vec::new(), "node1".to_owned());
        let mut history = History { swarm, accepted, rebooting: None, reboots: 0, data_node };
        let backup = history.request(Kind::Backup).await.unwrap();
        history.until(|history| history.state(backup) == State::Done).await;
        history.accepted.clear();
        history
    }

    /// Returns `None` if the request is refused.
    async fn request(&mut self, kind: Kind) -> Option<Accepted> {
        let (swarm, volumes) = (&self.swarm, vec!["data".to_owned()]);
        let Maintenance { backups, deployer, .. } = &swarm.maintenance;
        let number = match kind {
            Kind::Deployment => {
                let spec = Some(of_project("shop_web").image("web:1").0);
                let services = vec![StackService { spec, ..Default::default() }];
                let source = Some(Source::File(StackFile { services, ..Default::default() }));
                let request =
                    DeploymentRequest { stack: "shop".into(), source, ..Default::default() };
                deployer.submit(Author::default(), request).await.unwrap().deployment?.number
            }
            Kind::Backup => {
                let request = StartBackupRunsRequest { volumes, ..Default::default() };
                backups.start(&request, None).await.ok()?.runs.first()?.number
            }
            Kind::Restore => {
                let request = RestoreBackupsRequest { volumes, stop: true, ..Default::default() };
                // If the node of the data is down, the plan names another one.
                let run = backups.restore(&request, None).await.ok()?.runs.pop()?;
                self.data_node = run.node_id;
                run.number
            }
            Kind::Move => {
                let request = testing::Swarm::move_request("node3");
                let operation = swarm.volumes.start_moves(&request).await.ok()?.operations.pop()?;
                self.data_node = operation.to_node_id;
                operation.number
            }
            Kind::ImageUpdate => swarm.request(&["db"]).await.updates.first()?.number,
            Kind::Reboots => swarm.maintenance.start_round(&Default::default()).await.ok()?.number,
        };
        self.accepted.push(Accepted { kind, number, at: Instant::now() });
        self.accepted.last().copied()
    }

    fn state(&self, Accepted { kind, number, .. }: Accepted) -> State {
        let (view, key) = (self.swarm.store.view(), [number.to_string()]);
        let state = |is_waiting, has_ended, is_done, why: &str| match (is_waiting, has_ended) {
            _ if is_done => State::Done,
            (_, true) => State::Failed(why.to_owned()),
            (true, _) => State::Waiting,
            (false, _) => State::Started,
        };
        match kind {
            Kind::Deployment => {
                let it: Deployment = get(&view, &["shop", &key[0]]).unwrap().unwrap();
                let has_ended = !skep_records::deployment::is_unfinished(&it);
                let is = |wanted| it.state() == wanted;
                state(
                    is(DeploymentState::Queued),
                    has_ended,
                    is(DeploymentState::Complete),
                    &it.error,
                )
            }
            Kind::Backup | Kind::Restore => {
                let it: BackupRun = get(&view, &key).unwrap().unwrap();
                if it.phase() == backup_run::Phase::Cancelled {
                    return State::Cancelled;
                }
                state(
                    it.started_at == 0,
                    it.has_ended(),
                    it.phase() == backup_run::Phase::Done,
                    &it.message,
                )
            }
            Kind::Move => {
                let it: VolumeOperation = get(&view, &key).unwrap().unwrap();
                let is = |wanted| it.phase() == wanted;
                let is_done = is(volume_operation::Phase::Done);
                state(is(volume_operation::Phase::Preparing), it.has_ended(), is_done, &it.message)
            }
            Kind::ImageUpdate => {
                let it: ImageUpdate = get(&view, &key).unwrap().unwrap();
                if it.phase() == image_update::Phase::Postponed {
                    return State::Cancelled;
                }
                let is = |wanted| it.phase() == wanted;
                let is_done = is(image_update::Phase::Done);
                state(
                    is(image_update::Phase::Waiting),
                    runs::Run::has_ended(&it),
                    is_done,
                    &it.message,
                )
            }
            Kind::Reboots => {
                let it = self.swarm.round();
                let is = |wanted| it.phase() == wanted;
                let is_done = is(reboot_round::Phase::Done);
                state(
                    is(reboot_round::Phase::Waiting),
                    runs::Run::has_ended(&it),
                    is_done,
                    &it.message,
                )
            }
        }
    }

    /// Lets the machines obey their commands, and checks rules 2 and 3.
    async fn tick(&mut self) {
        sleep(TICK).await;
        let commanded = self.swarm.outside().commands.get(self.reboots).map(|it| it.0.clone());
        if let Some(node) = commanded {
            self.swarm.lose(&node).await;
            self.rebooting = Some((node, Instant::now() + REBOOT_TIME));
            self.reboots += 1;
        }
        if let Some((node, _)) = self.rebooting.take_if(|(_, back_at)| *back_at <= Instant::now()) {
            self.swarm.boot(&node).await;
        }

        for &work in &self.accepted {
            let state = self.state(work);
            let has_data =
                matches!(work.kind, Kind::Move | Kind::Restore) && state == State::Started;
            assert!(!has_data || self.rebooting.is_none(), "a machine reboots during {work:?}");
            let is_queued = work.kind == Kind::Deployment && state == State::Waiting;
            assert!(!is_queued || work.at.elapsed() <= 2 * TICK, "the deployment waits");
        }
    }

    async fn until(&mut self, condition: impl Fn(&History) -> bool) {
        let deadline = Instant::now() + END_TIMEOUT;
        while !condition(self) {
            let states = Vec::from_iter(self.accepted.iter().map(|it| (it.kind, self.state(*it))));
            assert!(Instant::now() < deadline, "it does not end: {states:?}");
            self.tick().await;
        }
    }

    async fn pass(&mut self, time: Duration) {
        let end = Instant::now() + time;
        self.until(|_| Instant::now() >= end).await;
    }
}

/// Requests `second` some time after the start of `first`, and then changes the leader.
async fn run(first: Kind, second: Kind, delay: Duration, leader_delay: Duration) {
    println!(
        "{second:?} {delay:?} after the start of {first:?}, new leader {leader_delay:?} later"
    );
    let mut history = History::new().await;
    let started = history.request(first).await.unwrap();
    history.until(|history| history.state(started) != State::Waiting).await;
    history.pass(delay).await;

    let deadline = Instant::now() + END_TIMEOUT;
    while history.request(second).await.is_none() {
        assert!(Instant::now() < deadline, "{second:?} is always refused");
        history.pass(REPEAT_DELAY).await;
    }
    history.pass(leader_delay).await;
    history.swarm.change_leader();

    let has_ended =
        |history: &History, work| !matches!(history.state(work), State::Waiting | State::Started);
    history.until(|history| history.accepted.iter().all(|work| has_ended(history, *work))).await;
    for &work in &history.accepted {
        let state = history.state(work);
        let has_backup = matches!(work.kind, Kind::Backup | Kind::ImageUpdate);
        let is_replaced = state == State::Cancelled && has_backup && second == Kind::Restore;
        assert!(state == State::Done || is_replaced, "{:?}: {state:?}", work.kind);
    }

    history.pass(Duration::from_secs(10)).await;
    assert_eq!(history.swarm.nodes_of("db"), history.data_node);
    assert!(history.swarm.pins().iter().all(|pin| pin.lock.is_none()));
}

/// Runs the histories in which `first` has started. The delays reach each of its phases.
async fn run_all(first: Kind, delays: &[u64]) {
    for second in KINDS.into_iter().filter(|second| *second != first) {
        for (index, delay) in delays.iter().enumerate() {
            let leader_delay = Duration::from_secs([0, 3, 8][index % 3]);
            run(first, second, Duration::from_secs(*delay), leader_delay).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn all_other_work_succeeds_during_a_deployment() {
    run_all(Kind::Deployment, &[0, 1, 3]).await;
}

#[tokio::test(start_paused = true)]
async fn all_other_work_succeeds_during_a_backup() {
    run_all(Kind::Backup, &[0, 2, 6, 12]).await;
}

#[tokio::test(start_paused = true)]
async fn all_other_work_succeeds_during_a_restore() {
    run_all(Kind::Restore, &[0, 1, 3, 6]).await;
}

#[tokio::test(start_paused = true)]
async fn all_other_work_succeeds_during_a_move() {
    run_all(Kind::Move, &[0, 3, 6, 10]).await;
}

#[tokio::test(start_paused = true)]
async fn all_other_work_succeeds_during_an_update_of_an_image() {
    run_all(Kind::ImageUpdate, &[0, 8, 20, 45]).await;
}

#[tokio::test(start_paused = true)]
async fn all_other_work_succeeds_during_a_round_of_reboots() {
    run_all(Kind::Reboots, &[0, 10, 45, 60, 110]).await;
}
