//! Collects the samples of one scrape by family, and encodes them with prometheus-client.

use crate::backend::Latency;
use axum::http::HeaderMap;
use axum::http::header::ACCEPT;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet, prometheus_text, text};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use swarm_core::WallTime;

/// A label's value is cut to this length, since a container's labels are repeated in each of its series.
const VALUE_BYTES_MAX: usize = 1024;

/// An exposition format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Prometheus's text format, version 0.0.4.
    Text,
    OpenMetrics,
}

impl Format {
    /// OpenMetrics if the client likes it at least as much as plain text.
    pub fn accepted(headers: &HeaderMap) -> Self {
        let ranges = || headers.get_all(ACCEPT).iter().flat_map(|value| value.to_str().unwrap_or_default().split(','));
        let quality = |kind: &str| {
            let of_range = |range: &str| {
                let mut parts = range.split(';').map(str::trim);
                parts.next().filter(|first| first.eq_ignore_ascii_case(kind))?;
                parts.find_map(|part| part.strip_prefix("q=")).map_or(Some(1.0), |quality| quality.parse().ok())
            };
            ranges().filter_map(of_range).fold(0.0, f32::max)
        };
        let open = quality("application/openmetrics-text");
        if open > 0.0 && open >= quality("text/plain") { Self::OpenMetrics } else { Self::Text }
    }

    pub fn content_type(self) -> &'static str {
        match self {
            Self::Text => prometheus_text::CONTENT_TYPE,
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
        }
    }
}

/// The value of a sample. Times are seconds since 1970.
#[derive(Clone, Copy, Debug)]
pub struct Value(f64);

macro_rules! values {
    ($($type:ty: |$value:ident| $number:expr;)*) => {
        $(impl From<$type> for Value {
            fn from($value: $type) -> Self {
                Self($number)
            }
        })*
    };
}

values! {
    f64: |value| value;
    u64: |value| value as f64;
    usize: |value| value as f64;
    bool: |value| f64::from(value);
    WallTime: |value| value.0 as f64 / 1e3;
}

type Labels = Arc<[(&'static str, String)]>;

#[derive(Debug, Default)]
struct Family {
    help: &'static str,
    samples: Vec<(Labels, Value)>,
    histograms: Vec<(Labels, Latency)>,
}

/// The series of one response. A family whose name ends in `_total` is a counter, and any other is a gauge.
#[derive(Debug, Default)]
pub struct Series(BTreeMap<&'static str, Family>);

/// Adds samples that have the same labels.
pub struct Labelled<'a> {
    series: &'a mut Series,
    labels: Labels,
}

impl Series {
    /// A label with an empty value is left out, which Prometheus treats alike.
    pub fn with(&mut self, labels: &[(&'static str, &str)]) -> Labelled<'_> {
        Labelled { series: self, labels: cleaned(labels).collect() }
    }

    pub fn encode(self, format: Format) -> Result<String, fmt::Error> {
        let (mut registry, mut out) = (Registry::default(), String::new());
        registry.register_collector(Box::new(self));
        match format {
            Format::Text => prometheus_text::encode(&mut out, &registry)?,
            Format::OpenMetrics => text::encode(&mut out, &registry)?,
        }
        Ok(out)
    }
}

impl Labelled<'_> {
    /// These labels and some more.
    pub fn with(&mut self, more: &[(&'static str, &str)]) -> Labelled<'_> {
        Labelled { labels: self.labels.iter().cloned().chain(cleaned(more)).collect(), series: self.series }
    }

    pub fn add(&mut self, name: &'static str, help: &'static str, value: impl Into<Value>) {
        self.push(name, help, value.into());
    }

    pub fn histogram(&mut self, name: &'static str, help: &'static str, latency: &Latency) {
        let family = self.series.0.entry(name).or_insert(Family { help, ..Family::default() });
        family.histograms.push((self.labels.clone(), latency.clone()));
    }

    #[inline(never)]
    fn push(&mut self, name: &'static str, help: &'static str, value: Value) {
        let family = self.series.0.entry(name).or_insert(Family { help, ..Family::default() });
        family.samples.push((self.labels.clone(), value));
    }
}

/// The encoder escapes quotes, backslashes and line feeds. The formats have no escape for other control characters.
fn cleaned(labels: &[(&'static str, &str)]) -> impl Iterator<Item = (&'static str, String)> {
    labels.iter().filter(|(_, value)| !value.is_empty()).map(|(name, value)| {
        let value = &value[..value.floor_char_boundary(VALUE_BYTES_MAX)];
        (*name, value.replace(|c: char| c.is_control() && c != '\n', "\u{fffd}"))
    })
}

impl Collector for Series {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        for (name, family) in &self.0 {
            // The encoder appends the suffix.
            let counter = name.strip_suffix("_total");
            let kind = if counter.is_some() { MetricType::Counter } else { MetricType::Gauge };
            let kind = if family.histograms.is_empty() { kind } else { MetricType::Histogram };
            let mut encoder = encoder.encode_descriptor(counter.unwrap_or(name), family.help, None, kind)?;
            for (labels, Latency { buckets, seconds }) in &family.histograms {
                // The encoder writes the largest number as `+Inf`.
                let buckets: Vec<_> = buckets.iter().map(|(bound, count)| (bound.min(f64::MAX), *count)).collect();
                let count = buckets.iter().map(|(_, count)| count).sum();
                encoder.encode_family(&&**labels)?.encode_histogram::<NoLabelSet>(*seconds, count, &buckets, None)?;
            }
            for (labels, value) in &family.samples {
                match &**labels {
                    [] => encode_value(&mut encoder, counter.is_some(), *value)?,
                    labels => encode_value(&mut encoder.encode_family(&labels)?, counter.is_some(), *value)?,
                }
            }
        }
        Ok(())
    }
}

/// Whole numbers are written without a fraction.
fn encode_value(encoder: &mut MetricEncoder, is_counter: bool, Value(value): Value) -> fmt::Result {
    let whole = (value.fract() == 0.0 && (0.0..1e18).contains(&value)).then_some(value as u64);
    match (is_counter, whole) {
        (true, Some(whole)) => encoder.encode_counter::<NoLabelSet, _, f64>(&whole, None),
        (true, None) => encoder.encode_counter::<NoLabelSet, _, f64>(&value, None),
        (false, Some(whole)) => encoder.encode_gauge(&whole),
        (false, None) => encoder.encode_gauge(&value),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_follows_the_accept_header() {
        let prometheus = "application/openmetrics-text;version=1.0.0,application/openmetrics-text;version=0.0.1;q=0.75,\
                          text/plain;version=0.0.4;q=0.5,*/*;q=0.1";
        for (accept, format) in [
            (prometheus, Format::OpenMetrics),
            (Format::OpenMetrics.content_type(), Format::OpenMetrics),
            (Format::Text.content_type(), Format::Text),
            ("*/*", Format::Text),
            ("application/openmetrics-text; q=0", Format::Text),
            ("application/openmetrics-text;q=x", Format::Text),
            ("text/plain, application/openmetrics-text;q=0.9", Format::Text),
        ] {
            let headers = HeaderMap::from_iter([(ACCEPT, accept.parse().unwrap())]);
            assert_eq!(Format::accepted(&headers), format, "{accept}");
        }
    }

    #[test]
    fn samples_are_grouped_by_family_and_label_values_stay_text() {
        let encode = |format| {
            let mut series = Series::default();
            series.with(&[("x", "a\"} 1\nb\\\0"), ("empty", "")]).add("a_total", "A.", 5_000_000_000u64);
            series.with(&[]).add("b", "B.", 0.5);
            series.with(&[("x", "1")]).with(&[("y", "2")]).add("a_total", "A.", 1.5);
            series.encode(format).unwrap()
        };
        let rest = "a_total{x=\"a\\\"} 1\\nb\\\\\u{fffd}\"} 5000000000\na_total{x=\"1\",y=\"2\"} 1.5\n\
                    # HELP b B.\n# TYPE b gauge\nb 0.5\n";
        assert_eq!(encode(Format::Text), format!("# HELP a_total A.\n# TYPE a_total counter\n{rest}"));
        assert_eq!(encode(Format::OpenMetrics), format!("# HELP a A.\n# TYPE a counter\n{rest}# EOF\n"));
    }
}
