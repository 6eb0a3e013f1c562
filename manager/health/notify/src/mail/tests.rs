//! The URL, and the dialogue with a server in memory, in virtual time.

use std::{
    io,
    net::SocketAddr,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use lettre::transport::smtp::client::AsyncSmtpConnection;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, BufReader, ReadBuf},
    net::TcpListener,
    time::sleep,
};

use super::*;
use crate::http::{Request, SendError};

fn mailer(url: &str) -> Result<Mailer, InvalidUrl> {
    Mailer::new(&Url::parse(url).unwrap())
}

fn request(subject: &str, text: &str) -> Request {
    let headers = vec![("subject", subject.to_owned()), ("message-id", "skep.1".to_owned())];
    Request::new(String::new(), headers, Some(text.to_owned()))
}

/// A server without STARTTLS.
#[derive(Default)]
struct Server {
    /// The answers to the lines that begin so. All other commands succeed.
    answers: &'static [(&'static str, &'static str)],
    /// How long it takes to confirm a message.
    scan_seconds: u64,
}

impl Server {
    /// Serves one connection, and returns all lines that it has read.
    async fn serve(self, stream: impl AsyncRead + AsyncWrite) -> Vec<String> {
        let (reader, mut writer) = tokio::io::split(stream);
        let (mut lines, mut read) = (BufReader::new(reader).lines(), Vec::new());
        let mut is_data = false;
        writer.write_all(b"220 ready\r\n").await.unwrap();
        while let Ok(Some(line)) = lines.next_line().await {
            let usual = match line.split(' ').next().unwrap() {
                _ if is_data && line != "." => "",
                "EHLO" => "250-hello\r\n250 AUTH PLAIN\r\n",
                "AUTH" => "235 ok\r\n",
                "DATA" => "354 go on\r\n",
                "QUIT" => "221 bye\r\n",
                _ => "250 ok\r\n",
            };
            let special = self.answers.iter().find(|(start, _)| line.starts_with(start));
            if is_data && line == "." {
                sleep(Duration::from_secs(self.scan_seconds)).await;
            }
            is_data = line == "DATA" || is_data && line != ".";
            read.push(line);
            let _ = writer.write_all(special.map_or(usual, |(_, answer)| answer).as_bytes()).await;
        }
        read
    }

    /// The result of sending this request, and the lines that the server has read.
    async fn receive(
        self,
        url: &str,
        request: Request,
    ) -> (Result<Vec<RefusedRecipient>, SendError>, Vec<String>) {
        let (client, server) = tokio::io::duplex(4096);
        let mailer = mailer(url).unwrap();
        let sending = async {
            let (stream, hello) = (Box::new(Pipe(client)), mailer.hello());
            let connection = AsyncSmtpConnection::connect_with_transport(stream, &hello).await;
            mailer.send_on(connection.unwrap(), &request).await
        };
        tokio::join!(sending, self.serve(server))
    }
}

#[derive(Debug)]
struct Pipe(tokio::io::DuplexStream);

impl lettre::transport::smtp::client::AsyncTokioStream for Pipe {
    fn peer_addr(&self) -> io::Result<SocketAddr> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

impl AsyncRead for Pipe {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context,
        buf: &mut ReadBuf,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl AsyncWrite for Pipe {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

fn has(lines: &[String], start: &str) -> bool {
    lines.iter().any(|line| line.starts_with(start))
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
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    let mailer = mailer(&format!("smtp://me%40a.org:p%2F@{addr}?to=b+c@a.org,d@a.org")).unwrap();
    let request = request("db is down\r\nBcc: e", ".\ntext");
    let serving = async { Server::default().serve(listener.accept().await.unwrap().0).await };
    let (sent, lines) = tokio::join!(mailer.send(&request), serving);
    assert_eq!(sent.unwrap(), []);
    for expected in [
        "AUTH PLAIN AG1lQGEub3JnAHAv",
        "MAIL FROM:<me@a.org>",
        "RCPT TO:<b+c@a.org>",
        "RCPT TO:<d@a.org>",
        "Subject: db is down",
        "Message-ID: <skep.1@a.org>",
        "text",
    ] {
        assert!(has(&lines, expected), "{expected}: {lines:?}");
    }
    assert!(!has(&lines, "Bcc"), "{lines:?}");
}

#[tokio::test(start_paused = true)]
async fn an_error_has_the_enhanced_code_and_no_text_of_the_server() {
    for (answers, expected) in [
        (&[("AUTH", "535 s3cret is wrong\r\n")], "535; check the user and the password"),
        (&[("AUTH", "535 5.7.8 s3cret\r\n")], "535 5.7.8; check the user and the password"),
        (
            &[("AUTH", "550 5.7.30 s3cret\r\n")],
            "550 5.7.30; it accepts no password for SMTP; use another server",
        ),
    ] {
        let server = Server { answers, ..Default::default() };
        let url = "smtp://me:s3cret@localhost?to=b@a.org";
        let (sent, _) = server.receive(url, request("a", "b")).await;
        assert_eq!(sent.unwrap_err().to_string(), format!("the mail server answered {expected}"));
    }
}

#[tokio::test(start_paused = true)]
async fn an_error_says_that_the_server_does_not_speak_smtp() {
    let server =
        Server { answers: &[("MAIL", "HTTP/1.1 400 Bad Request\r\n")], ..Default::default() };
    let (sent, _) = server.receive("smtp://localhost?to=b@a.org", request("a", "b")).await;
    let error = sent.unwrap_err().to_string();
    assert!(error.contains("its answer is not SMTP; check the scheme and port"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_server_without_starttls_gets_no_password() {
    let url = "smtp://me:s3cret@a.org?to=b@a.org";
    let (sent, lines) = Server::default().receive(url, request("a", "b")).await;
    let error = sent.unwrap_err().to_string();
    assert!(error.contains("STARTTLS"), "{error}");
    assert!(!has(&lines, "AUTH"));
}

#[tokio::test(start_paused = true)]
async fn refused_recipients_do_not_stop_the_mail_to_the_others() {
    let answers = &[("RCPT TO:<b@", "550 5.1.1 unknown\r\n"), ("RCPT TO:<c@", "452 full\r\n")];
    let url = "smtp://localhost?to=b@a.org,c@a.org,d@a.org";
    let server = Server { answers, ..Default::default() };
    let (sent, lines) = server.receive(url, request("a", "text")).await;
    let refused = sent.unwrap();
    assert_eq!(
        refusal_text(&refused),
        "the mail server refused b@a.org (550 5.1.1), c@a.org (452)"
    );
    assert_eq!([refused[0].is_temporary, refused[1].is_temporary], [false, true]);
    assert!(has(&lines, "RCPT TO:<d@a.org>") && has(&lines, "text"), "{lines:?}");
}

#[tokio::test(start_paused = true)]
async fn a_retry_goes_only_to_the_given_recipients() {
    let retry = Request { recipients: vec!["c@a.org".into()], ..request("a", "b") };
    let (_, lines) = Server::default().receive("smtp://localhost?to=b@a.org,c@a.org", retry).await;
    assert!(has(&lines, "RCPT TO:<c@") && !has(&lines, "RCPT TO:<b@"), "{lines:?}");
}

#[tokio::test(start_paused = true)]
async fn a_server_has_ten_minutes_to_confirm_a_message() {
    for (scan_seconds, is_sent) in [(599, true), (601, false)] {
        let server = Server { scan_seconds, ..Default::default() };
        let (sent, _) = server.receive("smtp://localhost?to=b@a.org", request("a", "b")).await;
        assert_eq!(sent.is_ok(), is_sent, "{scan_seconds}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_confirmed_message_is_sent_also_without_an_answer_to_quit() {
    let server = Server { answers: &[("QUIT", "")], ..Default::default() };
    let (sent, _) = server.receive("smtp://localhost?to=b@a.org", request("a", "b")).await;
    assert_eq!(sent.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn no_message_id_ends_in_localhost() {
    let url = "smtp://localhost?to=root@localhost";
    let (_, lines) = Server::default().receive(url, request("a", "b")).await;
    assert!(has(&lines, "Message-ID: <skep.1@skep.invalid>"), "{lines:?}");
}
