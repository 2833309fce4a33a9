//! Totals an exported budget ledger, for comparison with the sums that the agency is known to have contributed to.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

/// The relative error of a sum of charges.
pub(super) const ROUNDING: f64 = 1e-9;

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

/// Returns the lines of a stopped node's ledger that its head file confirms, or that are among the `copied` first.
///
/// A node commits to its database, updates the ledger's copy, advances the head file, and only then sends. After a kill
/// before the second step, the copy lacks one transaction, for which nothing was sent. Fails if more than one charge is
/// unconfirmed.
pub(super) fn keep_confirmed_entries(
    export: &str,
    head_file: &str,
    copied: usize,
) -> Result<String> {
    let head = head_file.lines().nth(1).and_then(|line| line.split_once(':'));
    let length: usize = head.context("the head file has no length")?.0.parse()?;
    let lines: Vec<&str> = export.lines().collect();
    let (confirmed, pending) = lines
        .split_at_checked(length.max(copied))
        .context("the ledger is shorter than its head file or its copy")?;
    let charges = pending.iter().filter(|line| line.contains(r#""kind":"budget-charged""#)).count();
    ensure!(charges <= 1, "the head file and the copy lack {charges} charges");
    Ok(confirmed.join("\n"))
}

/// Checks that the charges in a ledger with one job stay within that job's first reservation, and that this was made for
/// at most `epsilon`. A record is in only one part of a split, so the costlier part counts.
pub(super) fn check_within_plan(export: &str, epsilon: f64) -> Result<()> {
    let entries: Vec<Value> = export.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    let bodies = |kind: &'static str| {
        entries.iter().filter(move |entry| entry["kind"] == kind).map(|entry| &entry["body"])
    };
    let number = |value: &Value| value.as_f64().context("a ledger entry lacks a number");
    let grant = &bodies("budget-granted").next().context("nothing was reserved")?["grant"];
    let stated = number(&grant["stated"]["epsilon"])?;
    ensure!(stated <= epsilon, "epsilon {stated} was reserved for a job of {epsilon}");
    let mut parts: BTreeMap<Option<&str>, f64> = BTreeMap::new();
    for body in bodies("budget-charged") {
        let line = &grant["lines"][body["charge"]["kind"].as_str().unwrap_or_default()];
        *parts.entry(line["part"].as_str()).or_default() += number(&body["rdp"])?;
    }
    let of_all_records = parts.remove(&None).unwrap_or_default();
    let charged = of_all_records + parts.into_values().fold(0.0, f64::max);
    let planned = number(&grant["rdp"])?;
    ensure!(charged <= planned * (1.0 + ROUNDING), "{charged} was charged for a plan of {planned}");
    Ok(())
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

    #[test]
    fn only_the_charge_that_a_kill_interrupted_may_be_unconfirmed() {
        let charges = |count: usize| vec![r#"{"kind":"budget-charged"}"#; count].join("\n");
        let keep = |length: usize, copied: usize| {
            keep_confirmed_entries(&charges(3), &format!("title\n{length}:ab\n"), copied)
        };
        assert_eq!(keep(3, 2).unwrap(), charges(3));
        assert_eq!(keep(1, 3).unwrap(), charges(3));
        assert_eq!(keep(2, 2).unwrap(), charges(2));
        assert!(keep(1, 1).is_err() && keep(4, 3).is_err());
    }

    #[test]
    fn a_charge_beyond_the_plan_is_a_violation() {
        let grant = r#"{"kind":"budget-granted","body":{"grant":{"rdp":3,"stated":{"epsilon":2},
            "lines":{"training":{"part":"trained"},"evaluation":{"part":"held-out"}}}}}"#;
        let export = |kinds: &[&str]| {
            let charge = |kind| {
                format!(
                    r#"{{"kind":"budget-charged","body":{{"rdp":1,"charge":{{"kind":"{kind}"}}}}}}"#
                )
            };
            let lines = std::iter::once(grant.replace('\n', "")).chain(kinds.iter().map(charge));
            lines.collect::<Vec<_>>().join("\n")
        };
        let planned = ["statistics", "training", "training", "evaluation"];
        assert!(check_within_plan(&export(&planned), 2.0).is_ok());
        assert!(check_within_plan(&export(&planned), 1.9).is_err());
        for extra in ["statistics", "training"] {
            assert!(check_within_plan(&export(&[&planned[..], &[extra]].concat()), 2.0).is_err());
        }
    }
}
