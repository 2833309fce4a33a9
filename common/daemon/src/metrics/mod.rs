//! Helpers that create and register metrics. Each daemon defines its own metrics.

pub mod jobs;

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
    pub fn register<M: Metric + Clone + Default>(&mut self, name: &str, help: &str) -> M {
        let metric = M::default();
        self.0.register(name, help, metric.clone());
        metric
    }

    /// Creates and registers a metric in bytes that starts at zero.
    pub fn register_bytes<M: Metric + Clone + Default>(&mut self, name: &str, help: &str) -> M {
        self.register_with_unit(name, Unit::Bytes, help, M::default())
    }

    /// Creates and registers a histogram of durations in seconds.
    pub fn register_duration(&mut self, name: &str, help: &str) -> Histogram {
        self.register_with_unit(name, Unit::Seconds, help, duration_histogram())
    }

    /// Registers an existing metric. The unit is appended to its name.
    pub fn register_with_unit<M: Metric + Clone>(
        &mut self,
        name: &str,
        unit: Unit,
        help: &str,
        metric: M,
    ) -> M {
        self.0.register_with_unit(name, help, unit, metric.clone());
        metric
    }

    /// Encodes all metrics in the OpenMetrics text format.
    pub fn encode_text(&self) -> String {
        let mut out = String::new();
        match encode(&mut out, &self.0) {
            Ok(()) => out,
            // Writing to a string cannot fail. If encoding fails anyway, the scraper sees an empty set of metrics.
            Err(_) => "# EOF\n".to_owned(),
        }
    }
}

/// Creates a histogram of durations, with buckets from 10 ms to about three hours.
pub fn duration_histogram() -> Histogram {
    Histogram::new(exponential_buckets(0.01, 4.0, 11))
}

/// Converts a byte count to a gauge value. An unknown count becomes 0.
pub fn gauge_value(bytes: Option<u64>) -> i64 {
    i64::try_from(bytes.unwrap_or(0)).unwrap_or(i64::MAX)
}
