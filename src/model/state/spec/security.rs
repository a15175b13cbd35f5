//! Validation of a container's seccomp and AppArmor profiles.

use super::{Refusal, invalid};
use crate::model::{ContainerSpec, Seccomp};
use crate::seccomp::Profile;

/// Bytes of an AppArmor profile's name.
const APPARMOR_NAME_LEN_MAX: usize = 255;

/// Checks the profiles. Errors name the field `seccomp_at` or `apparmor_at`.
pub fn security_profiles(seccomp_at: &str, apparmor_at: &str, container: &ContainerSpec) -> Result<(), Refusal> {
    if !container.seccomp_profile.is_empty() {
        if container.seccomp == Seccomp::Unconfined {
            return invalid(format!("{seccomp_at}: an unconfined container cannot have a seccomp profile"));
        }
        Profile::parse(&container.seccomp_profile).or_else(|error| invalid(format!("{seccomp_at}: {error}")))?;
    }
    let name = &container.apparmor_profile;
    if name.len() > APPARMOR_NAME_LEN_MAX || name.contains(char::is_control) || name.trim() != name {
        return invalid(format!(
            "{apparmor_at}: invalid AppArmor profile name: use at most {APPARMOR_NAME_LEN_MAX} bytes, without control \
             characters or surrounding spaces"
        ));
    }
    Ok(())
}
