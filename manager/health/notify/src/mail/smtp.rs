//! The dialogue with a mail server. lettre's own transport does not say which recipients were
//! refused, and has one timeout for all steps.

use std::{error::Error as _, time::Duration};

use lettre::{
    Address, Message,
    message::{Mailbox, header::ContentType},
    transport::smtp::{
        self,
        authentication::DEFAULT_MECHANISMS,
        client::{AsyncSmtpConnection as Connection, TlsParameters},
        commands::{Data, Mail, Rcpt},
        extension::{ClientId, MailBodyParameter, MailParameter},
    },
};
use skep_ca::error_text::cause;
use skep_proto::skep::RefusedRecipient;
use tokio::time::timeout;

use super::{Mailer, Security};
use crate::http::{CONNECT_TIMEOUT, Request, SendError};

/// The timeout for the greeting and for each command (RFC 5321, 4.5.3.2).
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5 * 60);
/// The timeout for the reply to the final dot. The server has the message by then, so giving up
/// causes a duplicate.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(10 * 60);
/// The answer to QUIT changes nothing.
const QUIT_TIMEOUT: Duration = Duration::from_secs(2);
/// The answer of a server that is closing the connection. It is not about a recipient.
const SERVICE_UNAVAILABLE: u16 = 421;

impl Mailer {
    /// Sends the request's body. Returns the recipients that were refused.
    pub async fn send(&self, request: &Request) -> Result<Vec<RefusedRecipient>, SendError> {
        let tls = match self.security {
            Security::Tls => Some(self.tls_parameters().await?),
            Security::None | Security::StartTls => None,
        };
        let (server, hello) = ((self.host.as_str(), self.port), self.hello());
        let connecting =
            Connection::connect_tokio1(server, Some(CONNECT_TIMEOUT), &hello, tls, None);
        self.send_on(step(connecting).await?.map_err(failed)?, request).await
    }

    /// Some servers refuse a client that calls itself localhost.
    pub(super) fn hello(&self) -> ClientId {
        ClientId::Domain(self.from.domain().to_owned())
    }

    pub(super) async fn send_on(
        &self,
        mut connection: Connection,
        request: &Request,
    ) -> Result<Vec<RefusedRecipient>, SendError> {
        let result = self.transaction(&mut connection, request).await;
        let _ = timeout(QUIT_TIMEOUT, connection.abort()).await;
        result
    }

    async fn transaction(
        &self,
        connection: &mut Connection,
        request: &Request,
    ) -> Result<Vec<RefusedRecipient>, SendError> {
        let content = self.message(request)?.formatted();
        if self.security == Security::StartTls {
            let tls = self.tls_parameters().await?;
            step(connection.starttls(tls, &self.hello())).await?.map_err(failed)?;
        }
        if let Some(credentials) = &self.credentials {
            step(connection.auth(DEFAULT_MECHANISMS, credentials)).await?.map_err(failed)?;
        }
        let sender = Mail::new(Some(self.from.clone()), self.parameters(&content));
        step(connection.command(sender)).await?.map_err(failed)?;

        let is_wanted = |address: &&Address| {
            request.recipients.is_empty() || request.recipients.contains(&address.to_string())
        };
        let recipients = Vec::from_iter(self.to.iter().filter(is_wanted));
        let mut refused = Vec::new();
        for &address in &recipients {
            let recipient = Rcpt::new(address.clone(), Vec::new());
            if let Err(error) = step(connection.command(recipient)).await? {
                refused.push(refusal(address, error)?);
            }
        }
        if refused.len() < recipients.len() {
            step(connection.command(Data)).await?.map_err(failed)?;
            let confirmed = timeout(CONFIRMATION_TIMEOUT, connection.message(&content)).await;
            confirmed.map_err(|_| timed_out())?.map_err(failed)?;
        }
        Ok(refused)
    }

    fn message(&self, request: &Request) -> Result<Message, SendError> {
        // Spam filters distrust an ID without a domain.
        let domain = Some(self.from.domain()).filter(|domain| domain.contains('.'));
        let id = format!("<{}@{}>", request.header("message-id"), domain.unwrap_or("skep.invalid"));
        let mut builder = Message::builder()
            .from(Mailbox::new(Some("Skep".into()), self.from.clone()))
            .subject(request.header("subject").replace(char::is_control, " "))
            .message_id(Some(id))
            .header(ContentType::TEXT_PLAIN);
        for address in &self.to {
            builder = builder.to(Mailbox::new(None, address.clone()));
        }
        let built = builder.body(request.body.clone().unwrap_or_default());
        built.map_err(|error| SendError::Unreachable(error.to_string()))
    }

    /// Returns the SMTP extensions that non-ASCII addresses and content need.
    fn parameters(&self, content: &[u8]) -> Vec<MailParameter> {
        let mut addresses = self.to.iter().chain([&self.from]);
        let is_international = addresses.any(|address| !address.to_string().is_ascii());
        let eight_bit = MailParameter::Body(MailBodyParameter::EightBitMime);
        let utf8 = is_international.then_some(MailParameter::SmtpUtfEight);
        utf8.into_iter().chain((!content.is_ascii()).then_some(eight_bit)).collect()
    }

    async fn tls_parameters(&self) -> Result<TlsParameters, SendError> {
        let host = self.host.clone();
        // This reads the CAs of the machine.
        let built = skep_host::spawn_blocking(move || TlsParameters::new(host)).await;
        built.map_err(|error| SendError::Unreachable(error.to_string()))?.map_err(failed)
    }
}

async fn step<T>(step: impl Future<Output = T>) -> Result<T, SendError> {
    timeout(COMMAND_TIMEOUT, step).await.map_err(|_| timed_out())
}

fn timed_out() -> SendError {
    SendError::Unreachable("timed out".into())
}

/// Converts an SMTP error to the refusal of one recipient. Fails if the error ends the whole
/// transaction.
fn refusal(address: &Address, error: smtp::Error) -> Result<RefusedRecipient, SendError> {
    let is_of_recipient = error.status().is_some_and(|code| u16::from(code) != SERVICE_UNAVAILABLE);
    match code(&error).filter(|_| is_of_recipient) {
        Some(code) => {
            let is_temporary = error.is_transient();
            Ok(RefusedRecipient { address: address.to_string(), code, is_temporary })
        }
        None => Err(failed(error)),
    }
}

/// Returns the reply code, with the enhanced status code (RFC 3463) if the server's text begins
/// with one.
fn code(error: &smtp::Error) -> Option<String> {
    let basic = error.status()?;
    let text = error.source().map(ToString::to_string).unwrap_or_default();
    let is_number = |part: &str| {
        (1..=3).contains(&part.len()) && part.bytes().all(|byte| byte.is_ascii_digit())
    };
    let is_enhanced = |word: &&str| word.split('.').count() == 3 && word.split('.').all(is_number);
    Some(match text.split_whitespace().next().filter(is_enhanced) {
        Some(enhanced) => format!("{basic} {enhanced}"),
        None => basic.to_string(),
    })
}

fn failed(error: smtp::Error) -> SendError {
    if let Some(code) = code(&error) {
        let advice = match code.split_once(' ').unwrap_or((&code, "")) {
            // Exchange Online, where logins with a password are turned off.
            (_, "5.7.30") => "it accepts no password for SMTP; use another server",
            ("530" | "534" | "535", _) => "check the user and the password",
            _ if error.is_transient() => "it may work later",
            _ => "check the addresses, and that the user may send from that address",
        };
        return SendError::MailRefused { code, advice };
    }
    if error.is_response() {
        return SendError::Unreachable("its answer is not SMTP; check the scheme and port".into());
    }
    SendError::Unreachable(cause(&error))
}
