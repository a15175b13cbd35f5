//! Parses and normalizes image platforms such as `linux/arm/v7`, for the command line and the image store alike.

/// An OCI platform, in the names of Go's GOOS and GOARCH. An empty variant matches any.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImagePlatform {
    pub os: String,
    pub architecture: String,
    pub variant: String,
}

/// The text is not a platform.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid reference format: {text:?}: {}", Self::REASON)]
pub struct InvalidPlatform {
    /// Its first 100 characters.
    pub text: String,
}

impl InvalidPlatform {
    /// The expected form.
    pub const REASON: &str = "a platform is written os/architecture or os/architecture/variant";
}

impl ImagePlatform {
    /// Parses `os/architecture[/variant]` or an architecture alone, with the common aliases.
    pub fn parse(text: &str) -> Result<Self, InvalidPlatform> {
        let parts: Vec<&str> = text.split('/').collect();
        let (os, architecture, variant) = match parts.as_slice() {
            [architecture] => ("linux", *architecture, ""),
            [os, architecture] => (*os, *architecture, ""),
            [os, architecture, variant] => (*os, *architecture, *variant),
            _ => ("", "", ""),
        };
        let word = |w: &str| w.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'-' | b'.'));
        if os.is_empty() || architecture.is_empty() || !parts.iter().all(|p| word(p)) {
            return Err(InvalidPlatform { text: text.chars().take(100).collect() });
        }
        Ok(Self { os: os.into(), architecture: architecture.into(), variant: variant.into() }.normalised())
    }

    /// Resolves aliases: `x86_64` is `amd64`, `arm64/v8` is `arm64`.
    pub fn normalised(mut self) -> Self {
        self.os.make_ascii_lowercase();
        self.architecture.make_ascii_lowercase();
        self.variant.make_ascii_lowercase();
        match self.architecture.as_str() {
            "x86_64" | "x86-64" => self.architecture = "amd64".into(),
            "aarch64" => self.architecture = "arm64".into(),
            "i386" | "i686" => self.architecture = "386".into(),
            "armhf" => (self.architecture, self.variant) = ("arm".into(), "v7".into()),
            "armel" => (self.architecture, self.variant) = ("arm".into(), "v6".into()),
            _ => {}
        }
        match (self.architecture.as_str(), self.variant.as_str()) {
            ("arm64", "8" | "v8") | ("amd64", "v1") => self.variant.clear(),
            ("arm", "5" | "6" | "7" | "8") => self.variant.insert(0, 'v'),
            _ => {}
        }
        self
    }
}
