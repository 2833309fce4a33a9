//! Checks an agency's budget ledger against the job log: every contribution to a certified sum was charged exactly
//! once, and nothing was charged for an attempt that cannot have run.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use serde::Deserialize;
use serde_json::Value;

/// The `attempt_kind` of a round whose entry was lost in a restore. Any of its attempts may have been certified.
pub const LOST: &str = "lost";

/// A certified round in the job log.
#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct Round {
    /// The round number, from 0.
    pub round: u32,
    /// The attempt that succeeded.
    pub attempt: u16,
    /// The kind of that attempt. The vectors of an `empty` one are zeros, which cost nothing.
    #[serde(default)]
    pub attempt_kind: String,
    /// Agencies whose vectors are in the sum.
    pub survivors: Vec<String>,
}

/// Parses the certified rounds of a job log, in order.
pub fn rounds(job_log: &str) -> Result<Vec<Round>> {
    let mut out = Vec::new();
    for line in job_log.lines() {
        let entry: Value =
            serde_json::from_str(line).context("a line of the job log is not JSON")?;
        if entry["kind"] == "round" {
            let body = entry["body"].clone();
            out.push(
                serde_json::from_value(body)
                    .context("an entry of the job log is not a valid round")?,
            );
        } else if entry["kind"] == "recovery" {
            let number =
                |key: &str| entry["body"][key].as_u64().context("a recovery lacks its rounds");
            for round in number("first_round")?..number("completed")? {
                let (attempt_kind, survivors) = (LOST.to_owned(), Vec::new());
                out.push(Round {
                    round: u32::try_from(round)?,
                    attempt: u16::MAX,
                    attempt_kind,
                    survivors,
                });
            }
        }
    }
    Ok(out)
}

/// The charges and sent uploads in an agency's budget ledger.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct BudgetLedger {
    /// Job, round and attempt of every charge, in order.
    charges: Vec<(String, u32, u16)>,
    /// Those of the charges that cost nothing.
    free: Vec<(String, u32, u16)>,
    /// Job, round and attempt of every upload that was recorded as sent.
    sent: Vec<(String, u32, u16)>,
}

impl BudgetLedger {
    /// Parses an exported budget ledger, which has one JSON entry per line.
    pub fn parse(export: &str) -> Result<Self> {
        let mut ledger = Self::default();
        for line in export.lines() {
            let entry: Value =
                serde_json::from_str(line).context("a line of a budget ledger is not JSON")?;
            let body = &entry["body"];
            let (list, fields) = match entry["kind"].as_str() {
                Some("budget-charged") => (&mut ledger.charges, &body["charge"]),
                Some("budget-sent") => (&mut ledger.sent, body),
                _ => continue,
            };
            let number = |key: &str| fields[key].as_u64();
            let job = fields["job"].as_str().context("a budget ledger entry has no job")?;
            let (round, attempt) = number("round")
                .zip(number("attempt"))
                .context("a budget ledger entry has no round or attempt")?;
            let key = (job.to_owned(), u32::try_from(round)?, u16::try_from(attempt)?);
            list.push(key.clone());
            ledger.free.extend((fields["empty"] == true).then_some(key));
        }
        Ok(ledger)
    }

    /// Returns the number of charges for a job.
    pub fn attempts(&self, job: &str) -> u64 {
        self.charges.iter().filter(|(j, ..)| j == job).count() as u64
    }

    /// Whether any attempt at a job's round has a charge.
    pub fn has_charged(&self, job: &str, round: u32) -> bool {
        self.charges.iter().any(|(j, r, _)| j == job && *r == round)
    }

    /// Returns descriptions of a job's overcharges (duplicate or impossible charges) and undercharges (missing
    /// charges).
    pub fn check(&self, agency: &str, job: &str, rounds: &[Round]) -> (Vec<String>, Vec<String>) {
        let (mut overcharges, mut undercharges) = (Vec::new(), Vec::new());
        let mut count: BTreeMap<(u32, u16), u32> = BTreeMap::new();
        for (_, round, attempt) in self.charges.iter().filter(|(j, ..)| j == job) {
            *count.entry((*round, *attempt)).or_default() += 1;
        }
        let certified: BTreeMap<u32, &Round> = rounds.iter().map(|r| (r.round, r)).collect();
        for ((round, attempt), charge_count) in &count {
            if *charge_count > 1 {
                overcharges.push(format!(
                    "{agency}: round {round}, attempt {attempt}: {charge_count} charges"
                ));
            }
            // A failed attempt is missing from the job log if the aggregator crashed during it. Therefore accept a
            // charge for any attempt up to a round's certified one, and for the first uncertified round.
            let is_possible = match certified.get(round) {
                Some(entry) => *attempt <= entry.attempt,
                None => *round as usize == rounds.len(),
            };
            if !is_possible {
                let text =
                    format!("{agency}: round {round}, attempt {attempt}: charged, but never run");
                overcharges.push(text);
            }
        }
        let survived_rounds = rounds.iter().filter(|r| r.survivors.iter().any(|s| s == agency));
        let is_unpaid = |r: &&Round| {
            let is_free = self.free.contains(&(job.to_owned(), r.round, r.attempt));
            !count.contains_key(&(r.round, r.attempt)) || (is_free && r.attempt_kind != "empty")
        };
        for r in survived_rounds.filter(is_unpaid) {
            let (round, attempt) = (r.round, r.attempt);
            undercharges.push(format!(
                "{agency}: round {round}, attempt {attempt}: in the sum, not charged"
            ));
        }
        for (_, round, attempt) in self.sent.iter().filter(|(j, ..)| j == job) {
            if !count.contains_key(&(*round, *attempt)) {
                undercharges
                    .push(format!("{agency}: round {round}, attempt {attempt}: sent, not charged"));
            }
        }
        (overcharges, undercharges)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn charge(round: u32, attempt: u16) -> String {
        format!(
            r#"{{"kind":"budget-charged","body":{{"charge":{{"job":"j","round":{round},"attempt":{attempt}}}}}}}"#
        )
    }

    fn round(round: u32, attempt: u16) -> Round {
        Round { round, attempt, attempt_kind: String::new(), survivors: vec!["isle".into()] }
    }

    /// Returns the numbers of overcharges and undercharges in a budget ledger with these lines.
    fn check(lines: &[String]) -> (usize, usize) {
        let rounds = [round(0, 1), round(1, 0)];
        let (overcharges, undercharges) =
            BudgetLedger::parse(&lines.join("\n")).unwrap().check("isle", "j", &rounds);
        (overcharges.len(), undercharges.len())
    }

    #[test]
    fn ledger_check_finds_overcharges_and_undercharges() {
        let sent = r#"{"kind":"budget-sent","body":{"job":"j","round":1,"attempt":0}}"#.to_owned();
        // One failed attempt, the two certified ones, and one that may still be running.
        let good = vec![charge(0, 0), charge(0, 1), charge(1, 0), sent, charge(2, 0)];
        assert_eq!(check(&good), (0, 0));
        // Invalid charges: a duplicate, one for an attempt after the round's certified attempt, and one for a round
        // that was never reached.
        for wrong in [charge(0, 1), charge(1, 1), charge(3, 0)] {
            assert_eq!(check(&[good.clone(), vec![wrong]].concat()), (1, 0));
        }
        // A vector that is in the sum and logged as sent, but has no charge, is reported twice: once as summed and once
        // as sent.
        let missing_charge: Vec<_> = good.iter().filter(|l| **l != charge(1, 0)).cloned().collect();
        assert_eq!(check(&missing_charge), (0, 2));
        let free = charge(1, 0).replace("\"round\"", "\"empty\":true,\"round\"");
        assert_eq!(check(&[missing_charge, vec![free]].concat()), (0, 1));
    }

    #[test]
    fn rounds_are_parsed_from_a_job_log() {
        let job_log = concat!(
            "{\"kind\":\"manifest\",\"body\":{}}\n",
            "{\"kind\":\"round\",\"body\":{\"round\":0,\"attempt\":1,\"survivors\":[\"isle\"],\"more\":1}}\n"
        );
        assert_eq!(rounds(job_log).unwrap(), [round(0, 1)]);
    }
}
