//! Records of the audit log.

use crate::convert::{enumeration, message};
use crate::pb::raft as pb;
use swarm_model::audit_log::{Class, Outcome, Record, User, UserKind};

enumeration!(Class => pb::AuditClass { Cluster, Host, Access, Rejected });
enumeration!(Outcome => pb::AuditOutcome { Success, Failure, Denied, Unknown });
enumeration!(UserKind => pb::AuditUserKind { Anonymous, Unix, Token, Certificate, Node });
message!(User => pb::AuditUser { kind, name, login });
message!(Record => pb::AuditRecord {
    id, key, class, time, address, dashboard, node, action, object, stack, fields, detail, outcome, status, count; user
});
