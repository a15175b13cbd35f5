//! Certificates of HTTP routes.

use crate::convert::message;
use crate::pb::{dispatch, objects as pb};
use swarm_model::certificate::{HostTls, Passwords};
use swarm_model::model::*;

message!(AcmeSettings => pb::AcmeSettings { directory, email, ca, eab_key_id, eab_key; ; dns });
message!(DnsSettings => pb::DnsSettings { provider, secret, image, resolver });
message!(AcmeAccount => pb::AcmeAccount { directory, key, url, email });
message!(RouteCa => pb::RouteCa { certificate, key });
message!(Issuers => pb::Issuers { account, ca, failure; meta });
message!(Challenge => pb::Challenge { token, key_authorization });
message!(AcmeOrder => pb::AcmeOrder { account, url, key, challenge });
message!(CertifiedKey => pb::CertifiedKey { chain, key, issuer, not_before, not_after });
message!(IssuedCertificate => pb::IssuedCertificate { origin, obtained, renew_at, advice_at; certified });
message!(IssueFailure => pb::IssueFailure { attempt, message, outages, rejections, retry_at, not_before, is_unvalidated });
message!(RouteCertificate => pb::RouteCertificate { id, host, issued, order, failure, forced, unused_since; meta });
message!(HostTls => dispatch::HostTls { host, chain, key, challenge, passwords });
message!(Passwords => dispatch::Passwords { secret, file });
