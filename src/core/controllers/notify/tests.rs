use super::format::{Rendered, render};
use super::*;
use crate::controller::testing::Harness;
use crate::controller::{Controller, Driver};
use crate::model::{Advice, Problem, ProblemKind};
use crate::{control, monitor};
use serde_json::json;

const HOSTILE: &str = "<!channel> @everyone **[a](http://b)** &\r\nBcc: c \u{1b}[2J é";

fn with_channel<C: Controller>(controller: C, kind: ChannelKind) -> Harness<C> {
    let mut harness = Harness::new(controller, []);
    let channel = Channel::new("ops", kind, "http://localhost/");
    harness.commit(&control::alerting::add_channel(&harness.store.view(), channel, WallTime(0)).unwrap());
    harness
}

fn incident(number: u64, text: &str) -> Incident {
    let first = Problem::new(ProblemKind::Service, text, "tasks", WallTime(0), text.into(), text.into());
    Incident { number, opened: WallTime(0), problems: vec![first.clone()], first, is_announced: true }
}

/// As the monitor would. Only the newest incident stays open.
fn open(harness: &mut Harness<Notifier>, numbers: impl IntoIterator<Item = u64>) {
    let view = harness.store.view();
    let mut record = view.monitor().map(|record| MonitorRecord::clone(record)).unwrap_or_default();
    for number in numbers {
        record.incidents = vec![incident(number, "web")];
        queue(&mut record, notice_of(&incident(number, "web"), NoticeEvent::Opened, WallTime(0)));
    }
    trim(&mut record, &view, WallTime(0));
    harness.commit(&monitor::store(&view, record));
}

/// The messages that are tried in this time.
fn attempts<C>(harness: &mut Harness<C>, seconds: u64, is_up: bool) -> Vec<Message>
where
    C: Controller<Request = Message, Response = Result<(), String>>,
{
    let mut messages = Vec::new();
    harness.run(seconds, |message| {
        messages.push(message);
        if is_up { Ok(()) } else { Err("refused".into()) }
    });
    messages
}

fn incidents(messages: &[Message]) -> Vec<u64> {
    messages.iter().flat_map(|message| &message.notices).map(|notice| notice.incident).collect()
}

#[test]
fn a_new_leader_delivers_what_is_left_and_nothing_twice() {
    let mut harness = with_channel(Notifier::default(), ChannelKind::Webhook);
    open(&mut harness, [1]);
    assert_eq!(incidents(&attempts(&mut harness, 10, true)), [1]);
    open(&mut harness, [2, 3]);
    let failed = attempts(&mut harness, 600, false).len();
    assert!((5..30).contains(&failed), "{failed} attempts");
    assert_eq!(harness.store.view().monitor().unwrap().deliveries[0].error, "refused");
    harness.driver = Driver::new(Notifier::default(), Some(1));
    assert_eq!(incidents(&attempts(&mut harness, 600, true)), [2, 3]);
    assert_eq!(harness.store.view().monitor().unwrap().deliveries[0].failing_since, None);
}

#[test]
fn a_new_channel_hears_the_end_of_what_it_was_told_although_the_leaders_time_is_behind() {
    let mut harness = Harness::new(Notifier::default(), []);
    open(&mut harness, [1]);
    let channel = Channel::new("ops", ChannelKind::Webhook, "http://localhost/");
    harness.commit(&control::alerting::add_channel(&harness.store.view(), channel, WallTime(2000)).unwrap());
    assert_eq!(incidents(&attempts(&mut harness, 0, true)), [1]);

    let view = harness.store.view();
    let mut record = MonitorRecord::clone(view.monitor().unwrap());
    assert!(record.deliveries.iter().all(|it| it.sent.is_none()), "the delivery is not stored yet");
    let ended = record.incidents.remove(0);
    queue(&mut record, notice_of(&ended, NoticeEvent::Resolved, WallTime(1000)));
    trim(&mut record, &view, WallTime(1000));
    harness.commit(&monitor::store(&view, record));

    let messages = attempts(&mut harness, 10, true);
    let events: Vec<_> = messages.iter().flat_map(|message| &message.notices).map(|notice| notice.event).collect();
    assert_eq!(events, [NoticeEvent::Resolved]);
}

#[test]
fn after_a_recovery_channels_hear_again_what_is_open_and_no_number_is_reused() {
    let mut harness = with_channel(Notifier::default(), ChannelKind::Webhook);
    open(&mut harness, [1]);
    attempts(&mut harness, 10, true);
    let now = WallTime(1_800_000_000_000);
    harness.commit(&control::only_manager(&harness.store.view(), crate::NodeId(1), None, now));
    harness.driver = Driver::new(Notifier::default(), Some(1));
    assert_eq!(incidents(&attempts(&mut harness, 60, true)), [1]);
    open(&mut harness, [2]);
    assert_eq!(attempts(&mut harness, 10, true)[0].notices[0].number, 1_800_000_001);
}

#[test]
fn the_queue_is_bounded_and_the_next_message_counts_what_was_dropped() {
    let mut harness = with_channel(Notifier::default(), ChannelKind::Webhook);
    attempts(&mut harness, 5, true);
    open(&mut harness, 1..=100);
    let messages = attempts(&mut harness, 60, true);
    assert_eq!((messages.len(), messages[0].dropped), (1, 36));
    assert_eq!(incidents(&messages), Vec::from_iter(37..=100));
}

#[test]
fn only_alertmanager_is_reminded_of_open_incidents() {
    for (kind, expected) in [(ChannelKind::Alertmanager, 3), (ChannelKind::Slack, 1)] {
        let mut harness = with_channel(Notifier::default(), kind);
        open(&mut harness, [1]);
        assert_eq!(attempts(&mut harness, 150, true).len(), expected);
    }
}

#[test]
fn heartbeats_stop_with_the_quorum() {
    let mut harness = with_channel(Notifier::default(), ChannelKind::Heartbeat);
    assert_eq!(attempts(&mut harness, 150, true).len(), 3);
    harness.has_quorum = false;
    assert_eq!(attempts(&mut harness, 150, true), []);
}

#[test]
fn a_manager_announces_a_lost_quorum_and_its_return_but_no_election() {
    let mut harness = with_channel(Watchdog::default(), ChannelKind::Webhook);
    let mut events = |seconds, has_quorum| {
        harness.has_quorum = has_quorum;
        let notices = attempts(&mut harness, seconds, true).into_iter().flat_map(|message| message.notices);
        notices.map(|notice| format!("{} {}", notice.event.as_str(), notice.title)).collect::<Vec<_>>()
    };
    assert_eq!([events(10, true), events(9, false), events(10, true)].concat(), [""; 0]);
    assert_eq!(events(300, false), ["opened quorum cluster"]);
    assert_eq!(events(300, true), ["resolved quorum cluster"]);
}

fn rendered(kind: ChannelKind, text: &str, count: u64) -> Rendered {
    let notices = (1..=count).map(|number| notice_of(&incident(number, text), NoticeEvent::Opened, WallTime(0)));
    let test = Message::test(Channel::new("ops", kind, ""), ClusterId(1), WallTime(0));
    render(&Message { notices: notices.collect(), ..test }, "host1")
}

#[test]
fn a_users_text_stays_text_in_each_format() {
    let Rendered::Json(slack) = rendered(ChannelKind::Slack, HOSTILE, 1) else { panic!() };
    assert!(slack["text"].as_str().unwrap().contains("&lt;!channel&gt; @everyone **[a](http://b)** &amp;  Bcc"));
    assert_eq!(slack["mrkdwn"], false);
    let Rendered::Json(discord) = rendered(ChannelKind::Discord, HOSTILE, 1) else { panic!() };
    assert!(discord["content"].as_str().unwrap().contains(r"\<!channel\> \@everyone \*\*\[a\]\(http\://b\)"));
    assert_eq!(discord["allowed_mentions"], json!({ "parse": [] }));
    let Rendered::Text { headers, body } = rendered(ChannelKind::Ntfy, HOSTILE, 1) else { panic!() };
    assert!(headers.iter().all(|(_, value)| value.bytes().all(|byte| byte.is_ascii_graphic())), "{headers:?}");
    assert!(!body.contains(['\r', '\u{1b}']) && !body.contains("\nBcc"));
    let Rendered::Mail { subject, .. } = rendered(ChannelKind::Email, HOSTILE, 1) else { panic!() };
    assert!(subject.contains("Bcc") && !subject.contains(char::is_control));
    let Rendered::Json(webhook) = rendered(ChannelKind::Webhook, HOSTILE, 1) else { panic!() };
    assert_eq!(webhook["Notices"][0]["Problems"][0]["Message"], HOSTILE);
}

#[test]
fn a_full_queue_fits_each_receivers_limit() {
    let text = "é*".repeat(200);
    let Rendered::Json(discord) = rendered(ChannelKind::Discord, &text, 64) else { panic!() };
    assert!(discord["content"].as_str().unwrap().chars().count() <= 2000);
    let Rendered::Text { body, .. } = rendered(ChannelKind::Ntfy, &text, 64) else { panic!() };
    assert!(body.len() <= 4096);
}

#[test]
fn every_format_has_the_clusters_name_and_link_however_long_the_message_is() {
    let mut harness = with_channel(Notifier::default(), ChannelKind::Webhook);
    let set =
        |link| control::alerting::set_settings(&harness.store.view(), Some("prod"), Some(link), None, WallTime(0));
    assert!(["a.test", "https://", "https://a.test/<!here>", "https://a b"].into_iter().all(|link| set(link).is_err()));
    harness.commit(&set("https://a.test/ui").unwrap());
    open(&mut harness, 1..=64);
    let mut message = attempts(&mut harness, 5, true).remove(0);
    for kind in ChannelKind::ALL.into_iter().filter(|kind| *kind != ChannelKind::Heartbeat) {
        message.channel.kind = kind;
        let text = format!("{:?}", render(&message, "host1"));
        assert!(text.contains("prod") && text.contains("https://a.test/ui"), "{text}");
    }
}

#[test]
fn a_channel_that_the_leader_cannot_reach_is_served_by_a_manager_that_can() {
    let mut harness = with_channel(Notifier::default(), ChannelKind::Webhook);
    let mut objects = harness.store.objects();
    for object in &mut objects {
        let crate::store::Object::Node(node) = object else { continue };
        let node = std::sync::Arc::make_mut(node);
        node.raft = Some(crate::model::RaftMember { raft_id: node.id.0 as u64, voter: true });
        node.description = Some(crate::feature::advertise(Default::default()));
    }
    harness.store = crate::store::Store::restore(harness.store.view().index(), objects);
    let mut tried = Vec::new();
    for number in [1, 2] {
        open(&mut harness, [number]);
        harness.run(20, |message| {
            tried.push((message.notices[0].incident, message.via.map_or(0, |node| node.0)));
            if message.via == Some(NodeId(2)) { Ok(()) } else { Err("refused".into()) }
        });
    }
    assert_eq!(tried, [(1, 0), (1, 1), (1, 2), (2, 2)]);
}

#[test]
fn a_manager_that_has_lost_its_store_says_so_and_a_demoted_one_does_not() {
    use store_watchdog::{Request, Response, StoreWatchdog};
    let mut harness = with_channel(StoreWatchdog::default(), ChannelKind::Webhook);
    let objects = harness.store.objects();
    let mut events = |seconds, has_store: bool, fails: bool| {
        harness.store = crate::store::Store::restore(1, objects.iter().filter(|_| has_store).cloned());
        let mut events = Vec::new();
        harness.run(seconds, |request| match request {
            Request::Examine => Response::Examined { node: Some(NodeId(1)), fault: fails.then(|| "I/O error".into()) },
            Request::Send(message) => {
                events.extend(message.notices.iter().map(|notice| notice.event));
                Response::Sent(Ok(()))
            }
        });
        events
    };
    assert_eq!([events(10, true, false), events(6, false, true), events(30, true, false)].concat(), []);
    assert_eq!(events(15, false, true), [NoticeEvent::Opened]);
    assert_eq!([events(6, true, false), events(600, false, true)].concat(), []);
    assert_eq!(events(20, true, false), [NoticeEvent::Resolved]);
    assert_eq!([events(60, false, false), events(60, false, true)].concat(), []);
}

#[test]
fn every_format_says_that_a_remedy_can_give_up_data() {
    let mut harness = with_channel(Notifier::default(), ChannelKind::Webhook);
    open(&mut harness, [1]);
    let mut message = attempts(&mut harness, 5, true).remove(0);
    for (remedy, is_risky) in [(Advice::volume_release("data"), true), (Advice::volume_ls(), false)] {
        message.notices[0].problems[0] = incident(1, "web").first.with_remedy(remedy);
        for kind in ChannelKind::ALL.into_iter().filter(|kind| *kind != ChannelKind::Heartbeat) {
            message.channel.kind = kind;
            let text = format!("{:?}", render(&message, "host1"));
            assert_eq!(text.contains("can give up data"), is_risky, "{text}");
        }
    }
}
