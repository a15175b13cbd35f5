//! What an image runs on: `linux/amd64`, `linux/arm/v7`.

use super::error::{ImageError, Result};
use serde::{Deserialize, Serialize};
use std::fmt;
use swarm_model::platform::{ImagePlatform, InvalidPlatform};

/// Names as in Go's GOOS and GOARCH, which the OCI image-spec uses. An empty variant is any.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Platform {
    pub os: String,
    pub architecture: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub variant: String,
}

impl Platform {
    /// This machine.
    pub fn host() -> Self {
        let (architecture, variant) = match std::env::consts::ARCH {
            "x86_64" => ("amd64", ""),
            "x86" => ("386", ""),
            "aarch64" => ("arm64", ""),
            "arm" => ("arm", "v7"),
            "powerpc64" => ("ppc64le", ""),
            "loongarch64" => ("loong64", ""),
            other => (other, ""),
        };
        Self { os: "linux".into(), architecture: architecture.into(), variant: variant.into() }
    }

    /// Parses `os/architecture[/variant]` or an architecture alone, with the aliases people use.
    pub fn parse(text: &str) -> Result<Self> {
        let parsed = ImagePlatform::parse(text).map(Self::from);
        parsed.map_err(|InvalidPlatform { text }| ImageError::BadReference { text, reason: InvalidPlatform::REASON })
    }

    /// One spelling for each machine: `x86_64` is `amd64`, `arm64/v8` is `arm64`.
    pub(crate) fn normalised(self) -> Self {
        let Self { os, architecture, variant } = self;
        ImagePlatform { os, architecture, variant }.normalised().into()
    }

    /// How well a machine that wants `self` runs what is built for `offered`: lower is better, `None` not at all.
    /// An arm machine runs the variants below its own.
    pub(crate) fn distance(&self, offered: &Platform) -> Option<u32> {
        let (wanted, offered) = (self.clone().normalised(), offered.clone().normalised());
        if wanted.os != offered.os || wanted.architecture != offered.architecture {
            return None;
        }
        if wanted.variant == offered.variant {
            return Some(0);
        }
        let number = |v: &str| v.trim_start_matches('v').parse::<u32>().ok();
        if wanted.architecture == "arm" {
            let (have, need) = (number(&wanted.variant).unwrap_or(7), number(&offered.variant).unwrap_or(7));
            return have.checked_sub(need);
        }
        // Without a wish any baseline build will do; a build for a newer variant will not.
        if offered.variant.is_empty() { Some(1) } else { None }
    }

    /// Like [`Self::distance`], and after those the older variants and the 32-bit architecture, as containerd has it.
    pub(crate) fn rank(&self, offered: &Platform) -> Option<u32> {
        const FALLBACK: u32 = 10;
        let like = |architecture: &str, variant: &str| Platform {
            os: self.os.clone(),
            architecture: architecture.into(),
            variant: variant.into(),
        };
        let wanted = self.clone().normalised();
        let next = match (wanted.architecture.as_str(), wanted.variant.as_str()) {
            ("amd64", "v4") => like("amd64", "v3"),
            ("amd64", "v3") => like("amd64", "v2"),
            ("amd64", _) => like("386", ""),
            ("arm64", _) => like("arm", "v8"),
            _ => return self.distance(offered),
        };
        let is_older = next.architecture == "amd64" && !offered.variant.is_empty();
        self.distance(offered)
            .map(|distance| distance * 2)
            .or_else(|| if is_older { next.rank(offered).map(|_| 1) } else { Some(next.rank(offered)? + FALLBACK) })
    }

    /// Whether this machine runs or emulates an image for this platform. An empty architecture says nothing.
    pub(crate) fn runs_on_host(&self) -> bool {
        let host = Self::host();
        self.architecture.is_empty() || host.rank(self).is_some() || (self.os == host.os && self.is_emulated())
    }

    /// Whether QEMU is registered with binfmt_misc for this architecture.
    pub(crate) fn is_emulated(&self) -> bool {
        let machine = match self.architecture.as_str() {
            "amd64" => "x86_64",
            "386" => "i386",
            "arm64" => "aarch64",
            other => other,
        };
        std::path::Path::new("/proc/sys/fs/binfmt_misc").join(format!("qemu-{machine}")).exists()
    }
}

impl From<ImagePlatform> for Platform {
    fn from(ImagePlatform { os, architecture, variant }: ImagePlatform) -> Self {
        Self { os, architecture, variant }
    }
}

impl fmt::Display for Platform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.os, self.architecture)?;
        if !self.variant.is_empty() {
            write!(f, "/{}", self.variant)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn p(text: &str) -> Platform {
        Platform::parse(text).expect(text)
    }

    #[test]
    fn aliases_mean_the_same_machine() {
        assert_eq!(p("linux/x86_64"), p("amd64"));
        assert_eq!(p("linux/arm64/v8"), p("linux/aarch64"));
        assert_eq!(p("linux/arm/7"), p("linux/armhf"));
        assert!(
            Platform::parse("").is_err() && Platform::parse("a/b/c/d").is_err() && Platform::parse("linux/").is_err()
        );
    }

    #[test]
    fn a_64_bit_machine_falls_back_to_32_bits() {
        for (wanted, better, worse) in
            [("arm64", "arm64", "linux/arm/v7"), ("arm64", "linux/arm/v7", "linux/arm/v6"), ("amd64", "amd64", "386")]
        {
            assert!(p(wanted).rank(&p(better)).expect(better) < p(wanted).rank(&p(worse)).expect(worse));
        }
        assert_eq!((p("amd64").rank(&p("arm64")), p("386").rank(&p("amd64"))), (None, None));
    }

    #[test]
    fn an_arm_machine_takes_the_nearest_variant_below_its_own() {
        assert_eq!(p("linux/arm/v7").distance(&p("linux/arm/v7")), Some(0));
        assert_eq!(p("linux/arm/v7").distance(&p("linux/arm/v6")), Some(1));
        assert_eq!(p("linux/arm/v6").distance(&p("linux/arm/v7")), None);
        assert_eq!(p("linux/amd64").distance(&p("linux/amd64/v3")), None);
        assert_eq!(p("linux/amd64").distance(&p("linux/arm64")), None);
    }
}
