//! Problems, notifications and quotas.

use crate::convert::{enumeration, message};
use crate::pb::objects as pb;
use swarm_model::model::*;

enumeration!(ProblemKind => pb::ProblemKind {
    Quorum, Manager, Maintenance, Node, Volume, Image, Backup, Service, Route, Stack, Certificate, Store, Notification
});
enumeration!(Severity => pb::Severity { Unknown, Warning, Critical });
message!(RemedyCommand => pb::RemedyCommand { args, gives_up_data });
message!(Problem => pb::Problem {
    kind, name, code, severity, since, message, remedy, stack, group, is_observed, is_recovering, commands, part
});
message!(Incident => pb::Incident { number, opened, problems, is_announced; first });
enumeration!(NoticeEvent => pb::NoticeEvent { Opened, Resolved, Deployed, Test, Failed, Image });
message!(Notice => pb::Notice { number, time, event, incident, title, problems, omitted });
message!(Delivery => pb::Delivery { channel, created, sent, failing_since, error });
message!(MonitorRecord => pb::MonitorRecord {
    incidents, last_incident, notices, last_notice, deliveries, deployed_index, deployed_time, image_check; meta
});
message!(ImageCheck => pb::ImageCheck { time, moved, failed });

enumeration!(ChannelKind => pb::ChannelKind { Webhook, Slack, Discord, Ntfy, Alertmanager, Email, Heartbeat });
message!(Channel => pb::Channel { name, kind, address, secret, from, to, critical_only, deploys, interval, created });
message!(Mute => pb::Mute { target, until });
message!(Alerting => pb::Alerting { channels, mutes, cluster_name, link, outdated_images });
message!(StackQuota => pb::StackQuota { stack, tasks, nano_cpus, memory_bytes });
