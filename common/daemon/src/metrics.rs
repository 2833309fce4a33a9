//! Helpers that create and register metrics. Each daemon defines its own metrics.

use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Metric, Registry, Unit};

/// A registry of metrics with a common name prefix.
#[derive(Debug)]
pub struct MetricSet(Registry);

impl MetricSet {
    /// Creates an empty registry.
    pub fn new(prefix: &str) -> Self {
        Self(Registry::with_prefix(prefix))
    }

    /// Creates and registers a metric that starts at zero.
    pub fn made<M: Metric + Clone + Default>(&mut self, name: &str, text: &str) -> M {
        let made = M::default();
        self.0.register(name, text, made.clone());
        made
    }

    /// Creates and registers a metric in bytes that starts at zero.
    pub fn bytes<M: Metric + Clone + Default>(&mut self, name: &str, text: &str) -> M {
        self.with(name, Unit::Bytes, text, M::default())
    }

    /// Creates and registers a histogram of durations in seconds.
    pub fn timed(&mut self, name: &str, text: &str) -> Histogram {
        self.with(name, Unit::Seconds, text, seconds())
    }

    /// Registers an existing metric. The unit is appended to its name.
    pub fn with<M: Metric + Clone>(&mut self, name: &str, unit: Unit, text: &str, made: M) -> M {
        self.0.register_with_unit(name, text, unit, made.clone());
        made
    }

    /// Encodes all metrics in the OpenMetrics text format.
    pub fn text(&self) -> String {
        let mut out = String::new();
        match encode(&mut out, &self.0) {
            Ok(()) => out,
            // Writing to a string cannot fail. If encoding fails anyway, the scraper sees an empty set of metrics.
            Err(_) => "# EOF\n".to_owned(),
        }
    }
}

/// Creates a histogram of durations, with buckets from 10 ms to about three hours.
pub fn seconds() -> Histogram {
    Histogram::new(exponential_buckets(0.01, 4.0, 11))
}

/// Converts a byte count to a gauge value. An unknown count becomes 0.
pub fn gauge(bytes: Option<u64>) -> i64 {
    i64::try_from(bytes.unwrap_or(0)).unwrap_or(i64::MAX)
}
