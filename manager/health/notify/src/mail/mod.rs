//! E-mail by SMTP. The URL of a receiver has the server, the credentials and the addresses:
//! `smtp://USER:PASSWORD@HOST:PORT?to=A,B&from=C`. No error repeats it, or a text of the server.
//! Only a refused recipient is named.

mod smtp;
#[cfg(test)]
mod tests;

use std::net::IpAddr;

use lettre::{Address, transport::smtp::authentication::Credentials};
use percent_encoding::percent_decode_str;
use reqwest::Url;
use skep_proto::skep::RefusedRecipient;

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

/// Returns the addresses in the URL of an e-mail receiver, or none for other receivers.
pub fn recipients(url: &str) -> Vec<String> {
    let mailer = Url::parse(url).ok().filter(is_mail).and_then(|url| Mailer::new(&url).ok());
    mailer.iter().flat_map(|mailer| &mailer.to).map(ToString::to_string).collect()
}

/// Describes which recipients a server has refused, and with which codes. Empty if there are none.
pub fn refusal_text(refused: &[RefusedRecipient]) -> String {
    let texts = refused.iter().map(|refusal| format!("{} ({})", refusal.address, refusal.code));
    match Vec::from_iter(texts).join(", ").as_str() {
        "" => String::new(),
        list => format!("the mail server refused {list}"),
    }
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
                        to.extend(Some(address(text)?).filter(|address| !to.contains(address)));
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
}
