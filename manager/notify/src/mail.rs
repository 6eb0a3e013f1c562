//! E-mail by SMTP. The URL of a receiver has the server, the credentials and the addresses:
//! `smtp://USER:PASSWORD@HOST:PORT?to=A,B&from=C`. No error repeats it, or a text of the server.

use std::net::IpAddr;

use lettre::{
    Address, AsyncSmtpTransport, AsyncTransport as _, Message, Tokio1Executor,
    message::{Mailbox, header::ContentType},
    transport::smtp::{
        self,
        authentication::Credentials,
        client::{Tls, TlsParameters},
        extension::ClientId,
    },
};
use percent_encoding::percent_decode_str;
use reqwest::Url;
use skep_ca::error_text::cause;
use tokio::time::timeout;

use crate::http::{REQUEST_TIMEOUT, SendError};

const RECIPIENTS_MAX: usize = 20;

/// Why a URL does not describe an e-mail receiver.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidUrl(&'static str);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Security {
    None,
    StartTls,
    Tls,
}

/// The parts of a URL.
pub struct Mailer {
    host: String,
    port: u16,
    security: Security,
    credentials: Option<Credentials>,
    from: Address,
    to: Vec<Address>,
}

pub fn is_mail(url: &Url) -> bool {
    ["smtp", "smtps"].contains(&url.scheme())
}

fn decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

fn address(text: &str) -> Result<Address, InvalidUrl> {
    let parsed = text.trim().parse().ok().filter(|_| !text.contains(char::is_control));
    parsed.ok_or(InvalidUrl("write each address like you@example.org, without a name"))
}

impl Mailer {
    pub fn new(url: &Url) -> Result<Mailer, InvalidUrl> {
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']).to_lowercase();
        if host.is_empty() || url.path().len() > 1 || url.fragment().is_some() {
            return Err(InvalidUrl(
                "write smtp://USER:PASSWORD@HOST?to=ADDRESS; in a password, write / ? # % as %2F \
                 %3F %23 %25",
            ));
        }
        let is_loopback =
            host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let mut security = match url.scheme() {
            "smtps" => Security::Tls,
            _ if is_loopback => Security::None,
            _ => Security::StartTls,
        };
        let (mut from, mut to) = (None, Vec::new());
        // Unlike in a form, a plus is a part of an address.
        for pair in url.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
            match pair.split_once('=') {
                Some(("from", text)) => from = Some(address(&decoded(text))?),
                Some(("to", list)) => {
                    for text in decoded(list).split(',') {
                        to.push(address(text)?);
                    }
                }
                Some(("tls", "off")) if security != Security::Tls => security = Security::None,
                _ => return Err(InvalidUrl("the options are to, from and, with smtp://, tls=off")),
            }
        }
        if !(1..=RECIPIENTS_MAX).contains(&to.len()) {
            return Err(InvalidUrl("add ?to=ADDRESS to the URL, with up to 20 addresses"));
        }
        let port = url.port().unwrap_or(match security {
            Security::None => 25,
            Security::StartTls => 587,
            Security::Tls => 465,
        });
        if port == 465 && security != Security::Tls {
            return Err(InvalidUrl("write smtps:// for port 465"));
        }
        let user = decoded(url.username());
        let from = from.or_else(|| address(&user).ok()).unwrap_or_else(|| to[0].clone());
        let password = decoded(url.password().unwrap_or_default());
        let credentials = (!user.is_empty()).then(|| Credentials::new(user, password));
        Ok(Mailer { host, port, security, credentials, from, to })
    }

    pub async fn send(self, subject: &str, text: String) -> Result<(), SendError> {
        let sent = timeout(REQUEST_TIMEOUT, self.deliver(subject, text)).await;
        sent.unwrap_or_else(|_| Err(SendError::Unreachable("timed out".into())))
    }

    async fn deliver(self, subject: &str, text: String) -> Result<(), SendError> {
        let Mailer { host, port, security, credentials, from, to } = self;
        // Some servers refuse a client that calls itself localhost.
        let hello = ClientId::Domain(from.domain().to_owned());
        let mut builder = Message::builder()
            .from(Mailbox::new(Some("Skep".into()), from))
            .subject(subject.replace(char::is_control, " "))
            .message_id(None)
            .header(ContentType::TEXT_PLAIN);
        for address in to {
            builder = builder.to(Mailbox::new(None, address));
        }
        let message =
            builder.body(text).map_err(|error| SendError::Unreachable(error.to_string()))?;
        let tls = match security {
            Security::None => Tls::None,
            Security::StartTls => Tls::Required(tls_parameters(host.clone()).await?),
            Security::Tls => Tls::Wrapper(tls_parameters(host.clone()).await?),
        };
        let mut transport = AsyncSmtpTransport::<Tokio1Executor>::builder_dangerous(host)
            .port(port)
            .tls(tls)
            .hello_name(hello);
        if let Some(credentials) = credentials {
            transport = transport.credentials(credentials);
        }
        let transport = transport.build::<Tokio1Executor>();
        transport.send(message).await.map(drop).map_err(failed)
    }
}

async fn tls_parameters(host: String) -> Result<TlsParameters, SendError> {
    // This reads the CAs of the machine.
    let built = skep_host::spawn_blocking(move || TlsParameters::new(host)).await;
    built.map_err(|error| SendError::Unreachable(error.to_string()))?.map_err(failed)
}

fn failed(error: smtp::Error) -> SendError {
    if let Some(code) = error.status() {
        let code = code.to_string();
        let advice = match code.as_str() {
            "530" | "534" | "535" => "check the user and the password",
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

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
        net::TcpListener,
        task::JoinHandle,
    };

    use super::*;

    fn mailer(url: &str) -> Result<Mailer, InvalidUrl> {
        Mailer::new(&Url::parse(url).unwrap())
    }

    /// A server for one connection, without STARTTLS. It returns all lines that it has read.
    async fn server(to_auth: &'static str) -> (u16, JoinHandle<Vec<String>>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let serve = async move {
            let (reader, mut writer) = listener.accept().await.unwrap().0.into_split();
            let (mut lines, mut read) = (BufReader::new(reader).lines(), Vec::new());
            let mut is_data = false;
            writer.write_all(b"220 ready\r\n").await.unwrap();
            while let Ok(Some(line)) = lines.next_line().await {
                let answer = match line.split(' ').next().unwrap() {
                    _ if is_data && line != "." => "",
                    "EHLO" => "250-hello\r\n250 AUTH PLAIN\r\n",
                    "AUTH" => to_auth,
                    "DATA" => "354 go on\r\n",
                    "QUIT" => "221 bye\r\n",
                    _ => "250 ok\r\n",
                };
                is_data = line == "DATA" || is_data && line != ".";
                read.push(line);
                let _ = writer.write_all(answer.as_bytes()).await;
            }
            read
        };
        (port, tokio::spawn(serve))
    }

    #[test]
    fn only_a_local_server_or_an_option_turns_tls_off() {
        for (url, security, port) in [
            ("smtp://a.org?to=b@a.org", Security::StartTls, 587),
            ("smtp://me@a.org:pass@a.org:25/?to=b@a.org", Security::StartTls, 25),
            ("smtps://a.org?to=b@a.org", Security::Tls, 465),
            ("smtp://a.org?to=b@a.org&tls=off", Security::None, 25),
            ("smtp://[::1]?to=b@a.org", Security::None, 25),
            ("smtp://localhost.a.org?to=b@a.org", Security::StartTls, 587),
        ] {
            let mailer = mailer(url).unwrap();
            assert_eq!((mailer.security, mailer.port), (security, port), "{url}");
        }
        for url in [
            "smtp://a.org",
            "smtp://a.org:465?to=b@a.org",
            "smtps://a.org?to=b@a.org&tls=off",
            "smtp://me:1/s3cret@a.org?to=b@a.org",
            "smtp://a.org?to=b@a.org%0D%0ABcc:c@a.org",
            "smtp://a.org?to=b@a.org&cc=c@a.org",
        ] {
            assert!(mailer(url).is_err(), "{url}");
        }
    }

    #[tokio::test]
    async fn a_mail_is_sent_and_its_subject_stays_one_header() {
        let (port, server) = server("235 ok\r\n").await;
        let url = format!("smtp://me%40a.org:p%2F@127.0.0.1:{port}?to=b+c@a.org,d@a.org");
        mailer(&url).unwrap().send("db is down\r\nBcc: e", ".\ntext".into()).await.unwrap();
        let lines = server.await.unwrap();
        for expected in [
            "AUTH PLAIN AG1lQGEub3JnAHAv",
            "MAIL FROM:<me@a.org>",
            "RCPT TO:<b+c@a.org>",
            "RCPT TO:<d@a.org>",
            "Subject: db is down",
            "text",
        ] {
            assert!(lines.iter().any(|line| line.starts_with(expected)), "{expected}: {lines:?}");
        }
        assert!(!lines.iter().any(|line| line.starts_with("Bcc")), "{lines:?}");
    }

    #[tokio::test]
    async fn an_error_has_no_text_of_the_server() {
        let (port, _server) = server("535 s3cret is wrong\r\n").await;
        let mailer = mailer(&format!("smtp://me:s3cret@127.0.0.1:{port}?to=b@a.org")).unwrap();
        let error = mailer.send("a", "b".into()).await.unwrap_err().to_string();
        assert_eq!(error, "the mail server answered 535; check the user and the password");
    }

    #[tokio::test]
    async fn a_server_without_starttls_gets_no_password() {
        let (port, server) = server("235 ok\r\n").await;
        let local = mailer(&format!("smtp://me:s3cret@127.0.0.1:{port}?to=b@a.org")).unwrap();
        let remote = Mailer { security: Security::StartTls, ..local };
        let error = remote.send("a", "b".into()).await.unwrap_err().to_string();
        assert!(error.contains("STARTTLS"), "{error}");
        assert!(!server.await.unwrap().iter().any(|line| line.starts_with("AUTH")));
    }
}
