//! The bytes that a job moves across each agency's link.

use serde::Serialize;

use super::{OperationPlan, Plan};

/// What one agency uploads if no attempt is repeated. It downloads as much, because a sum has the size of a vector. The protocol's
/// other messages add a few kilobytes to a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Traffic {
    /// The bytes in a round of the job's main operation.
    pub round_bytes: u64,
    /// The bytes in all rounds.
    pub total_bytes: u64,
}

impl Traffic {
    /// Describes the traffic as a sentence without its full stop.
    #[must_use]
    pub fn describe(&self) -> String {
        let (round, total) = (describe_bytes(self.round_bytes), describe_bytes(self.total_bytes));
        format!(
            "each agency sends {round} in a round and {total} in all, and receives as much, not counting a finished model"
        )
    }
}

impl Plan {
    /// Returns the job's traffic.
    #[must_use]
    pub fn traffic(&self) -> Traffic {
        let bytes = |operation: &OperationPlan| {
            operation.lanes().packed_bytes(operation.vector_len as usize) as u64
        };
        let rounds = (self.first_round..self.rounds).filter_map(|round| self.operation(round));
        Traffic { round_bytes: bytes(self.main()), total_bytes: rounds.map(bytes).sum() }
    }
}

fn describe_bytes(bytes: u64) -> String {
    match bytes {
        0..1_000_000 => format!("{} kB", bytes.div_ceil(1000)),
        1_000_000..1_000_000_000 => format!("{:.1} MB", bytes as f64 / 1e6),
        _ => format!("{:.1} GB", bytes as f64 / 1e9),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::JobSpec;
    use crate::plan::tests::JOB;

    fn plan(hidden: &str, privacy: &str) -> Plan {
        let text =
            JOB.replace("[4]", hidden).replace("[privacy]", &format!("[privacy]\n{privacy}"));
        Plan::expected(&JobSpec::from_toml(&text).unwrap(), &[2000; 5], false).unwrap()
    }

    #[test]
    fn a_long_private_vector_is_compact_by_default_and_a_short_one_on_request() {
        let large = plan("[1000, 1000]", "");
        let (bits, traffic) = (large.main().lane_bits(), large.traffic());
        assert!(large.main().step().is_some() && (9..=11).contains(&bits), "{bits}");
        assert_eq!(
            traffic.round_bytes,
            (u64::from(large.main().vector_len) * u64::from(bits)).div_ceil(8)
        );
        assert!(
            (10 * traffic.round_bytes..10 * traffic.round_bytes + 10_000)
                .contains(&traffic.total_bytes)
        );
        assert!(traffic.describe().contains(" MB in a round and 1"), "{}", traffic.describe());
        assert_eq!(plan("[4]", "").main().step(), None);
        assert!(plan("[4]", "compact = { resolution = 4 }").main().step().is_some());
    }
}
