//! Sends a rendered notification over HTTP or SMTP. No error contains any part of the channel's address.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use lettre::message::Mailbox;
use lettre::message::header::ContentType;
use lettre::transport::smtp::extension::ClientId;
use lettre::{AsyncSmtpTransport, AsyncTransport as _, Tokio1Executor};
use reqwest::header::{CONTENT_TYPE, USER_AGENT};
use reqwest::redirect::Policy;
use reqwest::{Client, Url};
use ring::{digest, hmac};
use std::time::Duration;
use swarm_core::model::{Channel, ChannelKind};
use swarm_core::notify::Message;
use swarm_core::notify::format::{Rendered, render};

const TIMEOUT: Duration = Duration::from_secs(10);
const ALERTS_PATH: &str = "/api/v2/alerts";
/// Before the base64 of a signing key, as in the Standard Webhooks specification.
const KEY_PREFIX: &str = "whsec_";
const KEY_BYTES_MIN: usize = 24;

/// Checks the syntax of the channel's addresses and key.
pub fn check(channel: &Channel) -> Result<(), String> {
    let url = url(channel)?;
    match channel.kind {
        ChannelKind::Email => mail(channel, String::new(), String::new()).and(transport(&url, "")).map(drop),
        ChannelKind::Webhook => signing_key(channel).map(drop),
        _ => Ok(()),
    }
}

/// `sender` is this host's name.
pub async fn send(message: &Message, sender: &str) -> Result<(), String> {
    let (channel, url) = (&message.channel, url(&message.channel)?);
    let sending = async {
        match render(message, sender) {
            Rendered::Mail { subject, body } => {
                let sent = transport(&url, sender)?.send(mail(channel, subject, body)?).await;
                sent.map(drop).map_err(|error| error.to_string())
            }
            rendered => request(message, url.clone(), rendered).await,
        }
    };
    let result = tokio::time::timeout(TIMEOUT, sending).await;
    // Errors of name resolution and TLS name the host, and an SMTP server may repeat the login.
    let private =
        [url.password(), Some(url.username()), url.host_str()].into_iter().flatten().filter(|it| it.len() > 2);
    let scrub = |error: String| private.fold(error, |error, part| error.replace(part, "***"));
    result.unwrap_or_else(|_| Err(format!("no response within {} s", TIMEOUT.as_secs()))).map_err(scrub)
}

fn url(channel: &Channel) -> Result<Url, String> {
    let schemes = if channel.kind == ChannelKind::Email { ["smtps", "smtp"] } else { ["https", "http"] };
    let url = Url::parse(channel.address.expose()).ok().filter(|url| schemes.contains(&url.scheme()) && url.has_host());
    let mut url = url
        .ok_or_else(|| format!("the address must be a URL that starts with {}:// or {}://", schemes[0], schemes[1]))?;
    if channel.kind == ChannelKind::Alertmanager && !url.path().ends_with(ALERTS_PATH) {
        url.set_path(&format!("{}{ALERTS_PATH}", url.path().trim_end_matches('/')));
    }
    Ok(url)
}

fn signing_key(channel: &Channel) -> Result<hmac::Key, String> {
    let bytes = channel.secret.expose().strip_prefix(KEY_PREFIX).and_then(|text| BASE64.decode(text).ok());
    let key = bytes.filter(|bytes| bytes.len() >= KEY_BYTES_MIN).map(|bytes| hmac::Key::new(hmac::HMAC_SHA256, &bytes));
    key.ok_or_else(|| {
        format!("a webhook's secret must be {KEY_PREFIX} and then at least {KEY_BYTES_MIN} bytes in base64")
    })
}

fn signature(key: &hmac::Key, id: &str, seconds: i64, body: &str) -> String {
    format!("v1,{}", BASE64.encode(hmac::sign(key, format!("{id}.{seconds}.{body}").as_bytes())))
}

async fn request(message: &Message, url: Url, rendered: Rendered) -> Result<(), String> {
    let channel = &message.channel;
    let failed = |error: reqwest::Error| node::error::chain(&error.without_url());
    let tls = tokio::task::spawn_blocking(|| runtime::image::client_tls(None, None, false)).await;
    let tls = tls.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
    // A redirect would take the secret elsewhere.
    let client = Client::builder().tls_backend_preconfigured(tls).redirect(Policy::none()).build().map_err(failed)?;
    let (mut request, body) = match rendered {
        Rendered::Json(body) => (client.post(url).header(CONTENT_TYPE, "application/json"), body.to_string()),
        Rendered::Text { headers, body } => {
            let request = client.post(url).header(CONTENT_TYPE, "text/plain; charset=utf-8");
            (headers.into_iter().fold(request, |request, (name, value)| request.header(name, value)), body)
        }
        Rendered::Get | Rendered::Mail { .. } => (client.get(url), String::new()),
    };
    if channel.kind == ChannelKind::Webhook {
        // The same for a repeated message.
        let id = format!("msg_{}", hex::encode(&digest::digest(&digest::SHA256, body.as_bytes()).as_ref()[..16]));
        let seconds = message.time.0 / 1000;
        let signature = signature(&signing_key(channel)?, &id, seconds, &body);
        request = request
            .header("webhook-id", id)
            .header("webhook-timestamp", seconds)
            .header("webhook-signature", signature);
    } else if !channel.secret.expose().is_empty() {
        request = request.bearer_auth(channel.secret.expose());
    }
    let request = request.header(USER_AGENT, concat!("swarm/", env!("CARGO_PKG_VERSION"))).body(body);
    match request.send().await.map_err(failed)?.status() {
        status if status.is_success() => Ok(()),
        // The body of an error may repeat the request.
        status => Err(format!("the receiver responded with HTTP {status}")),
    }
}

/// With `smtp://`, a password needs STARTTLS.
fn transport(url: &Url, host: &str) -> Result<AsyncSmtpTransport<Tokio1Executor>, String> {
    let mut url = url.clone();
    if url.scheme() == "smtp" && url.password().is_some() {
        url.set_query(Some("tls=required"));
    }
    let builder = AsyncSmtpTransport::<Tokio1Executor>::from_url(url.as_str());
    let form = "use smtps://USER:PASSWORD@HOST[:PORT], or smtp://HOST[:PORT][?tls=required]";
    let mut builder = builder.map_err(|error| format!("invalid SMTP address ({error}): {form}"))?;
    // Servers reject the library's default greeting, which is a loopback address. A path in the URL is the user's own.
    let is_name = !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || "-.".contains(c));
    if is_name && url.path().trim_matches('/').is_empty() {
        builder = builder.hello_name(ClientId::Domain(host.to_owned()));
    }
    Ok(builder.timeout(Some(TIMEOUT)).build())
}

fn mail(channel: &Channel, subject: String, body: String) -> Result<lettre::Message, String> {
    let mailbox =
        |text: &String| text.parse::<Mailbox>().map_err(|error| format!("{text:?} is not an e-mail address: {error}"));
    let mut mail = lettre::Message::builder().from(mailbox(&channel.from)?).subject(subject).message_id(None);
    for recipient in &channel.to {
        mail = mail.to(mailbox(recipient)?);
    }
    mail.header(ContentType::TEXT_PLAIN).body(body).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_core::{ClusterId, Sensitive, WallTime};

    #[test]
    fn the_signature_is_that_of_the_standard_webhooks_test_vector() {
        let secret = Sensitive::new("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw".to_owned());
        let key = signing_key(&Channel { secret, ..Channel::new("hook", ChannelKind::Webhook, "") }).expect("a key");
        let signed = signature(&key, "msg_p5jXN8AQM9LWM0D4loKWxJek", 1_614_265_330, r#"{"test": 2432232314}"#);
        assert_eq!(signed, "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
    }

    #[tokio::test]
    async fn mail_greets_with_the_hosts_name() {
        use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
        let server = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        for (path, expected) in [("", "EHLO host1"), ("/out.example.com", "EHLO out.example.com")] {
            let url = format!("smtp://{}{path}", server.local_addr().unwrap()).parse().unwrap();
            let greeting = async {
                let (mut stream, _) = server.accept().await.unwrap();
                stream.write_all(b"220 ready\r\n").await.unwrap();
                BufReader::new(stream).lines().next_line().await.unwrap().unwrap()
            };
            let transport = transport(&url, "host1").unwrap();
            assert_eq!(tokio::join!(greeting, transport.test_connection()).0, expected);
        }
    }

    #[tokio::test]
    async fn no_error_shows_the_address() {
        let closed = std::net::TcpListener::bind("127.0.0.1:0").and_then(|it| it.local_addr()).expect("a port");
        for (kind, address) in [
            (ChannelKind::Slack, format!("http://user:s3cret@{closed}/s3cret")),
            (ChannelKind::Slack, format!("{closed}/s3cret")),
            (ChannelKind::Email, format!("smtp://user:s3cret@{closed}")),
            (ChannelKind::Email, format!("smtps://{closed}?s3cret")),
        ] {
            let (from, to) = ("a@example.com".to_owned(), vec!["b@example.com".to_owned()]);
            let channel = Channel { from, to, ..Channel::new("ops", kind, &address) };
            let error = send(&Message::test(channel, ClusterId(1), WallTime(0)), "host1").await.expect_err("it fails");
            assert!(!error.contains("s3cret") && !error.contains("127.0.0.1"), "{error}");
        }
    }
}
