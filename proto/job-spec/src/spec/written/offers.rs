//! Records in a job which agencies offer its targets, for submissions and simulations alike. That depends on the names of
//! columns, and never on rows.
//!
//! The result is part of the manifest, so a column that an agency gains later is not read under an earlier approval.

use std::collections::BTreeSet;

use tributary_settings::nearest::nearest;
use tributary_value::matching::fold;

use super::{SpecError, WrittenJob};

impl WrittenJob {
    /// Sets `data.absent_targets` and `data.unoffered_targets`. `columns` returns the columns on an agency's card. An agency
    /// for which they are unknown may have any target.
    ///
    /// # Errors
    /// If no target is offered, or one that is not offered is probably mistyped or belongs to a custom network.
    pub fn apply_offers(
        &mut self,
        columns: impl Fn(&str) -> Option<Vec<String>>,
    ) -> Result<(), SpecError> {
        let targets: Vec<String> = self.data.optional_columns().map(str::to_owned).collect();
        if targets.is_empty() || self.continuation.is_some() {
            return Ok(());
        }
        let (mut unoffered, mut others) = (targets.clone(), BTreeSet::new());
        self.data.absent_targets.clear();
        for agency in &self.agencies {
            let Some(own) = columns(agency) else {
                unoffered.clear();
                continue;
            };
            let keys: BTreeSet<String> = own.iter().map(|name| fold(name)).collect();
            let mut absent = targets.clone();
            absent.retain(|name| !keys.contains(&fold(name)));
            unoffered.retain(|name| absent.contains(name));
            if !absent.is_empty() {
                self.data.absent_targets.insert(agency.clone(), absent);
            }
            others.extend(own);
        }
        let keys: BTreeSet<String> = targets.iter().map(|name| fold(name)).collect();
        others.retain(|name| !keys.contains(&fold(name)));
        let suggest = |name: &String| {
            let similar = nearest(name, others.iter().map(String::as_str))?;
            Some(format!(" (did you mean {similar:?}?)"))
        };
        let has_tasks = self.data.label.has_targets();
        let refuse = |name: &String, remedy: &str| {
            let field = if has_tasks { "data.label.targets" } else { "data.optional_targets" };
            let hint = suggest(name).unwrap_or_default();
            Err(SpecError::new(
                field,
                format!("no agency offers the target {name:?}{hint}{remedy}"),
            ))
        };
        if let Some(first) = unoffered.first().filter(|_| has_tasks && unoffered == targets) {
            return refuse(
                first,
                ", nor any other: correct the names, or add an agency that has labels",
            );
        }
        if self.only_evaluates() {
            return Ok(());
        }
        let stated = &self.data.unoffered_targets;
        if self.from_job.is_some() || self.from_round.is_some() {
            // The model goes on predicting what an earlier stage has learned.
            unoffered.retain(|name| stated.contains(name));
        } else if let Some(first) = unoffered.first().filter(|_| !has_tasks) {
            return refuse(first, ", and a network cannot leave out its output: remove it");
        }
        let is_mistyped = |name: &&String| !stated.contains(name) && suggest(name).is_some();
        if let Some(name) = unoffered.iter().find(is_mistyped) {
            return refuse(name, ": correct the name, or confirm it in data.unoffered_targets");
        }
        self.data.unoffered_targets = unoffered;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::JobSpec;
    use crate::spec::{LabelSpec, TargetSpec};

    /// Applies the cards of the first agencies, whose columns are separated by spaces. The others have the last card.
    fn apply(
        cards: &[Option<&str>],
        change: impl Fn(&mut WrittenJob),
    ) -> Result<JobSpec, SpecError> {
        let mut job = WrittenJob::from(JobSpec::from_toml(crate::fixtures::JOB).unwrap());
        let targets = ["fever", "rash", "cough"].map(TargetSpec::of_unknown_kind);
        job.data.label = LabelSpec::several(targets.into());
        change(&mut job);
        let agencies = job.agencies.clone();
        job.apply_offers(|agency| {
            let at = agencies.iter().position(|own| own == agency)?.min(cards.len() - 1);
            Some(cards[at]?.split(' ').map(str::to_owned).collect())
        })?;
        Ok(job.outline())
    }

    #[test]
    fn an_agency_reads_only_the_targets_on_its_card() {
        let job = apply(&[Some("Fever rash"), Some("rash")], |_| ()).unwrap();
        assert_eq!(job.data.unoffered_targets, ["cough"]);
        let reads = |at: usize| {
            let own = job.at_agency(&job.agencies[at]);
            let columns = Vec::from_iter(own.columns_read().iter().map(ToString::to_string));
            ["fever", "rash", "cough"].map(|name| columns.iter().any(|own| own == name))
        };
        assert_eq!([reads(0), reads(1)], [[true, true, false], [false, true, false]]);
        assert!(job.data.without_groups().absent_targets.is_empty(), "a model names no agency");
        let job = apply(&[None, Some("rash")], |_| ()).unwrap();
        assert!(job.data.unoffered_targets.is_empty());
    }

    #[test]
    fn a_later_stage_keeps_what_the_model_has_learned() {
        let job = apply(&[Some("rash")], |job| {
            job.from_round = Some(3);
            job.data.unoffered_targets = vec!["rash".into(), "cough".into()];
        });
        assert_eq!(job.unwrap().data.unoffered_targets, ["cough"]);
    }

    #[test]
    fn a_typing_error_and_a_job_without_offers_are_refused() {
        let error = |card| apply(&[Some(card)], |_| ()).unwrap_err().to_string();
        assert!(error("fever rash cuogh").contains("\"cough\" (did you mean \"cuogh\"?)"));
        assert!(error("age").contains("nor any other"));
        let confirm = |job: &mut WrittenJob| job.data.unoffered_targets = vec!["cough".into()];
        assert!(apply(&[Some("fever rash cuogh")], confirm).is_ok());
    }
}
