//! `skep.v1.Notifications`.

use std::time::Duration;

use reqwest::Url;
use skep_proto::{
    reason,
    skep::{
        AddReceiverRequest, ListReceiversRequest, ListReceiversResponse, Notification,
        NotificationFormat as Format, NotificationReceiver as Receiver, ReceiverRequest,
        ReceiverSummary, notifications_server::Notifications,
    },
};
use skep_store::{Tables, Tx, UpdateError, View};
use tokio::time::timeout;
use tonic::{Request, Response, Status};

use crate::{
    Notifier,
    http::SendError,
    mail::{Mailer, is_mail, refusal_text},
    receivers,
};

const RECEIVERS_MAX: usize = 20;
const NAME_BYTES_MAX: usize = 64;
const URL_BYTES_MAX: usize = 2048;
/// Shorter than the timeouts of a command and of the dashboard.
const TEST_TIMEOUT: Duration = Duration::from_secs(18);

type Reply<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl Notifications for Notifier {
    async fn list_receivers(
        &self,
        _: Request<ListReceiversRequest>,
    ) -> Reply<ListReceiversResponse> {
        let view = self.current().await?;
        let summaries = skep_records::list(&view, &[]).map(|stored| match stored {
            Ok(receiver) => self.summary(&receiver),
            Err(error) => ReceiverSummary { error: error.to_string(), ..Default::default() },
        });
        Ok(Response::new(ListReceiversResponse { receivers: summaries.collect() }))
    }

    async fn add_receiver(&self, request: Request<AddReceiverRequest>) -> Reply<ReceiverSummary> {
        let receiver = Receiver { created_at: self.now(), ..validated(request.into_inner())? };
        let added = self.write(|tx| {
            if skep_records::stored::<Receiver>(tx, &[&receiver.name]).is_some() {
                return Err(Status::already_exists("it exists; to change it, remove it first"));
            }
            if skep_records::list::<Receiver>(tx, &[]).count() >= RECEIVERS_MAX {
                return Err(failed(format!("the limit is {RECEIVERS_MAX} receivers; remove one")));
            }
            skep_records::save(tx, &receiver).map_err(failed)
        });
        added.await?;
        Ok(Response::new(self.summary(&receiver)))
    }

    async fn test_receiver(&self, request: Request<ReceiverRequest>) -> Reply<ReceiverSummary> {
        let receiver = find(&*self.current().await?, &request.get_ref().name)?;
        let message = Notification { created_at: self.now(), ..Default::default() };
        let sent = timeout(TEST_TIMEOUT, self.send(&receiver, &message, &[])).await;
        let late = |_| {
            let seconds = TEST_TIMEOUT.as_secs();
            failed(format!(
                "the receiver has not answered within {seconds} s; the test may still arrive"
            ))
        };
        let refused = sent.map_err(late)?.map_err(failed)?;
        if refused != receiver.refused {
            let record = |stored: &mut Receiver| stored.refused.clone_from(&refused);
            receivers::modify(&self.store, &receiver, record).await.map_err(failed)?;
        }
        if !refused.is_empty() {
            let error = SendError::RecipientsRefused(refused);
            return Err(failed(format!("{error}; the other recipients got the test")));
        }
        Ok(Response::new(self.summary(&Receiver { refused, ..receiver })))
    }

    async fn remove_receiver(&self, request: Request<ReceiverRequest>) -> Reply<ReceiverSummary> {
        let name = request.into_inner().name;
        let removed = self.write(|tx| {
            if skep_records::delete_damaged::<Receiver>(tx, &[&name]).map_err(failed)? {
                return Ok(());
            }
            find(tx, &name)?;
            skep_records::delete::<Receiver>(tx, &[&name]).map_err(failed)
        });
        removed.await?;
        self.outcomes.lock().remove(&name);
        Ok(Response::new(ReceiverSummary { name, ..Default::default() }))
    }
}

impl Notifier {
    async fn current(&self) -> Result<View, Status> {
        self.group.read_barrier().await.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(self.store.view())
    }

    async fn write(
        &self,
        change: impl FnOnce(&mut Tx) -> Result<(), Status>,
    ) -> Result<(), Status> {
        self.store.update(change).await.map_err(|error| match error {
            UpdateError::Aborted(status) => status,
            error => reason::status(tonic::Code::Aborted, error.to_string(), error.reason()),
        })
    }

    fn summary(&self, receiver: &Receiver) -> ReceiverSummary {
        let outcome = self.outcomes.lock().get(&receiver.name).cloned().unwrap_or_default();
        let url = Url::parse(&receiver.url).ok();
        ReceiverSummary {
            name: receiver.name.clone(),
            host: url.as_ref().and_then(Url::host_str).unwrap_or_default().to_owned(),
            format: receiver.format,
            problems_only: receiver.problems_only,
            queued: receiver.outbox.len() as u32,
            delivered_at: outcome.delivered_at,
            error: outcome
                .error
                .map_or_else(|| refusal_text(&receiver.refused), |error| error.to_string()),
        }
    }
}

fn find(tables: &Tables, name: &str) -> Result<Receiver, Status> {
    let found = skep_records::get(tables, &[name]).map_err(failed)?;
    found.ok_or_else(|| Status::not_found("no such receiver (see 'skep notify ls')"))
}

fn failed(error: impl ToString) -> Status {
    Status::failed_precondition(error.to_string())
}

fn validated(request: AddReceiverRequest) -> Result<Receiver, Status> {
    let asked = request.format();
    let AddReceiverRequest { name, url, title, problems_only, with_log_line, .. } = request;
    for (field, text, others) in [("name", &name, "._-"), ("title", &title, "._- ")] {
        let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || others.contains(c));
        if !is_plain || !(1..=NAME_BYTES_MAX).contains(&text.len()) {
            let why =
                format!("the {field} needs 1 to {NAME_BYTES_MAX} of a-z, A-Z, 0-9 and '{others}'");
            return Err(Status::invalid_argument(why));
        }
    }

    if url.len() > URL_BYTES_MAX {
        return Err(Status::invalid_argument(format!("the URL has over {URL_BYTES_MAX} bytes")));
    }
    let is_known = |url: &Url| is_mail(url) || ["http", "https"].contains(&url.scheme());
    let url = Url::parse(&url).ok().filter(is_known).ok_or_else(|| {
        Status::invalid_argument(
            "write a URL with https://, http://, smtp:// or smtps://; in a password, write / ? # \
             as %2F %3F %23",
        )
    })?;

    if asked != Format::Unspecified && (asked == Format::Email) != is_mail(&url) {
        return Err(Status::invalid_argument("only the type email goes with smtp:// and smtps://"));
    }
    if is_mail(&url) {
        Mailer::new(&url).map_err(|error| Status::invalid_argument(error.to_string()))?;
    }

    // Unless the request names a format, it is inferred from the URL.
    let format = match url.host_str().unwrap_or_default() {
        _ if is_mail(&url) => Format::Email,
        _ if asked != Format::Unspecified => asked,
        "hooks.slack.com" => Format::Slack,
        "discord.com" | "discordapp.com" => Format::Discord,
        "hc-ping.com" => Format::Heartbeat,
        host if host.starts_with("ntfy.") => Format::Ntfy,
        _ => Format::Json,
    };

    Ok(Receiver {
        name,
        url: url.into(),
        format: format.into(),
        title,
        problems_only,
        with_log_line,
        ..Default::default()
    })
}
