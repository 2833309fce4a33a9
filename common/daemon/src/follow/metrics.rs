//! Metrics for the backlog and failures of each notification target.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;

use crate::metrics::{MetricSet, gauge};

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
            pending: set
                .made("follow_pending_entries", "Audit log entries that are still to be processed for a target"),
            failing: set.made("follow_failing", "Whether the last delivery to a target failed"),
            failures: set.made("follow_failures", "Failed deliveries to a target"),
            dropped: set.made(
                "follow_dropped_entries",
                "Entries that a target or recipient has refused permanently",
            ),
        }
    }

    pub(super) fn of(&self, target: &str) -> TargetMetrics {
        let own = TargetMetrics(self.clone(), vec![("target", target.to_owned())]);
        own.pending(0);
        own.called(true);
        own.dropped(0);
        own
    }
}

impl TargetMetrics {
    pub(super) fn pending(&self, entries: u64) {
        self.0.pending.get_or_create(&self.1).set(gauge(Some(entries)));
    }

    pub(super) fn dropped(&self, entries: u64) {
        self.0.dropped.get_or_create(&self.1).inc_by(entries);
    }

    pub(super) fn called(&self, is_well: bool) {
        self.0.failing.get_or_create(&self.1).set(i64::from(!is_well));
        self.0.failures.get_or_create(&self.1).inc_by(u64::from(!is_well));
    }
}

impl Drop for TargetMetrics {
    fn drop(&mut self) {
        self.0.pending.remove(&self.1);
        self.0.failing.remove(&self.1);
    }
}
