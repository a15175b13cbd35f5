//! Keys of what a file declares beside its services: networks, volumes, secrets, configs.

use super::Kind::*;
use super::{Key, Merge, ignored, kept, key, merged, refused};

pub(super) static NETWORK: &[Key] = &[
    key("name", Text),
    key("driver", Text),
    key("driver_opts", Options),
    key("ipam", Object(IPAM)),
    key("external", External),
    key("internal", Bool),
    key("attachable", Bool),
    key("enable_ipv6", Bool),
    key("labels", Pairs { nulls: false }),
    kept("enable_ipv4", Bool),
    POLICY,
];

/// Of a network or a service. An empty one allows nothing.
pub(super) const POLICY: Key = kept("x-policy", Object(ALLOWED));

/// Rules that were appended could only ever allow more.
const ALLOWED: &[Key] = &[Key { merge: Merge::Replace, ..kept("allow", List(&Object(RULE))) }];

const RULE: &[Key] = &[kept("from", Texts), kept("to", Texts), kept("ports", Scalars)];

/// One item of a service's `x-routes`.
pub(super) static ROUTE: &[Key] = &[
    key("host", Text),
    key("path", Text),
    kept("port", Count),
    key("protocol", Choice(&["http", "h2c", "https"])),
    key("tls", Tls),
    kept("timeout", Duration),
    kept("max_body", Size),
    key("sticky", Switch),
    kept("basic_auth", Text),
    kept("forward_auth", Text),
    key("forward_auth_headers", TextOrTexts),
    kept("allow", TextOrTexts),
    key("rate_limit", Scalar),
    key("request_headers", Options),
    key("response_headers", Options),
    key("redirect", Text),
    key("strip_prefix", Bool),
    key("compress", Bool),
    key("maintenance", Switch),
    key("check", Text),
];

pub(super) static CANARY_ANALYSIS: &[Key] = &[
    merged("steps", List(&Count), Merge::Replace),
    kept("interval", Duration),
    kept("max_error_rate", Scalar),
    kept("max_latency", Duration),
];

pub(crate) static TLS_SECRETS: &[Key] = &[key("certificate", Text), key("key", Text)];

static IPAM: &[Key] = &[
    ignored("driver", Text, "ignored; subnets are allocated by the cluster").but_fine(&["default"]),
    merged("config", List(&Object(SUBNET)), Merge::Subnets),
    refused("options", "remove it"),
];

static SUBNET: &[Key] =
    &[key("subnet", Text), key("gateway", Text), key("ip_range", Text), key("aux_addresses", Options)];

pub(super) static VOLUME: &[Key] = &[
    key("name", Text),
    key("driver", Text),
    key("driver_opts", Options),
    key("external", External),
    key("labels", Pairs { nulls: false }),
    key("x-placement", Text),
    key("x-scratch", Bool),
    kept("x-backup", Backup(BACKUP)),
    kept("x-standby", Object(STANDBY)),
    ignored("x-cluster-spec", Object(CLUSTER_SPEC), "ignored; cluster volumes are not supported"),
];

static BACKUP: &[Key] = &[
    key("target", Text),
    key("schedule", Text),
    key("timezone", Text),
    merged("keep", TextOr(KEEP), Merge::Replace),
    key("mode", Text),
    key("service", Text),
    merged("command", TextOrTexts, Merge::Replace),
    merged("before", TextOrTexts, Merge::Replace),
    merged("after", TextOrTexts, Merge::Replace),
    kept("max_freeze", Duration),
    kept("timeout", Duration),
    merged("verify", TextOrTexts, Merge::Replace),
    key("verify_schedule", Text),
];

pub(crate) static PROJECT_BACKUP: &[Key] = &[
    key("target", Text),
    key("schedule", Text),
    key("timezone", Text),
    merged("keep", TextOr(KEEP), Merge::Replace),
    key("mode", Text),
    kept("max_freeze", Duration),
    kept("timeout", Duration),
    key("except", Texts),
];

static STANDBY: &[Key] = &[
    kept("every", Duration),
    kept("failover_after", Duration),
    kept("lossless", Bool),
    kept("auto_promote_within", Duration),
    kept("max_freeze", Duration),
    kept("max_rate", Scalar),
];

pub(super) static PROJECT_STANDBY: &[Key] = &[
    kept("every", Duration),
    kept("failover_after", Duration),
    kept("lossless", Bool),
    kept("auto_promote_within", Duration),
    kept("max_freeze", Duration),
    kept("max_rate", Scalar),
    key("except", Texts),
];

static KEEP: &[Key] = &[
    kept("last", Count),
    kept("hourly", Count),
    kept("daily", Count),
    kept("weekly", Count),
    kept("monthly", Count),
    kept("yearly", Count),
];

static CLUSTER_SPEC: &[Key] = &[
    key("group", Text),
    key("access_mode", Anything),
    key("accessibility_requirements", Object(ACCESSIBILITY)),
    key("capacity_range", Object(CAPACITY)),
    key("secrets", Anything),
    key("availability", Text),
];

static ACCESSIBILITY: &[Key] = &[key("requisite", List(&Object(TOPOLOGY))), key("preferred", List(&Object(TOPOLOGY)))];

static TOPOLOGY: &[Key] = &[key("segments", Pairs { nulls: false })];

static CAPACITY: &[Key] = &[key("required_bytes", Bytes), key("limit_bytes", Bytes)];

pub(super) static SECRET: &[Key] = &[
    merged("x-command", Words, Merge::Replace),
    key("name", Text),
    key("file", Text),
    key("environment", Text),
    key("external", External),
    key("labels", Pairs { nulls: false }),
    key("driver", Text),
    key("driver_opts", Options),
    key("template_driver", Text),
];

pub(super) static CONFIG: &[Key] = &[
    key("name", Text),
    key("file", Text),
    key("content", Text),
    key("environment", Text),
    key("external", External),
    key("labels", Pairs { nulls: false }),
    key("template_driver", Text),
];
