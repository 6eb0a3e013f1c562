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

use crate::{
    HELD_BY_LABEL, PLAN_LABEL, RUN_MOUNT, SOCKET_MOUNT, TASK_LABEL, config,
    engine::{Engine, encoded},
    expectation::Expectation,
    folder::Folder,
    guests::{Guests, Lease},
    items,
    kill_switch::KillSwitch,
    log,
    network::Interfaces,
    orphans, remove_orphans, streams, text,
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
    own: Value,
    plan: Value,
    folder: Folder,
    /// `None` on the network of the host.
    interfaces: Option<Interfaces>,
    sender: Sender<Event>,
    events: Receiver<Event>,
}

fn engine() -> Engine<'static> {
    Engine(Path::new(SOCKET_MOUNT))
}

/// Runs the real container of this task until it ends, and returns the task's exit code.
pub fn hold(task_id: &str) -> io::Result<u8> {
    let (sender, events) = channel();
    follow_signals(sender.clone())?;

    let own = own_container(task_id)?;
    let plan = serde_json::from_str(text(&own["Config"]["Labels"][PLAN_LABEL]))?;
    remove_orphans(engine().0, Path::new(RUN_MOUNT))?;
    let (folder, interfaces) = (Folder::create(task_id)?, Interfaces::of(&own)?);
    Holder { own, plan, folder, interfaces, sender, events }.run()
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
fn own_container(task_id: &str) -> io::Result<Value> {
    let all = engine().containers(&json!({ "label": [format!("{TASK_LABEL}={task_id}")] }))?;
    let own = items(&all).iter().find(|container| container["Labels"][HELD_BY_LABEL].is_null());
    engine().inspect(text(&own.ok_or(io::Error::other("the engine lacks this task"))?["Id"]))
}

impl Holder {
    fn run(&self) -> io::Result<u8> {
        let files = self.folder.copy(&self.plan["Files"])?;
        let mut deadline = None;
        loop {
            let lease = match self.plan["NetworkOf"].as_str() {
                Some(owner) => match wait_for_owner(owner, deadline, &self.events, Lease::request)?
                {
                    Some(lease) => Some(lease),
                    None => return Ok(0),
                },
                None => None,
            };
            let owner_id = lease.as_ref().map(|lease| lease.owner_id.as_str());
            let id = self.create(&config::of_real(&self.own, &self.plan, owner_id, &files))?;
            let ended = self.supervise(&id, lease.as_ref());
            drop(lease);

            match ended? {
                (code, None | Some(Reason::Asked)) => return Ok(code),
                (_, Some(Reason::OwnerEnded)) if self.plan["IsJob"] != true => {}
                (code, Some(_)) => return Ok(code.max(1)),
            }
            orphans::remove(engine(), &id)?;
            deadline = Some(Instant::now() + OWNER_TIMEOUT);
        }
    }

    fn create(&self, config: &Value) -> io::Result<String> {
        let name = text(&self.own["Name"]).trim_start_matches('/');
        let created = engine().ask(&format!("POST /containers/create?name={name}.app"), config)?;
        Ok(text(&created["Id"]).to_owned())
    }

    /// Starts the container, and returns its exit code and why it was stopped.
    fn supervise(&self, id: &str, lease: Option<&Lease>) -> io::Result<(u8, Option<Reason>)> {
        let output = streams::attach(engine(), id, &self.own["Config"])?;
        let has_check = config::has_health_check(&engine().inspect(id)?);
        self.start(id, lease, has_check)?;

        let (guests, mut reason, mut is_healthy) = (Guests::default(), None, false);
        loop {
            let to_stop = match self.events.recv().map_err(io::Error::other)? {
                Event::Stop => Reason::Asked,
                Event::Resize => {
                    streams::resize(engine(), id);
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
                    if self.plan["IsJob"] != true {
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
                Event::Of(_, Change::TunnelLost) if self.plan["IsRestarted"] != true => continue,
                Event::Of(_, Change::TunnelLost) => {
                    log(
                        "the container is unhealthy: its tunnel has not come back, or is not protected",
                    );
                    Reason::Unhealthy
                }
                Event::Of(_, Change::OwnerEnded) => {
                    let owner = text(&self.plan["NetworkOf"]);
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
        guests.admit(text(&self.plan["Service"]), id, move || {
            if let Some(switch) = switch {
                switch.start(move || report(Change::TunnelLost));
            }
        })
    }

    /// Subscribes to the changes of the container, and then starts it.
    fn start(&self, id: &str, lease: Option<&Lease>, has_check: bool) -> io::Result<()> {
        let request = format!("POST /containers/{id}/wait?condition=next-exit");
        let (exit, report) = (engine().open(&request, &Value::Null)?, self.reporter(id));
        thread::spawn(move || {
            let exit = serde_json::from_reader::<_, Value>(exit).ok();
            let code = exit.and_then(|exit| exit["StatusCode"].as_i64());
            let code = code.map(|code| u8::try_from(code).unwrap_or(u8::MAX));
            report(Change::Exited(code.ok_or(io::Error::other("the engine has stopped"))));
        });

        // With `since`, no event is lost before the engine has set the subscription up.
        let filters = encoded(&json!({ "container": [id], "event": ["health_status", "oom"] }));
        let events =
            engine().open(&format!("GET /events?since=1&filters={filters}"), &Value::Null)?;
        let report = self.reporter(id);
        thread::spawn(move || {
            for line in events.lines().map_while(Result::ok) {
                match text(&serde_json::from_str::<Value>(&line).unwrap_or_default()["Action"]) {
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
        engine().act(&format!("POST /containers/{id}/start"))?;
        streams::resize(engine(), id);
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
            if let Err(error) = remove_orphans(engine().0, Path::new(RUN_MOUNT)) {
                log(format_args!("cannot remove the containers of killed holders: {error}"));
            }
            if let Err(error) = engine().act(&request) {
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
    let container = engine().inspect(id).unwrap_or_default();
    let last = items(&container["State"]["Health"]["Log"]).last().unwrap_or(&Value::Null);
    let output = Vec::from_iter(text(&last["Output"]).split_whitespace()).join(" ");
    format!("its check has exited with code {}. {output}", last["ExitCode"]).trim_end().to_owned()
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
