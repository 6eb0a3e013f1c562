//! The life of a holder. Threads turn signals and the engine's responses into events, and one loop
//! acts on them.

use std::{
    io::{self, BufRead as _},
    path::Path,
    sync::mpsc::{Receiver, Sender, channel},
    thread,
    time::{Duration, Instant},
};

use nix::sys::signal::{SigSet, Signal};
use serde_json::{Value, json};
use skep_docker_types::{
    Container, ContainerSettings, Created, Exit, TASK_LABEL,
    holder::{self, HolderPlan},
};

use crate::{
    RUN_MOUNT, config,
    engine::{Engine, encoded, parse},
    expectation::Expectation,
    folder::Folder,
    guests::{Guests, Lease},
    kill_switch::KillSwitch,
    log,
    network::Interfaces,
    orphans, remove_orphans, streams,
};

/// The task of a guest stays for this long without its owner. After that it fails, and so is no
/// longer shown as running.
const OWNER_TIMEOUT: Duration = Duration::from_secs(60);
const OWNER_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The log of a guest says what it waits for after this time.
const OWNER_NOTE_DELAY: Duration = Duration::from_secs(5);

enum Event {
    Stop,
    Resize,
    /// Something about the container with this ID.
    Of(String, Change),
}

enum Change {
    Healthy,
    Unhealthy,
    OutOfMemory,
    OwnerEnded,
    TunnelLost,
    Exited(io::Result<u8>),
}

/// Why the holder has stopped the real container. The later ones take precedence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reason {
    OwnerEnded,
    Unhealthy,
    Asked,
}

struct Holder {
    /// The engine's description of the holder's container.
    own: Container,
    settings: ContainerSettings,
    plan: HolderPlan,
    folder: Folder,
    /// `None` on the network of the host.
    interfaces: Option<Interfaces>,
    sender: Sender<Event>,
    events: Receiver<Event>,
}

/// Runs the real container of this task until it ends, and returns the task's exit code.
pub fn hold(task_id: &str) -> io::Result<u8> {
    let (sender, events) = channel();
    follow_signals(sender.clone())?;

    let own = own_container(task_id)?;
    let settings = Engine::mounted().inspect(&own.id)?;
    let plan = parse(own.label(holder::LABEL).unwrap_or_default().as_bytes())?;
    remove_orphans(Engine::mounted().0, Path::new(RUN_MOUNT))?;
    let (folder, interfaces) = (Folder::create(task_id)?, Interfaces::of(&own)?);
    Holder { own, settings, plan, folder, interfaces, sender, events }.run()
}

/// Must be called before any other thread starts, because threads inherit the blocked signals.
fn follow_signals(sender: Sender<Event>) -> io::Result<()> {
    let signals = SigSet::from_iter([Signal::SIGTERM, Signal::SIGINT, Signal::SIGWINCH]);
    signals.thread_block()?;
    thread::spawn(move || {
        while let Ok(signal) = signals.wait() {
            let event = if signal == Signal::SIGWINCH { Event::Resize } else { Event::Stop };
            // The receiver lasts as long as the process.
            let _ = sender.send(event);
        }
    });
    Ok(())
}

/// The engine answers the inspection only when it has recorded the holder as running.
fn own_container(task_id: &str) -> io::Result<Container> {
    let all =
        Engine::mounted().containers(&json!({ "label": [format!("{TASK_LABEL}={task_id}")] }))?;
    let own = all.iter().find(|container| !container.is_real());
    Engine::mounted().inspect(&own.ok_or(io::Error::other("the engine lacks this task"))?.id)
}

impl Holder {
    fn run(&self) -> io::Result<u8> {
        let files = self.folder.copy(&self.plan.files)?;
        let mut deadline = None;
        loop {
            let lease = match &self.plan.network_of {
                Some(owner) => match wait_for_owner(owner, deadline, &self.events, Lease::request)?
                {
                    Some(lease) => Some(lease),
                    None => return Ok(0),
                },
                None => None,
            };
            let owner_id = lease.as_ref().map(|lease| lease.owner_id.as_str());
            let config = config::of_real((&self.own, &self.settings), &self.plan, owner_id, &files);
            let create = format!("POST /containers/create?name={}.app", self.own.name());
            let Created { id } = Engine::mounted().ask(&create, &config)?;
            let ended = self.supervise(&id, lease.as_ref());
            drop(lease);

            match ended? {
                (code, None | Some(Reason::Asked)) => return Ok(code),
                (_, Some(Reason::OwnerEnded)) if !self.plan.is_job => {}
                (code, Some(_)) => return Ok(code.max(1)),
            }
            orphans::remove(Engine::mounted(), &id)?;
            deadline = Some(Instant::now() + OWNER_TIMEOUT);
        }
    }

    /// Starts the container, and returns its exit code and why it was stopped.
    fn supervise(&self, id: &str, lease: Option<&Lease>) -> io::Result<(u8, Option<Reason>)> {
        let output = streams::attach(Engine::mounted(), id, &self.own.config)?;
        let has_check = config::has_health_check(&Engine::mounted().inspect(id)?);
        self.start(id, lease, has_check)?;

        let (guests, mut reason, mut is_healthy) = (Guests::default(), None, false);
        loop {
            let to_stop = match self.events.recv().map_err(io::Error::other)? {
                Event::Stop => Reason::Asked,
                Event::Resize => {
                    streams::resize(Engine::mounted(), id);
                    continue;
                }
                Event::Of(earlier, _) if earlier != id => continue,
                Event::Of(_, Change::Exited(code)) => {
                    // Guests that still run must reach nothing without their owner.
                    if guests.has_any() {
                        self.interfaces.iter().for_each(Interfaces::take_down);
                    }
                    let code = code?;
                    let _ = output.join();
                    return Ok((code, reason));
                }
                Event::Of(_, Change::Healthy) if is_healthy || reason.is_some() => continue,
                Event::Of(_, Change::Healthy) => {
                    is_healthy = true;
                    self.folder.report_healthy()?;
                    if !self.plan.is_job {
                        self.admit(&guests, id, has_check)?;
                    }
                    continue;
                }
                Event::Of(_, Change::OutOfMemory) => {
                    log(format_args!("the container is out of memory"));
                    continue;
                }
                Event::Of(_, Change::Unhealthy) => {
                    log(format_args!("the container is unhealthy: {}", last_check(id)));
                    Reason::Unhealthy
                }
                // Without a next task, this one may still connect again.
                Event::Of(_, Change::TunnelLost) if !self.plan.is_restarted => continue,
                Event::Of(_, Change::TunnelLost) => {
                    log(
                        "the container is unhealthy: its tunnel has not come back, or is not protected",
                    );
                    Reason::Unhealthy
                }
                Event::Of(_, Change::OwnerEnded) => {
                    let owner = self.plan.network_of.as_deref().unwrap_or_default();
                    log(format_args!("stopping, because {owner} stops or has lost its tunnel"));
                    Reason::OwnerEnded
                }
            };
            if reason.is_none() {
                self.stop(id, guests.clone());
            }
            reason = reason.max(Some(to_stop));
        }
    }

    /// Begins to admit guests to the network of a container that has become healthy.
    fn admit(&self, guests: &Guests, id: &str, has_check: bool) -> io::Result<()> {
        let expectation = Expectation::new(&self.own, &self.plan, id, has_check);
        let switch =
            self.interfaces.clone().map(|it| KillSwitch::new(it, guests.clone(), expectation));
        let report = self.reporter(id);
        guests.admit(&self.plan.service, id, move || {
            if let Some(switch) = switch {
                switch.start(move || report(Change::TunnelLost));
            }
        })
    }

    /// Subscribes to the changes of the container, and then starts it.
    fn start(&self, id: &str, lease: Option<&Lease>, has_check: bool) -> io::Result<()> {
        let request = format!("POST /containers/{id}/wait?condition=next-exit");
        let (exit, report) = (Engine::mounted().open(&request, &Value::Null)?, self.reporter(id));
        thread::spawn(move || {
            let code = parse::<Exit>(exit).ok().and_then(|exit| exit.status_code);
            let code = code.map(|code| u8::try_from(code).unwrap_or(u8::MAX));
            report(Change::Exited(code.ok_or(io::Error::other("the engine has stopped"))));
        });

        // With `since`, no event is lost before the engine has set the subscription up.
        let filters = encoded(&json!({ "container": [id], "event": ["health_status", "oom"] }));
        let events = Engine::mounted()
            .open(&format!("GET /events?since=1&filters={filters}"), &Value::Null)?;
        let report = self.reporter(id);
        thread::spawn(move || {
            for line in events.lines().map_while(Result::ok) {
                let event: skep_docker_types::Event = parse(line.as_bytes()).unwrap_or_default();
                match event.action.as_str() {
                    "health_status: healthy" => report(Change::Healthy),
                    "health_status: unhealthy" => report(Change::Unhealthy),
                    "oom" => report(Change::OutOfMemory),
                    _ => {}
                }
            }
        });

        if let Some(lease) = lease {
            let report = self.reporter(id);
            lease.on_end(move || report(Change::OwnerEnded))?;
        }
        Engine::mounted().act(&format!("POST /containers/{id}/start"))?;
        streams::resize(Engine::mounted(), id);
        if !has_check {
            self.reporter(id)(Change::Healthy);
        }
        Ok(())
    }

    /// Stops the guests, and then the container, on another thread.
    fn stop(&self, id: &str, guests: Guests) {
        let request = format!("POST /containers/{id}/stop");
        thread::spawn(move || {
            guests.dismiss();
            // The holder of a guest may have been killed.
            if let Err(error) = remove_orphans(Engine::mounted().0, Path::new(RUN_MOUNT)) {
                log(format_args!("cannot remove the containers of killed holders: {error}"));
            }
            if let Err(error) = Engine::mounted().act(&request) {
                log(format_args!("cannot stop the container: {error}"));
            }
        });
    }

    /// Returns a function that passes a change of this container to the loop.
    fn reporter(&self, id: &str) -> impl Fn(Change) + Send + use<> {
        let (sender, id) = (self.sender.clone(), id.to_owned());
        move |change| drop(sender.send(Event::Of(id.clone(), change)))
    }
}

/// Repeats the `request` until it gives a lease. Returns `None` if the task is stopped meanwhile.
fn wait_for_owner(
    owner: &str,
    deadline: Option<Instant>,
    events: &Receiver<Event>,
    request: impl Fn(&str) -> Option<Lease>,
) -> io::Result<Option<Lease>> {
    let mut note_at = Some(Instant::now() + OWNER_NOTE_DELAY);
    loop {
        if let Some(lease) = request(owner) {
            return Ok(Some(lease));
        }
        if deadline.is_some_and(|deadline| Instant::now() > deadline) {
            return Err(io::Error::other(format!(
                "{owner}, whose network it uses, is down or has no tunnel"
            )));
        }
        if note_at.take_if(|at| Instant::now() > *at).is_some() {
            log(format_args!(
                "waiting for {owner} on this node; its log says if it lacks a tunnel"
            ));
        }
        if let Ok(Event::Stop) = events.recv_timeout(OWNER_POLL_INTERVAL) {
            return Ok(None);
        }
    }
}

/// Returns the output of the container's last health check, as one line.
fn last_check(id: &str) -> String {
    let container: Container = Engine::mounted().inspect(id).unwrap_or_default();
    let last = container.state.last_check().cloned().unwrap_or_default();
    let output = Vec::from_iter(last.output.split_whitespace()).join(" ");
    format!("its check has exited with code {}. {output}", last.exit_code).trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_guest_fails_only_if_its_owner_is_not_back_in_time() {
        let (past, future) = (Instant::now() - OWNER_POLL_INTERVAL, Instant::now() + OWNER_TIMEOUT);
        for (is_owner_up, deadline, expected) in [
            (true, Some(past), "starts"),
            (false, None, "waits until it is stopped"),
            (false, Some(future), "waits until it is stopped"),
            (false, Some(past), "vpn, whose network it uses, is down or has no tunnel"),
        ] {
            let (sender, events) = channel();
            sender.send(Event::Resize).unwrap();
            sender.send(Event::Stop).unwrap();
            let request = |_: &str| if is_owner_up { Guests::default().lease() } else { None };

            let outcome = match wait_for_owner("vpn", deadline, &events, request) {
                Ok(Some(_)) => "starts".to_owned(),
                Ok(None) => "waits until it is stopped".to_owned(),
                Err(error) => error.to_string(),
            };
            assert_eq!(outcome, expected, "{is_owner_up} {deadline:?}");
        }
    }
}
