//! Seccomp profiles in Docker's JSON format: parsing and validation. The runtime compiles them to BPF.
//!
//! Managers validate profiles when they apply a transaction, so nothing here may depend on the host.

use serde::Deserialize;
use serde::de::IgnoredAny;

/// Size of a profile. Each task carries a copy; Docker's default profile has 13 KiB.
pub const PROFILE_BYTES_MAX: usize = 64 << 10;
/// Argument conditions of a profile, counted once per system call name. Keeps any filter within the kernel's 4,096
/// instructions.
pub const CONDITIONS_MAX: usize = 90;
/// The kernel's `MAX_ERRNO`.
const ERRNO_MAX: u16 = 4095;
/// Characters of a parser's message, which may quote the input.
const MESSAGE_CHARS_MAX: usize = 400;

/// The names that follow `SCMP_ARCH_` in libseccomp.
const ARCHITECTURES: &str = "X86 X86_64 X32 ARM AARCH64 LOONGARCH64 M68K MIPS MIPS64 MIPS64N32 MIPSEL MIPSEL64 \
    MIPSEL64N32 PARISC PARISC64 PPC PPC64 PPC64LE RISCV64 S390 S390X SH SHEB";

/// Why a profile was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProfileError {
    #[error("the seccomp profile has {0} bytes, and the limit is {PROFILE_BYTES_MAX}")]
    TooLarge(usize),
    #[error("the seccomp profile has {0} argument conditions, and the limit is {CONDITIONS_MAX}")]
    TooManyConditions(usize),
    #[error("invalid seccomp profile: {0}")]
    Syntax(String),
    #[error("invalid seccomp profile: {field}: {problem}")]
    Field { field: String, problem: &'static str },
}

/// A validated profile. Unknown keys are errors, because a misspelt one would change what is allowed.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Profile {
    pub default_action: Action,
    pub default_errno_ret: Option<u16>,
    #[serde(default, deserialize_with = "nullable")]
    pub architectures: Vec<String>,
    #[serde(default, deserialize_with = "nullable")]
    pub arch_map: Vec<Architecture>,
    /// `None` leaves the choice to the runtime.
    pub flags: Option<Vec<Flag>>,
    #[serde(default, deserialize_with = "nullable")]
    pub syscalls: Vec<Rule>,
    /// Podman's name for the number in `defaultErrnoRet`. Docker ignores it too.
    #[serde(default, rename = "defaultErrno")]
    _default_errno: IgnoredAny,
}

/// An entry of `archMap`: the ABIs that are allowed on one kind of host.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Architecture {
    pub architecture: String,
    #[serde(default, deserialize_with = "nullable")]
    pub sub_architectures: Vec<String>,
}

/// An entry of `syscalls`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Rule {
    #[serde(default, deserialize_with = "nullable")]
    pub names: Vec<String>,
    /// The older form of `names`, into which parsing moves it.
    #[serde(default, deserialize_with = "nullable")]
    name: String,
    pub action: Action,
    pub errno_ret: Option<u16>,
    #[serde(default, deserialize_with = "nullable")]
    pub args: Vec<Condition>,
    /// The rule applies only if the container matches all of this,
    #[serde(default, deserialize_with = "nullable")]
    pub includes: Selector,
    /// and none of this.
    #[serde(default, deserialize_with = "nullable")]
    pub excludes: Selector,
    #[serde(default, rename = "comment")]
    _comment: IgnoredAny,
    #[serde(default, rename = "errno")]
    _errno: IgnoredAny,
}

/// What happens to a system call (seccomp(2)). `SCMP_ACT_NOTIFY` is not supported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub enum Action {
    #[serde(rename = "SCMP_ACT_ALLOW")]
    Allow,
    #[serde(rename = "SCMP_ACT_ERRNO")]
    Errno,
    #[serde(rename = "SCMP_ACT_KILL_THREAD", alias = "SCMP_ACT_KILL")]
    KillThread,
    #[serde(rename = "SCMP_ACT_KILL_PROCESS")]
    KillProcess,
    #[serde(rename = "SCMP_ACT_LOG")]
    Log,
    #[serde(rename = "SCMP_ACT_TRACE")]
    Trace,
    #[serde(rename = "SCMP_ACT_TRAP")]
    Trap,
}

/// A flag of seccomp(2).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub enum Flag {
    #[serde(rename = "SECCOMP_FILTER_FLAG_LOG")]
    Log,
    #[serde(rename = "SECCOMP_FILTER_FLAG_SPEC_ALLOW")]
    SpecAllow,
    #[serde(rename = "SECCOMP_FILTER_FLAG_TSYNC")]
    ThreadSync,
}

/// An unsigned comparison of one argument with `value`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Condition {
    #[serde(default)]
    pub index: u32,
    #[serde(default)]
    pub value: u64,
    #[serde(default)]
    pub value_two: u64,
    pub op: Operator,
}

/// How a [`Condition`] compares.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, serde::Serialize)]
pub enum Operator {
    #[serde(rename = "SCMP_CMP_EQ")]
    Equal,
    #[serde(rename = "SCMP_CMP_NE")]
    NotEqual,
    #[serde(rename = "SCMP_CMP_LT")]
    Less,
    #[serde(rename = "SCMP_CMP_LE")]
    AtMost,
    #[serde(rename = "SCMP_CMP_GT")]
    Greater,
    #[serde(rename = "SCMP_CMP_GE")]
    AtLeast,
    /// The bits of `value` are the same in the argument and in `value_two`.
    #[serde(rename = "SCMP_CMP_MASKED_EQ")]
    MaskedEqual,
}

/// `includes` or `excludes`.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Selector {
    /// Such as `CAP_SYS_ADMIN`.
    #[serde(default, deserialize_with = "nullable")]
    pub caps: Vec<String>,
    /// The host's, such as `amd64`.
    #[serde(default, deserialize_with = "nullable")]
    pub arches: Vec<String>,
    /// Such as `4.8`, or empty.
    #[serde(default, deserialize_with = "nullable")]
    pub min_kernel: String,
}

/// Go writes an empty list as `null`.
fn nullable<'de, D: serde::Deserializer<'de>, T: Deserialize<'de> + Default>(input: D) -> Result<T, D::Error> {
    Option::deserialize(input).map(Option::unwrap_or_default)
}

/// The first two numbers of `4.8` or `6.1.0-18-amd64`.
pub fn kernel_version(text: &str) -> Option<(u32, u32)> {
    let (major, rest) = text.split_once('.')?;
    let minor = rest.split(|c: char| !c.is_ascii_digit()).next()?;
    Some((major.parse().ok()?, minor.parse().ok()?))
}

/// Validates a profile and returns it without white space.
pub fn compact(text: &str) -> Result<String, ProfileError> {
    Profile::parse(text)?;
    text.parse::<serde_json::Value>().map(|value| value.to_string()).map_err(syntax)
}

fn syntax(error: serde_json::Error) -> ProfileError {
    ProfileError::Syntax(error.to_string().chars().take(MESSAGE_CHARS_MAX).collect())
}

fn ensure(holds: bool, field: impl FnOnce() -> String, problem: &'static str) -> Result<(), ProfileError> {
    if holds { Ok(()) } else { Err(ProfileError::Field { field: field(), problem }) }
}

impl Profile {
    /// Parses and validates. Names of system calls are not checked: profiles list those of all architectures and kernels.
    pub fn parse(text: &str) -> Result<Self, ProfileError> {
        if text.len() > PROFILE_BYTES_MAX {
            return Err(ProfileError::TooLarge(text.len()));
        }
        let mut profile: Self = serde_json::from_str(text).map_err(syntax)?;
        let one_list = profile.architectures.is_empty() || profile.arch_map.is_empty();
        ensure(one_list, || "archMap".to_owned(), "cannot be combined with architectures")?;
        let mapped = profile.arch_map.iter().flat_map(|map| map.sub_architectures.iter().chain([&map.architecture]));
        for name in mapped.chain(&profile.architectures) {
            let known = ARCHITECTURES.split(' ').any(|known| name.strip_prefix("SCMP_ARCH_") == Some(known));
            let shown = || name.chars().take(MESSAGE_CHARS_MAX).collect();
            ensure(known, shown, "unknown architecture, use a name such as SCMP_ARCH_X86_64")?;
        }
        let errno = profile.default_errno_ret.unwrap_or(0);
        ensure(errno <= ERRNO_MAX, || "defaultErrnoRet".to_owned(), "must be 0 to 4095")?;
        for (index, rule) in profile.syscalls.iter_mut().enumerate() {
            rule.validate(index)?;
        }
        let conditions = profile.syscalls.iter().map(|rule| rule.names.len() * rule.args.len()).sum();
        if conditions > CONDITIONS_MAX { Err(ProfileError::TooManyConditions(conditions)) } else { Ok(profile) }
    }
}

impl Rule {
    fn validate(&mut self, index: usize) -> Result<(), ProfileError> {
        let field = |name: &'static str| move || format!("syscalls[{index}].{name}");
        if !self.name.is_empty() {
            ensure(self.names.is_empty(), field("name"), "cannot be combined with names")?;
            self.names.push(std::mem::take(&mut self.name));
        }
        let errno_fits = self.action != Action::Errno || self.errno_ret.unwrap_or(0) <= ERRNO_MAX;
        ensure(errno_fits, field("errnoRet"), "must be 0 to 4095")?;
        ensure(self.args.iter().all(|condition| condition.index < 6), field("args"), "index must be 0 to 5")?;
        for (name, selector) in [("includes.minKernel", &self.includes), ("excludes.minKernel", &self.excludes)] {
            let valid = selector.min_kernel.is_empty() || kernel_version(&selector.min_kernel).is_some();
            ensure(valid, field(name), "must be a version such as 4.8")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(rest: &str) -> Result<Profile, ProfileError> {
        Profile::parse(&format!(r#"{{"defaultAction": "SCMP_ACT_ALLOW", {rest}}}"#))
    }

    fn rule(rest: &str) -> String {
        format!(r#""syscalls": [{{"action": "SCMP_ACT_KILL", {rest}}}]"#)
    }

    #[test]
    fn older_forms_and_nulls_are_accepted() {
        let profile = with(&rule(r#""name": "mkdir", "args": null, "includes": {}, "comment": "x""#)).unwrap();
        assert_eq!(profile.syscalls[0].names, ["mkdir"]);
    }

    #[test]
    fn an_invalid_profile_is_rejected_with_the_reason() {
        let condition = r#"{"index": 0, "op": "SCMP_CMP_EQ"}"#;
        for (rest, reason) in [
            (r#""syscall": []"#.to_owned(), "unknown field `syscall`"),
            (r#""syscalls": [{"action": "SCMP_ACT_NOTIFY"}]"#.to_owned(), "unknown variant `SCMP_ACT_NOTIFY`"),
            (r#""architectures": ["amd64"]"#.to_owned(), "amd64: unknown architecture"),
            (r#""architectures": ["x"], "archMap": [{"architecture": "x"}]"#.to_owned(), "archMap: cannot be"),
            (r#""defaultErrnoRet": 4096"#.to_owned(), "defaultErrnoRet: must be"),
            (rule(r#""name": "a", "names": ["b"]"#), "syscalls[0].name: cannot be"),
            (rule(r#""args": [{"index": 6, "op": "SCMP_CMP_EQ"}]"#), "syscalls[0].args: index"),
            (rule(r#""excludes": {"minKernel": "5"}"#), "syscalls[0].excludes.minKernel"),
            (rule(&format!(r#""names": ["a", "b"], "args": [{}]"#, [condition; 46].join(","))), "92 argument"),
            (rule(&format!(r#""comment": "{}""#, "x".repeat(PROFILE_BYTES_MAX))), "the limit is 65536"),
        ] {
            let error = with(&rest).unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }
}
