//! How much of its log a task keeps.

use super::LogDriver;

/// `None`: as the node has it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogLimits {
    /// Bytes of one file; `u64::MAX` is without limit.
    pub file_bytes_max: Option<u64>,
    /// The current one included; at least 1.
    pub files_max: Option<u32>,
}

impl LogDriver {
    /// The driver that keeps no log.
    pub const NONE: &str = "none";

    /// Whether there is to be no log.
    pub fn keeps_nothing(&self) -> bool {
        self.name == Self::NONE
    }

    /// What the options `max-size` (`10m`, `512k`, -1 for no limit) and `max-file` of docker's drivers json-file and local
    /// say. The error names the option.
    pub fn limits(&self) -> Result<LogLimits, String> {
        let mut limits = LogLimits::default();
        // With other drivers, Docker calls the local file a cache.
        let option = |keys: [&str; 2]| keys.into_iter().find_map(|key| self.options.get_key_value(key));
        if let Some((key, text)) = option(["max-size", "cache-max-size"]) {
            let size = size(text).filter(|size| *size > 0);
            limits.file_bytes_max =
                Some(size.ok_or_else(|| format!("{key}: must be a size such as 10m, got \"{text}\""))?);
        }
        if let Some((key, text)) = option(["max-file", "cache-max-file"]) {
            let count = text.parse().ok().filter(|count| *count > 0);
            limits.files_max = Some(count.ok_or_else(|| format!("{key}: must be at least 1, got \"{text}\""))?);
        }
        Ok(limits)
    }
}

fn size(text: &str) -> Option<u64> {
    if text == "-1" {
        return Some(u64::MAX);
    }
    // Docker's forms: `10m`, `10MB`, `10 MiB`, `1.5g`.
    let number = text.trim_end_matches(|c: char| !c.is_ascii_digit());
    let shift = match text[number.len()..].trim_start().to_ascii_lowercase().as_str() {
        "" | "b" => 0,
        "k" | "kb" | "kib" => 10,
        "m" | "mb" | "mib" => 20,
        "g" | "gb" | "gib" => 30,
        "t" | "tb" | "tib" => 40,
        _ => return None,
    };
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    let scale = 10u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    let fraction = u64::try_from((u128::from(fraction.parse::<u64>().ok()?) << shift) / scale).ok()?;
    whole.parse::<u64>().ok()?.checked_mul(1 << shift)?.checked_add(fraction)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits(options: &[(&str, &str)]) -> Result<LogLimits, String> {
        let options = options.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        LogDriver { name: String::new(), options }.limits()
    }

    #[test]
    fn sizes_and_counts_are_read_and_what_is_neither_is_named() {
        assert_eq!(limits(&[]), Ok(LogLimits::default()));
        let read = limits(&[("max-size", "10m"), ("max-file", "3")]);
        assert_eq!(read, Ok(LogLimits { file_bytes_max: Some(10 << 20), files_max: Some(3) }));
        assert_eq!(limits(&[("max-size", "-1")]).map(|limits| limits.file_bytes_max), Ok(Some(u64::MAX)));
        for (text, bytes) in [("1.5m", 3 << 19), ("10 MiB", 10 << 20), ("0.25K", 256)] {
            assert_eq!(limits(&[("max-size", text)]).map(|limits| limits.file_bytes_max), Ok(Some(bytes)), "{text}");
        }
        for wrong in ["", "0", "1.", "1.2.3m", "ten", "1x", "-2"] {
            assert!(limits(&[("max-size", wrong)]).is_err_and(|said| said.starts_with("max-size: ")), "{wrong}");
        }
        for wrong in ["", "0", "-1", "1.5"] {
            assert!(limits(&[("max-file", wrong)]).is_err_and(|said| said.starts_with("max-file: ")), "{wrong}");
        }
    }
}
