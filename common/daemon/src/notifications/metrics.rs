//! Metrics for the backlog and failures of each notification target.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;

use crate::metrics::{MetricSet, gauge_value};

type Labels = Vec<(&'static str, String)>;

/// The delivery metrics of all targets.
#[derive(Debug, Clone, Default)]
pub struct FollowMetrics {
    pending: Family<Labels, Gauge>,
    failing: Family<Labels, Gauge>,
    failures: Family<Labels, Counter>,
    dropped: Family<Labels, Counter>,
}

/// The metrics of one target. Its gauges are removed on drop, because another process may take over delivery.
#[derive(Debug)]
pub(super) struct TargetMetrics(FollowMetrics, Labels);

impl FollowMetrics {
    /// Registers the metric families, initially without samples.
    pub fn new(set: &mut MetricSet) -> Self {
        Self {
            pending: set.register(
                "follow_pending_entries",
                "Audit log entries that are still to be processed for a target",
            ),
            failing: set.register("follow_failing", "Whether the last delivery to a target failed"),
            failures: set.register("follow_failures", "Failed deliveries to a target"),
            dropped: set.register(
                "follow_dropped_entries",
                "Entries that a target or mail recipient has refused permanently",
            ),
        }
    }

    pub(super) fn for_target(&self, target: &str) -> TargetMetrics {
        let metrics = TargetMetrics(self.clone(), vec![("target", target.to_owned())]);
        // Create the target's series with the value 0, so that they are exported before the first delivery.
        metrics.set_pending(0);
        metrics.record_call(true);
        metrics.count_dropped(0);
        metrics
    }
}

impl TargetMetrics {
    pub(super) fn set_pending(&self, entries: u64) {
        self.0.pending.get_or_create(&self.1).set(gauge_value(Some(entries)));
    }

    pub(super) fn count_dropped(&self, entries: u64) {
        self.0.dropped.get_or_create(&self.1).inc_by(entries);
    }

    pub(super) fn record_call(&self, succeeded: bool) {
        self.0.failing.get_or_create(&self.1).set(i64::from(!succeeded));
        self.0.failures.get_or_create(&self.1).inc_by(u64::from(!succeeded));
    }
}

impl Drop for TargetMetrics {
    fn drop(&mut self) {
        self.0.pending.remove(&self.1);
        self.0.failing.remove(&self.1);
    }
}
