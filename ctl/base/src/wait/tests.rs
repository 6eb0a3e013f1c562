use super::*;
use crate::{console::capture, errors::EXIT_ERROR};

type Polled = Result<Progress<()>, Failure>;

/// How a wait has ended.
struct Ended {
    result: Result<(), Failure>,
    seconds: u64,
    printed: String,
}

impl Ended {
    /// The exit code, and the second in which the wait has ended.
    fn exit(&self) -> (u8, u64) {
        (self.result.as_ref().map_or_else(Failure::exit_code, |()| 0), self.seconds)
    }

    fn message(self) -> String {
        self.result.unwrap_err().to_string()
    }
}

/// Runs in virtual time. Captured code installs no signal handler.
fn run(waiting: impl AsyncFnOnce() -> Result<(), Failure>) -> Ended {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().start_paused(true).build().unwrap();
    let ((result, seconds), captured) = capture(|| {
        runtime.block_on(async {
            let started = Instant::now();
            (waiting().await, started.elapsed().as_secs())
        })
    });
    Ended { result, seconds, printed: String::from_utf8(captured.err).unwrap() }
}

/// Waits for a daemon whose answer depends on the second.
fn follow(wait: impl FnOnce() -> Wait, answer: impl Fn(u64) -> Polled) -> Ended {
    run(async || {
        let started = Instant::now();
        wait().until(messages(), async || answer(started.elapsed().as_secs())).await
    })
}

fn messages() -> Messages {
    Messages {
        timed_out: "it did not end".into(),
        hint: "see there".into(),
        interrupted: "interrupted; it continues".into(),
    }
}

fn unlimited() -> Wait {
    Wait::new(None, false)
}

fn within(seconds: u64) -> Wait {
    Wait::new(Some(Duration::from_secs(seconds)), false)
}

fn running(line: &str) -> Polled {
    Ok(Progress::Running(line.into()))
}

fn failing<T>(code: Code) -> Result<T, Failure> {
    Err(Failure::call("look")(Status::new(code, "away")))
}

#[test]
fn each_change_is_shown_once_unless_the_wait_is_quiet() {
    let answer = |second| match second {
        0..10 => running("one"),
        10..20 => running(""),
        20..30 => running("two"),
        30..40 => failing(Code::Unavailable),
        _ => Ok(Progress::Done(())),
    };
    let printed = follow(unlimited, answer).printed;
    let lines: Vec<&str> = printed.lines().collect();
    assert!(
        matches!(lines[..], ["one", "two", note] if note.ends_with("; retrying for up to 3m")),
        "{printed}"
    );
    assert_eq!(follow(|| Wait::new(None, true), answer).printed, "");
}

#[test]
fn without_a_timeout_a_wait_survives_any_number_of_outages() {
    let ended = follow(unlimited, |second| match second {
        3600.. => Ok(Progress::Done(())),
        _ if second % 180 < 170 => failing(Code::Unavailable),
        _ => running(""),
    });
    assert_eq!(ended.exit(), (0, 3600));
}

#[test]
fn a_long_outage_ends_with_its_error() {
    let ended = follow(unlimited, |_| failing(Code::Unavailable));
    assert_eq!(ended.exit(), (EXIT_ERROR, 180));
    assert_eq!(
        ended.message(),
        "cannot look: away; gave up after 3m, but the operation may continue"
    );
}

#[test]
fn a_refusal_ends_the_wait_at_once() {
    for code in [Code::PermissionDenied, Code::Unauthenticated, Code::NotFound] {
        assert_eq!(follow(unlimited, |_| failing(code)).exit(), (EXIT_ERROR, 0));
    }
}

#[test]
fn the_timeout_gives_exit_code_3_also_in_an_outage() {
    let ended = follow(|| within(30), |_| running(""));
    assert_eq!(ended.exit(), (3, 30));
    assert_eq!(ended.message(), "it did not end within 30s; see there");
    assert_eq!(follow(|| within(30), |_| failing(Code::Unavailable)).exit(), (3, 30));
    assert_eq!(follow(|| within(u64::MAX), |_| failing(Code::Unknown)).exit(), (EXIT_ERROR, 180));
}

#[test]
fn a_poll_that_hangs_ends_like_an_outage() {
    let hang = async || pending::<Polled>().await;
    assert_eq!(run(async || unlimited().until(messages(), hang).await).exit(), (EXIT_ERROR, 180));
    assert_eq!(run(async || within(30).until(messages(), hang).await).exit(), (3, 30));
}

#[test]
fn a_timeout_of_zero_looks_once() {
    let slow = async || {
        sleep(Duration::from_secs(1)).await;
        Ok(Progress::Done(()))
    };
    assert_eq!(run(async || within(0).until(messages(), slow).await).exit(), (0, 1));
    assert_eq!(follow(|| within(0), |_| Ok(Progress::Streaming)).exit(), (3, 0));
}

#[test]
fn a_default_timeout_starts_again_after_an_outage_and_yields_to_the_option() {
    let default = Duration::from_secs(30);
    let answer = |second| match second {
        20..100 => failing(Code::Unavailable),
        _ => running(""),
    };
    let (code, seconds) = follow(|| unlimited().with_default_timeout(default), answer).exit();
    assert!(code == 3 && (130..=131).contains(&seconds), "{code} after {seconds} s");
    assert_eq!(follow(|| within(500).with_default_timeout(default), answer).exit(), (3, 500));
}

#[test]
fn ctrl_c_ends_even_a_poll_that_hangs() {
    let ended = run(async || {
        let mut wait = unlimited();
        let polls = wait.repeat(is_transient, async || pending::<Polled>().await);
        let stopped = unless(sleep(Duration::from_secs(7)), polls).await;
        stopped.map_err(|stop| stop.into_failure(messages()))
    });
    assert_eq!(ended.exit(), (3, 7));
    assert_eq!(ended.message(), "interrupted; it continues");
}

#[test]
fn a_locked_daemon_delays_a_poll_but_refuses_a_request() {
    let answer = |second| match second {
        0..60 => failing(Code::FailedPrecondition),
        _ => Ok(Progress::Done(())),
    };
    assert_eq!(follow(unlimited, answer).exit(), (0, 60));
    let request = |code| run(async || within(1).retry(async || failing(code)).await).exit();
    assert_eq!(request(Code::FailedPrecondition), (EXIT_ERROR, 0));
    assert_eq!(request(Code::Unavailable), (EXIT_ERROR, 180));
}
