//! The keys of a service's `build`.

use super::Kind::*;
use super::{Key, Merge, key, merged, no_effect};

const NO_ATTESTATIONS: &str = "ignored; the cluster does not store attestations";

pub(crate) static BUILD: &[Key] = &[
    key("context", Text),
    key("dockerfile", Text),
    key("dockerfile_inline", Text),
    key("args", Pairs { nulls: true }),
    key("labels", Pairs { nulls: false }),
    key("cache_from", Texts),
    key("cache_to", Texts),
    key("extra_hosts", Hosts),
    key("network", Text),
    key("target", Text),
    key("additional_contexts", Pairs { nulls: false }),
    key("entitlements", Texts),
    key("no_cache", Bool),
    key("no_cache_filter", TextOrTexts),
    key("platforms", Texts),
    key("privileged", Bool),
    key("pull", Bool),
    merged("secrets", FileReferences, Merge::By("source")),
    key("shm_size", Bytes),
    key("ssh", Pairs { nulls: true }),
    key("tags", Texts),
    key("ulimits", Ulimits),
    no_effect("isolation", Text, "ignored; applies only to Windows containers").but_fine(&["default"]),
    no_effect("provenance", Anything, NO_ATTESTATIONS),
    no_effect("sbom", Anything, NO_ATTESTATIONS),
];
