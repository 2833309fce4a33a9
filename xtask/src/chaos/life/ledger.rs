//! Totals an exported budget ledger, for comparison with the sums that the agency is known to have contributed to.

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail};
use serde_json::Value;

/// The totals of a budget ledger with one account. Costs are rho of zero-concentrated differential privacy: a Gaussian
/// release with the noise multiplier `z` costs `1 / (2 z^2)`, and its Renyi divergence is that times the order.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct LedgerTotals {
    /// The cost of all charges.
    pub(super) charged: f64,
    /// The cost that the whole budget allows.
    pub(super) limit: f64,
    /// The number of jobs that still hold a reservation.
    pub(super) open_jobs: usize,
}

/// Returns the cost of one release with this noise multiplier.
pub(super) fn release_cost(noise: f64) -> f64 {
    0.5 / (noise * noise)
}

impl LedgerTotals {
    /// Parses the output of `budget export`. Fails if the budget was written off.
    pub(super) fn parse(export: &str) -> Result<Self> {
        let (mut totals, mut order, mut open) = (Self::default(), f64::NAN, BTreeSet::new());
        for line in export.lines() {
            let entry: Value =
                serde_json::from_str(line).context("a line of a budget ledger is not JSON")?;
            let body = &entry["body"];
            let number = |value: &Value| value.as_f64().context("a ledger entry lacks a number");
            match entry["kind"].as_str().unwrap_or_default() {
                "budget-registered" => {
                    order = number(&body["limit"]["order"])?;
                    totals.limit = number(&body["limit"]["rdp"])? / order;
                }
                "budget-charged" => totals.charged += number(&body["rdp"])? / order,
                "budget-granted" => _ = open.insert(body["job"].to_string()),
                "budget-closed" | "budget-forfeited" | "budget-released" => {
                    _ = open.remove(&body["job"].to_string())
                }
                "budget-written-off" => bail!("the budget was written off"),
                _ => {}
            }
        }
        Ok(Self { open_jobs: open.len(), ..totals })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn charges_are_divided_by_the_order_and_reservations_are_tracked() {
        let export = [
            r#"{"kind":"budget-registered","body":{"limit":{"order":8,"rdp":2.0}}}"#,
            r#"{"kind":"budget-granted","body":{"job":"a"}}"#,
            r#"{"kind":"budget-granted","body":{"job":"b"}}"#,
            r#"{"kind":"budget-charged","body":{"rdp":0.01}}"#,
            r#"{"kind":"budget-closed","body":{"job":"a"}}"#,
        ]
        .join("\n");
        let expected = LedgerTotals { charged: release_cost(20.0), limit: 0.25, open_jobs: 1 };
        assert_eq!(LedgerTotals::parse(&export).unwrap(), expected);
        assert!(LedgerTotals::parse(r#"{"kind":"budget-written-off"}"#).is_err());
    }
}
