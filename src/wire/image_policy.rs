//! The image policy.

use crate::convert::{enumeration, message};
use crate::pb::objects as pb;
use swarm_model::model::{AdmissionHook, ImagePolicy, ImageRule, ImageRuleMode, SigningKey};

enumeration!(ImageRuleMode => pb::ImageRuleMode { Enforce, Warn, Allow, Reject });
message!(SigningKey => pb::SigningKey { der });
message!(ImageRule => pb::ImageRule { pattern, mode, keys });
message!(AdmissionHook => pb::AdmissionHook { url, token, patterns, timeout, fail_open });
message!(ImagePolicy => pb::ImagePolicy { rules, hook });
