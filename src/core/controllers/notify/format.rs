//! Renders a [`Message`] for each kind of channel. Names and errors come from users, and stay plain text in all.

use super::Message;
use crate::model::{ChannelKind, Notice, NoticeEvent, Problem, Severity, caution};
use base64::Engine as _;
use serde_json::{Value, json};
use std::time::Duration;

/// Discord rejects more than 2,000 characters, and ntfy turns more than 4,096 bytes into an attachment.
const DISCORD_BYTES_MAX: usize = 1990;
const TEXT_BYTES_MAX: usize = 3900;
const MAIL_BYTES_MAX: usize = 100_000;
/// Four times the interval at which alerts are repeated, as Prometheus has it.
const ALERT_LIFETIME: Duration = Duration::from_secs(240);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rendered {
    Get,
    Json(Value),
    Text { headers: Vec<(&'static str, String)>, body: String },
    Mail { subject: String, body: String },
}

/// `sender` is the host name of the manager that sends it.
pub fn render(message: &Message, sender: &str) -> Rendered {
    let link = if message.link.is_empty() { String::new() } else { format!("\n{}", message.link) };
    let signature =
        format!("\nSent by {}, cluster {}", line(sender), name(message).unwrap_or(&message.cluster.to_string()));
    // A long message loses notices, and not its origin.
    let text =
        |limit: usize| cut(notices(message), limit.saturating_sub(signature.len() + link.len())) + &signature + &link;
    match message.channel.kind {
        ChannelKind::Heartbeat => Rendered::Get,
        ChannelKind::Webhook => Rendered::Json(webhook(message, sender)),
        ChannelKind::Alertmanager => Rendered::Json(alerts(message)),
        ChannelKind::Slack => {
            let text = text(TEXT_BYTES_MAX).replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
            Rendered::Json(json!({ "text": text, "mrkdwn": false, "unfurl_links": false, "unfurl_media": false }))
        }
        ChannelKind::Discord => {
            let escape = |c: char| "\\*_~`|<>[]()#-@:".contains(c).then_some('\\').into_iter().chain([c]);
            let end = signature.chars().flat_map(escape).collect::<String>() + &link;
            let content =
                cut(notices(message).chars().flat_map(escape).collect(), DISCORD_BYTES_MAX.saturating_sub(end.len()))
                    + &end;
            // The flag suppresses link previews.
            Rendered::Json(json!({ "content": content, "allowed_mentions": { "parse": [] }, "flags": 4 }))
        }
        ChannelKind::Ntfy => {
            let is_urgent = message.notices.iter().any(|notice| label(notice) == Severity::Critical.as_str());
            let priority = if is_urgent { "high" } else { "default" };
            let headers = vec![("X-Title", header_text(&subject(message))), ("X-Priority", priority.to_owned())];
            Rendered::Text { headers, body: text(TEXT_BYTES_MAX) }
        }
        ChannelKind::Email => Rendered::Mail { subject: subject(message), body: text(MAIL_BYTES_MAX) },
    }
}

/// As the API and webhooks show a problem.
pub fn problem(problem: &Problem) -> Value {
    json!({
        "ID": problem.id(), "Kind": problem.kind.as_str(), "Name": problem.name, "Stack": problem.stack,
        "Severity": problem.severity.as_str(), "Since": problem.since.rfc3339(), "Message": problem.message,
        "Remedy": problem.remedy, "Commands": problem.commands, "Recovering": problem.is_recovering,
        "Runbook": problem.runbook(), "Caution": caution(&problem.commands).unwrap_or_default(),
    })
}

fn webhook(message: &Message, sender: &str) -> Value {
    let notice = |notice: &Notice| {
        json!({
            "Number": notice.number, "Time": notice.time.rfc3339(), "Event": notice.event.as_str(),
            "Incident": notice.incident, "Title": notice.title, "Omitted": notice.omitted,
            "Problems": notice.problems.iter().map(problem).collect::<Value>(),
        })
    };
    let notices: Value = message.notices.iter().map(notice).collect();
    json!({
        "Cluster": message.cluster, "ClusterName": message.cluster_name, "Link": message.link, "Sender": sender,
        "Dropped": message.dropped, "Notices": notices,
    })
}

/// One alert for each incident. Its labels are those of the problem that names it, so they do not change.
fn alerts(message: &Message) -> Value {
    let alert = |notice: &Notice| {
        let mut labels = json!({ "alertname": "SwarmTest", "cluster": message.cluster });
        if let Some(first) = notice.problems.first() {
            labels = json!({
                "alertname": "SwarmProblem", "cluster": message.cluster, "kind": first.kind.as_str(), "name": first.name,
                "code": first.code, "severity": first.severity.as_str(),
            });
            if !first.stack.is_empty() {
                labels["stack"] = first.stack.as_str().into();
            }
        }
        let starts = notice.problems.first().map_or(message.time, |first| first.since.min(message.time));
        let ends = if notice.event == NoticeEvent::Resolved { message.time } else { message.time + ALERT_LIFETIME };
        let mut annotations = json!({ "summary": line(&notice.title), "description": details(notice).trim_end() });
        // Not a label, or a new name would make each open alert a new one.
        name(message).into_iter().for_each(|name| annotations["cluster_name"] = name.into());
        let mut alert = json!({ "labels": labels, "annotations": annotations, "startsAt": starts.rfc3339(), "endsAt": ends.rfc3339() });
        if !message.link.is_empty() {
            alert["generatorURL"] = message.link.as_str().into();
        }
        alert
    };
    message.notices.iter().map(alert).collect()
}

fn label(notice: &Notice) -> &'static str {
    match (notice.event, notice.problems.first()) {
        (NoticeEvent::Opened, Some(first)) => first.severity.as_str(),
        (event, _) => event.as_str(),
    }
}

fn heading(notice: &Notice) -> String {
    format!("{}: {}", label(notice).to_uppercase(), line(&notice.title))
}

fn subject(message: &Message) -> String {
    let first = message.notices.first().map(heading).unwrap_or_default();
    let name = name(message).unwrap_or("swarm");
    match message.notices.len() {
        0 | 1 => format!("[{name}] {}", cut(first, 200)),
        all => format!("[{name}] {}, and {} more", cut(first, 200), all - 1),
    }
}

fn details(notice: &Notice) -> String {
    let mut text = String::new();
    for (at, problem) in notice.problems.iter().enumerate() {
        let was = if notice.event == NoticeEvent::Resolved { "was: " } else { "" };
        let object = if at == 0 { was.to_owned() } else { format!("{} {}: ", problem.kind.as_str(), problem.name) };
        text += &(line(&format!("{object}{}", problem.message)) + "\n");
    }
    if notice.omitted > 0 {
        text += &format!("and {} more; see \"swarm status\"\n", notice.omitted);
    }
    if let Some(first) = notice.problems.first().filter(|_| notice.event != NoticeEvent::Resolved) {
        // Before the remedy, because a long message loses its end.
        let caution = caution(&first.commands).map(|caution| format!(" ({})", line(&caution)));
        let caution = caution.unwrap_or_default();
        text += &format!("Since {}. Remedy{caution}: {}\n", first.since.rfc3339(), line(&first.remedy));
        text += &format!("Runbook: swarm status explain {}\n", line(&first.runbook()));
    }
    text
}

fn name(message: &Message) -> Option<&str> {
    Some(message.cluster_name.as_str()).filter(|name| !name.is_empty())
}

fn notices(message: &Message) -> String {
    let mut parts: Vec<String> = message.notices.iter().map(|it| format!("{}\n{}", heading(it), details(it))).collect();
    parts.extend(
        (message.dropped > 0).then(|| format!("{} earlier notices could not be delivered.\n", message.dropped)),
    );
    parts.join("\n")
}

/// Without line breaks and escape sequences, with which a text could pass for a part of the message.
fn line(text: &str) -> String {
    text.replace(|c: char| c.is_control() || matches!(c, '\u{2028}' | '\u{2029}'), " ")
}

fn cut(mut text: String, bytes_max: usize) -> String {
    if text.len() > bytes_max {
        text.truncate(text.floor_char_boundary(bytes_max));
        text += " ...";
    }
    text
}

/// As an encoded word of RFC 2047, if it is not ASCII or could be taken for one.
fn header_text(text: &str) -> String {
    match text.is_ascii() && !text.contains("=?") {
        true => text.to_owned(),
        false => format!("=?UTF-8?B?{}?=", base64::engine::general_purpose::STANDARD.encode(text)),
    }
}
