//! The beginning of a run: into the swarm, the checks, and the record with the goal and the
//! baseline.

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    findings::lines,
    objects::{Selection, Stored as _},
    resolve::resolve,
    session::Session,
};
use skep_ctl_operations::{backup::save, cluster::pinned_volumes, task};
use skep_diagnosis::{Severity, finding::counted};
use skep_docker_json::words;
use skep_objects::volumes::cluster_volumes;
use skep_proto::swarmkit::{ListTasksRequest, Node, TaskState, list_tasks_request::Filters};
use tonic::Code;

use super::{
    Log, Runner,
    machines::{depends_on_roles, port_conflict},
};
use crate::{
    baseline::SwarmState,
    check::{constraints::lift_workers_only, findings, plugins, severity_word, socket_mounts},
    describe,
    inventory::Inventory,
    lost_features::{lost_access, lost_features, lost_pins},
    observe::{Kind, Local, SwarmView},
    plan::{Direction, Goal, Phase, Step, WaitCondition},
    record::{Record, RecordFile, StockManager, Wish},
    undo_obstacles::obstacles,
};

impl Runner {
    /// Makes this daemon a manager of the swarm, unless it is one. Returns whether the run
    /// continues.
    pub(super) async fn enter(&mut self) -> Result<bool, Failure> {
        loop {
            let view = self.look().await?;
            let own = view.node(&view.own);
            let condition = match view.local {
                Local::Manager if own.is_some_and(|node| node.kind != Kind::Unknown) => {
                    return Ok(true);
                }
                Local::Manager => WaitCondition::Report(view.own.clone()),
                Local::Worker => WaitCondition::OwnPromotion,
                Local::Outside => {
                    if self.is_held(&Step::Join, &view)? || !self.join(&view).await? {
                        return Ok(false);
                    }
                    continue;
                }
            };
            self.explain_wait(&condition, &view).await?;
            self.progress_timeout.wait(&describe::action(&Step::Await(condition), &view), true)?;
            self.progress_timeout.pause().await?;
        }
    }

    /// Joins the swarm, after the checks if a stock manager is reachable. Returns whether the run
    /// continues.
    async fn join(&mut self, view: &SwarmView) -> Result<bool, Failure> {
        if !self.join_options.is_known() {
            return Err(Failure::Usage(
                "this skepd is not part of a swarm; set --docker-socket, or --join and --token"
                    .into(),
            ));
        }
        if let Some(socket) = self.join_options.stock_manager() {
            let stock = Connection::open_stock(socket, self.session.connection.timeout()).await?;
            if !self.check(&stock).await? {
                return Ok(false);
            }
        }
        self.announce(&Step::Join, view)?;
        match self.join_options.join(&self.session.connection).await {
            Ok(()) => self.progress_timeout.progress(),
            Err(Failure::Call { status, .. }) if !is_refusal(status.code()) => {
                self.handle_failure(&Failure::call("join the swarm")(*status)).await?;
            }
            Err(failure) => return Err(failure),
        }
        Ok(true)
    }

    /// Runs the checks. Returns whether the run continues.
    pub(super) async fn check(&mut self, manager: &Connection) -> Result<bool, Failure> {
        let mut found = loop {
            match findings(manager).await {
                Ok(found) => break found,
                Err(failure) => self.handle_failure(&failure).await?,
            }
        };
        found.extend(socket_mounts::obstacles(&self.session.connection).await);
        if let Some(socket) = &self.join_options.docker_socket {
            found.extend(plugins::with_docker_socket(socket).await);
        }
        let (matter, rest): (Vec<_>, Vec<_>) =
            found.iter().partition(|finding| finding.severity <= Severity::Warning);
        let mut printed = matter.iter().flat_map(|finding| lines(finding, severity_word));
        printed.try_for_each(|line| self.session.output.line(line))?;
        match found.iter().filter(|finding| finding.is_problem()).count() {
            0 => {}
            count => return Err(Failure::Blocked { count }),
        }
        let rest = match rest.len() {
            0 => String::new(),
            count => format!(" {}, see 'skep takeover check'.", counted(count, "note")),
        };
        self.session.output.line(format!("Checks passed.{rest}"))?;
        Ok(self.bounds.last != Some(Phase::Check))
    }

    /// Names the services and users that lose a feature with stock managers.
    pub(super) async fn warn_of_lost_features(&mut self) -> Result<(), Failure> {
        let inventory = loop {
            match Inventory::gather(&self.session.connection).await {
                Ok(inventory) => break inventory,
                Err(failure) => self.handle_failure(&failure).await?,
            }
        };
        let connection = &self.session.connection;
        // A warning must not stop the way back.
        let users = connection.users().list_users(connection.request(Default::default())).await;
        let access = users.ok().and_then(|reply| lost_access(&reply.get_ref().users));
        let pins = lost_pins(&pinned_volumes(connection).await.unwrap_or_default());
        let request = connection.request(Default::default());
        let has_repository = connection.repository().get_repository(request).await.is_ok();
        let backups = has_repository
            .then(|| "stock managers make no backups in the swarm's repository".to_owned());
        for lost in lost_features(&inventory.cluster, &inventory.services)
            .into_iter()
            .chain(pins)
            .chain(backups)
            .chain(access)
        {
            eprintln!("Warning: {}", one_line(&lost));
        }
        Ok(())
    }

    /// Refuses to continue an undo while a stock leader would start tasks on the wrong data, or not
    /// at all. If one leads already, a refusal would prevent nothing.
    pub(super) async fn check_data(&mut self, view: &SwarmView) -> Result<(), Failure> {
        let is_undo = self.wanted.direction == Direction::Undo && view.local == Local::Manager;
        if !is_undo || view.leader().is_some_and(|leader| leader.kind == Kind::Stock) {
            return Ok(());
        }
        let connection = self.session.connection.clone();
        let found = loop {
            let found = async {
                let inventory = Inventory::gather(&connection).await?;
                let tasks = task::list(&connection, Filters::default()).await?;
                let pinned = pinned_volumes(&connection).await?;
                Ok::<_, Failure>(obstacles(&inventory, &tasks, &pinned))
            };
            match found.await {
                Ok(found) => break found,
                Err(failure) => self.handle_failure(&failure).await?,
            }
        };
        for obstacle in &found {
            self.session.output.line(format!("blocks     {}", one_line(&obstacle.text)))?;
            self.session.output.line(format!("             {}", obstacle.command))?;
        }
        if found.is_empty() { Ok(()) } else { Err(Failure::Blocked { count: found.len() }) }
    }

    /// Refuses to promote nodes whose containers would have to leave managers.
    pub(super) async fn check_promotions(&mut self, goal: &Goal) -> Result<(), Failure> {
        let connection = self.session.connection.clone();
        let (conflict, lifted, tasks) = loop {
            let found = async {
                let inventory = Inventory::gather(&connection).await?;
                let lifted = lift_workers_only(&inventory);
                let conflict = goal.back_to.iter().find_map(|id| {
                    port_conflict(&inventory, id).or_else(|| volume_conflict(&inventory, id))
                });
                let node_ids = goal.back_to.iter().cloned().collect();
                let service_ids = lifted.iter().map(|removal| removal.service_id.clone()).collect();
                let filters = Filters { node_ids, service_ids, ..Filters::default() };
                let request = connection.request(ListTasksRequest { filters: Some(filters) });
                let tasks = connection.control().list_tasks(request).await;
                Ok((
                    conflict,
                    lifted,
                    tasks.map_err(Failure::call("list tasks"))?.into_inner().tasks,
                ))
            };
            match found.await {
                Ok(found) => break found,
                Err(failure) => self.handle_failure(&failure).await?,
            }
        };

        if let Some(conflict) = conflict {
            return Err(Failure::Invalid(conflict));
        }

        let runs_there = |service: &str| {
            let mut of_service = tasks.iter().filter(|task| task.service_id == service);
            of_service.any(|task| task.desired_state() <= TaskState::Running)
        };
        let moved: Vec<_> =
            lifted.iter().filter(|removal| runs_there(&removal.service_id)).collect();
        if moved.is_empty() {
            return Ok(());
        }

        for removal in &moved {
            self.session.output.line(format!(
                "blocks     {} is constrained to workers, and would leave nodes that become managers; remove the constraint:",
                one_line(&removal.service_name)
            ))?;
            self.session.output.line(format!("             {}", removal.command))?;
        }
        Err(Failure::Blocked { count: moved.len() })
    }

    /// Locks the record, and creates it if there is none.
    pub(super) async fn open_log(&mut self) -> Result<Log, Failure> {
        let view = self.look().await?;
        let file = RecordFile::locate(self.options.record.as_deref(), &view.cluster)?;
        let file = file.ok_or_else(|| {
            let text = "this skepd is not part of a swarm, and there is no takeover record";
            Failure::Invalid(text.into())
        })?;
        let Some(lock) = file.lock_run()? else {
            return Err(Failure::Invalid(format!(
                "another takeover is running ({}); see 'skep takeover status', or stop it with 'skep takeover pause'",
                file.path().display()
            )));
        };
        let record = self.begin(&file).await?;
        Ok(Log { file, record, _lock: lock })
    }

    /// Backs the swarm up beside the record, once for each takeover.
    pub(super) async fn back_up(&mut self, log: &mut Log) -> Result<(), Failure> {
        let path = log.file.backup_path();
        let Session { connection, output } = &mut self.session;
        let saved = save(connection, &path, true, None).await.map_err(|failure| {
            Failure::Invalid(format!(
                "{failure}; with --no-backup the takeover continues without one"
            ))
        })?;
        output.line(format!("Backup with all secrets and keys: {saved}"))?;
        let new = log.record.clone();
        log.record = log.file.update(|| new, |record| record.backup = Some(path))?;
        Ok(())
    }

    /// Writes the record that this run needs.
    pub(super) async fn begin(&mut self, file: &RecordFile) -> Result<Record, Failure> {
        loop {
            let view = self.look().await?;
            match self.record(file.read()?, &view).await {
                Ok(record) => return file.update(|| record.clone(), |kept| *kept = record.clone()),
                Err(failure @ Failure::Call { .. }) => self.handle_failure(&failure).await?,
                Err(failure) => return Err(failure),
            }
        }
    }

    /// Creates or updates the record with this run's goal. A new record, or one whose direction is
    /// reversed, gets a new baseline.
    async fn record(&self, old: Option<Record>, view: &SwarmView) -> Result<Record, Failure> {
        let goal = self.goal(old.as_ref(), view).await?;
        let turns = old.as_ref().is_some_and(|old| old.goal.direction != goal.direction);
        let fresh = old.is_none() || turns || self.wanted.accept_changes;
        let mut record = match old {
            Some(old) => old,
            None => {
                let stock_managers = self.stock_managers(view).await?;
                Record { stock_managers, ..Record::new(&view.cluster, &view.own) }
            }
        };
        let is_aborted = goal.direction == Direction::Undo && record.wish == Wish::Abort;
        if turns || is_aborted || self.wanted.resume {
            record.wish = Wish::Go;
        }
        record.goal = goal;
        if view.local == Local::Manager {
            // The node has a new ID if it has joined again.
            record.own.clone_from(&view.own);
        }
        if fresh && view.local == Local::Manager {
            record.baseline = SwarmState::take(&self.session.connection).await?.baseline();
        }
        Ok(record)
    }

    /// Determines the goal of the run.
    pub(super) async fn goal(
        &self,
        record: Option<&Record>,
        view: &SwarmView,
    ) -> Result<Goal, Failure> {
        let wanted = &self.wanted;
        let mut goal = record.map(|record| record.goal.clone()).unwrap_or_default();
        let turns = goal.direction != wanted.direction;
        if turns {
            goal = Goal { direction: wanted.direction, managers: goal.managers, ..Goal::default() };
        }
        if wanted.direction == Direction::Takeover {
            let before = match goal.managers {
                0 => view.managers(Kind::Stock).count().max(1),
                before => before,
            };
            goal.managers = wanted.managers.unwrap_or(before);
            return Ok(goal);
        }
        match view.local {
            Local::Manager => {}
            // This undo has demoted the node, which now only has to leave.
            _ if record.is_some() && !turns => return Ok(goal),
            _ => {
                let text = "this skepd is not a manager; run the command on a Skep manager";
                return Err(Failure::Invalid(text.into()));
            }
        }
        if !wanted.back_to.is_empty() {
            goal.back_to.clear();
        }
        for given in &wanted.back_to {
            let node: Node = resolve(&self.session.connection, given).await?;
            goal.back_to.insert(node.id);
        }
        if goal.back_to.is_empty() {
            let known = record.into_iter().flat_map(|record| &record.stock_managers);
            let there = known.filter(|manager| view.node(&manager.id).is_some());
            goal.back_to = there.map(|manager| manager.id.clone()).collect();
        }
        // These machines have to stay managers for their containers.
        let paired = view.nodes.iter().filter(|node| node.is_manager_by_pair);
        let paired: Vec<String> = paired.map(|node| node.id.clone()).collect();
        if !goal.back_to.is_empty()
            && paired.iter().any(|id| !goal.back_to.contains(id))
            && depends_on_roles(&Inventory::gather(&self.session.connection).await?)
        {
            goal.back_to.extend(paired);
        }
        if goal.back_to.is_empty() && record.is_some() {
            let text =
                "the former stock managers have left the swarm; set --to (see 'skep node ls')";
            return Err(Failure::Usage(text.into()));
        }
        if goal.back_to.is_empty() {
            return Err(Failure::Usage(
                "no takeover record with the stock managers found; set --to (see 'skep node ls')"
                    .into(),
            ));
        }
        Ok(goal)
    }

    /// Fetches the stock managers, with the settings that the record keeps of them.
    async fn stock_managers(&self, view: &SwarmView) -> Result<Vec<StockManager>, Failure> {
        let nodes = Node::list(&self.session.connection, Selection::default()).await;
        let nodes = nodes.map_err(Failure::call("list nodes"))?;
        let is_stock = |node: &&Node| view.managers(Kind::Stock).any(|stock| stock.id == node.id);
        let stock = nodes.iter().filter(is_stock).map(|node| {
            let annotations = node.spec.as_ref().and_then(|spec| spec.annotations.clone());
            StockManager {
                id: node.id.clone(),
                name: node.name().to_owned(),
                availability: words::availability(node).to_owned(),
                labels: annotations.unwrap_or_default().labels,
            }
        });
        Ok(stock.collect())
    }
}

/// Returns why this node's engine could not store the swarm's cluster volumes as a manager, or
/// `None` if it could.
fn volume_conflict(inventory: &Inventory, node_id: &str) -> Option<String> {
    let volume = cluster_volumes::name(inventory.volumes.first()?);
    let node = inventory.nodes.iter().find(|node| node.id == node_id)?;
    let too_old = cluster_volumes::check_manager(node).err()?;
    Some(format!("the swarm has the cluster volume {volume}, and {too_old}"))
}

/// Returns whether a retry is useless, because the request was invalid, not permitted or not
/// authenticated.
fn is_refusal(code: Code) -> bool {
    matches!(code, Code::InvalidArgument | Code::PermissionDenied | Code::Unauthenticated)
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::Volume;

    use super::*;
    use crate::check::samples::Sample;

    #[test]
    fn an_engine_before_23_is_not_promoted_in_a_swarm_with_cluster_volumes() {
        for (version, volumes, is_refused) in
            [("20.10.24", 1, true), ("23.0.1", 1, false), ("20.10.24", 0, false)]
        {
            let mut inventory = Sample::default().worker("a").engine_version(version).inventory();
            inventory.volumes = vec![Volume::default(); volumes];
            assert_eq!(volume_conflict(&inventory, "id-a").is_some(), is_refused, "{version}");
        }
    }
}
