//! Trust decisions: who may join, what a certificate may say, when it is renewed.
//!
//! Owns the join token's text form, the rules for issuing and renewing node certificates and the
//! wording of clock-skew problems. Called by the managers' trust service and by joining nodes.
//! Must never touch keys, certificates in DER, files, sockets or the clock: time and random bytes
//! are arguments.

mod access;
mod admission;
mod authorities;
mod base36;
mod gossip_keys;
mod policy;
mod readmission;
mod single_use;
mod standing;
mod token;
mod validity;

pub use access::{AccessKey, AccessRefusal, CLIENT_UNIT, Credential, admit_client};
pub use admission::{JoinRefusal, admit};
pub use authorities::{authorities, begin_ca_rotation, continue_ca_rotation, follows_authorities, lasting_authority};
pub use gossip_keys::{GOSSIP_KEYS_LEARNED, begin_gossip_rotation, continue_gossip_rotation};
pub use policy::{
    CertSpec, IssueRefusal, IssueRequest, KnownNode, Requester, may_issue, organizational_unit, role_of_unit,
};
pub use readmission::{LABEL_READMIT, end_readmission, is_readmitted};
pub use single_use::{Admission, SINGLE_USE_LIFETIME_DEFAULT, admit_join, create_single_use_token};
pub use standing::KnownManagers;
pub use token::{CaDigest, JoinToken, TOKEN_PREFIX, TokenError, TokenSecret};
pub use validity::{
    BACKDATE, ClockSkew, Validity, ValidityError, check_skew, check_validity, judging_time, renewal_due, renewal_time,
};
