//! The exec behind a terminal.

use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value, json};
use skep_client::{
    backend::Backend,
    containers::{self, DETACH_KEYS, FrameReceiver, FrameSender},
};
use skep_docker_types::Created;
use skep_proto::skep::{ContainerCall, ContainerOperation as Operation, ExecOptions};
use tokio::{
    sync::{mpsc, watch},
    task::yield_now,
    time::{Instant, sleep, sleep_until, timeout},
};
use tonic::Status;

use super::screen::{FEED_BYTES_MAX, Screen, Size};

const COMMAND: [&str; 3] = ["sh", "-c", "command -v bash >/dev/null && exec bash || exec sh"];
/// Output within this time is sent as one screen.
const FRAME_INTERVAL: Duration = Duration::from_millis(20);
/// Replaces `FRAME_INTERVAL` while the output scrolls too fast to be read.
const FLOOD_INTERVAL: Duration = Duration::from_millis(250);
/// Keeps proxies from closing the stream, and finds a browser that has gone.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// Longer than the 5 s for which an engine waits until the command has started.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// An engine leaves the shell running when its client goes. Ctrl-C and Ctrl-D end it, and a
/// program that runs in it.
const HANG_UP_KEYS: [&str; 4] = ["\x03", "\x04", "\x03", "\x04"];
/// Ctrl-C discards the keys that follow it at once.
const HANG_UP_INTERVAL: Duration = Duration::from_millis(300);

#[derive(Deserialize)]
pub struct Input {
    text: String,
    size: Size,
}

pub struct Shell {
    backend: Backend,
    task_id: String,
    exec_id: String,
    size: watch::Sender<Size>,
}

impl Shell {
    pub async fn create(backend: Backend, task_id: String, size: Size) -> Result<Shell, Status> {
        let exec = ExecOptions {
            command: COMMAND.map(String::from).into(),
            env: vec!["TERM=xterm-256color".into()],
            tty: true,
            attach_stdin: true,
            attach_stdout: true,
            attach_stderr: true,
            detach_keys: DETACH_KEYS.into(),
            ..Default::default()
        };
        let mut shell =
            Shell { backend, task_id, exec_id: String::new(), size: watch::Sender::new(size) };
        let created = shell
            .ask(ContainerCall { exec: Some(exec), ..shell.call(Operation::CreateExec) })
            .await?;
        shell.exec_id = created.id;
        Ok(shell)
    }

    /// Returns when the shell has ended or the page has gone.
    pub async fn run(
        self,
        inputs: mpsc::Receiver<Input>,
        page: &mpsc::Sender<Value>,
    ) -> Result<(), Status> {
        let exec = Some(ExecOptions { tty: true, ..Default::default() });
        let call = ContainerCall { exec, ..self.call(Operation::StartExec) };
        let (sender, mut receiver) = containers::open(&self.backend, call).await?;
        receiver.success().await?;
        tokio::select! {
            ended = self.show(&mut receiver, page) => return ended,
            () = self.pass_on(inputs, &sender) => {}
            () = page.closed() => {}
        }
        let hang_up = async {
            for key in HANG_UP_KEYS {
                sender.send_data(key.into()).await;
                sleep(HANG_UP_INTERVAL).await;
            }
        };
        tokio::select! {
            _ = timeout(CALL_TIMEOUT, hang_up) => Ok(()),
            ended = receiver.copy_to(tokio::io::sink()) => ended,
        }
    }

    async fn pass_on(&self, mut inputs: mpsc::Receiver<Input>, sender: &FrameSender) {
        let mut has_size = self.send_size().await;
        while let Some(Input { text, size }) = inputs.recv().await {
            if !has_size || size != self.size() {
                self.size.send_replace(size);
                has_size = self.send_size().await;
            }
            sender.send_data(text.into()).await;
        }
    }

    async fn show(
        &self,
        output: &mut FrameReceiver,
        page: &mpsc::Sender<Value>,
    ) -> Result<(), Status> {
        let (mut screen, mut resized) = (Screen::new(self.size()), self.size.subscribe());
        let (mut sent_at, mut has_changed) = (Instant::now(), true);
        // `run` notices a page that has gone, so errors of `send` are ignored.
        loop {
            let interval = if screen.is_flooded() { FLOOD_INTERVAL } else { FRAME_INTERVAL };
            let delay = if has_changed { interval } else { KEEPALIVE_INTERVAL };
            tokio::select! {
                () = sleep_until(sent_at + delay) => {
                    let _ = page.send(if has_changed { screen.take() } else { json!({}) }).await;
                    (sent_at, has_changed) = (Instant::now(), false);
                    continue;
                }
                _ = resized.changed() => screen.resize(self.size()),
                data = output.data() => {
                    let Some(data) = data? else { break };
                    for piece in data.chunks(FEED_BYTES_MAX) {
                        screen.feed(piece);
                        yield_now().await;
                    }
                }
            }
            has_changed = true;
        }
        let _ = page.send(screen.take()).await;
        Ok(())
    }

    fn size(&self) -> Size {
        *self.size.borrow()
    }

    /// Returns whether the engine has it.
    async fn send_size(&self) -> bool {
        let Size { columns, rows } = self.size();
        let query = format!("h={rows}&w={columns}");
        self.ask(ContainerCall { query, ..self.call(Operation::ResizeExec) }).await.is_ok()
    }

    fn call(&self, operation: Operation) -> ContainerCall {
        ContainerCall {
            exec_id: self.exec_id.clone(),
            ..ContainerCall::new(&self.task_id, operation)
        }
    }

    async fn ask(&self, call: ContainerCall) -> Result<Created, Status> {
        let answer = timeout(CALL_TIMEOUT, containers::ask(&self.backend, call)).await;
        let body = answer.map_err(|_| Status::deadline_exceeded("the node does not answer"))??;
        Ok(serde_json::from_slice(&body).unwrap_or_default())
    }
}
