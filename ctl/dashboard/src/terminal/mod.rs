//! A shell in a task. One request streams its screen, and others bring the keys.
//!
//! It is an exec of the signed-in user, so the managers authorize, audit and revoke it.

mod screen;
mod shell;

use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use axum::{
    Extension, Json,
    extract::State,
    response::{IntoResponse as _, Response},
};
use futures::stream;
use http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use skep_client::backend::Backend;
use tokio::sync::mpsc;

use self::{
    screen::Size,
    shell::{Input, Shell},
};
use crate::{
    access::token,
    reply::{READ_ONLY, Refusal, event_stream},
    routes::Context,
    sign_in::Browser,
};

/// The maximum number of open terminals. Each holds a screen in memory.
const TERMINALS_MAX: usize = 32;

/// The inputs of the open terminals, by a secret that only the page of each knows.
#[derive(Default)]
pub struct Terminals(Mutex<HashMap<String, mpsc::Sender<Input>>>);

impl Terminals {
    fn open(&self) -> MutexGuard<'_, HashMap<String, mpsc::Sender<Input>>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, input| !input.is_closed());
        all
    }
}

#[derive(Deserialize)]
pub struct Open {
    task: String,
    size: Size,
}

/// Answers with the secret, then with screens, and last with the reason for the end.
pub async fn open(
    State(context): State<Context>,
    Extension(browser): Extension<Browser>,
    Json(Open { task, size }): Json<Open>,
) -> Response {
    if context.read_only {
        return READ_ONLY.into_response();
    }
    let (secret, (input, inputs)) = (token().to_string(), mpsc::channel(1));
    let mut open = context.terminals.open();
    if open.len() >= TERMINALS_MAX {
        let why = "too many terminals are open; close some";
        return Refusal(StatusCode::SERVICE_UNAVAILABLE, why).into_response();
    }
    open.insert(secret.clone(), input);
    let backend = Backend::new(context.channel.on_behalf_of(&browser.on_behalf_of()));
    let (page, mut messages) = mpsc::channel::<Value>(1);
    // A task of its own, because it ends the shell after the page has gone.
    tokio::spawn(async move {
        page.send(json!({ "secret": secret })).await?;
        let ended = async { Shell::create(backend, task, size).await?.run(inputs, &page).await };
        let error = ended.await.err().map(|status| status.message().to_owned());
        page.send(json!({ "end": error.unwrap_or_default() })).await
    });
    let event = |message: Value| format!("data: {message}\n\n").into();
    event_stream(
        &context.streams,
        stream::poll_fn(move |cx| messages.poll_recv(cx).map(|next| next.map(event))),
    )
}

#[derive(Deserialize)]
pub struct Typed {
    secret: String,
    #[serde(flatten)]
    input: Input,
}

pub async fn input(
    State(context): State<Context>,
    Json(typed): Json<Typed>,
) -> Result<StatusCode, Refusal> {
    let closed = Refusal(StatusCode::GONE, "the terminal is closed");
    let input = context.terminals.open().get(&typed.secret).cloned().ok_or(closed)?;
    input.send(typed.input).await.map(|()| StatusCode::NO_CONTENT).map_err(|_| closed)
}
