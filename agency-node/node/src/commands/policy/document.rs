//! Small edits to the policy's text.
//!
//! Only the affected part of the text is changed, so comments and layout stay. An edit is accepted only if the result
//! parses to exactly the intended policy.

use anyhow::{Context, ensure};
use toml::Value;
use tributary_engine::policy::ROSTER_CORRUPT_FRACTION;
use tributary_job::Operation;
use tributary_job::spec::PrivacyMode;
use tributary_settings::edit;

use crate::policy::Policy;

/// The policy's text and its parsed form.
#[derive(Clone)]
pub(crate) struct Document {
    text: String,
    policy: Policy,
    /// Human-readable descriptions of the edits so far.
    changes: Vec<String>,
}

impl Document {
    pub(super) fn parse(text: String) -> anyhow::Result<Self> {
        Ok(Self { policy: Policy::parse(&text)?, text, changes: Vec::new() })
    }

    pub(super) fn policy(&self) -> &Policy {
        &self.policy
    }

    pub(super) fn text(&self) -> &str {
        &self.text
    }

    /// Describes the edits so far.
    pub(crate) fn changes(&self) -> &[String] {
        &self.changes
    }

    /// Adds names to the top-level list `key`, which is the policy's `field`.
    pub(super) fn add_names(
        &mut self,
        key: &str,
        field: fn(&mut Policy) -> &mut Vec<String>,
        names: &[&str],
    ) -> anyhow::Result<()> {
        let mut intended = self.policy.clone();
        let list = field(&mut intended);
        let mut new = names.to_vec();
        new.retain(|name| !list.iter().any(|listed| listed == name));
        if new.is_empty() {
            return Ok(());
        }
        list.splice(..0, new.iter().map(|name| (*name).to_owned()));
        self.extend(key, list.clone().into(), &new.join(", "), intended)
    }

    /// Raises the top-level limit `key`, which is the policy's `field`. A higher limit is kept.
    pub(super) fn raise(
        &mut self,
        key: &str,
        field: fn(&mut Policy) -> &mut f64,
        limit: f64,
    ) -> anyhow::Result<()> {
        let mut intended = self.policy.clone();
        if std::mem::replace(field(&mut intended), limit) >= limit {
            return Ok(());
        }
        self.set(key, limit.into(), intended)
    }

    /// Adds a dataset to those whose small jobs are approved automatically, if the policy approves any.
    pub(crate) fn add_automatic_dataset(&mut self, dataset: &str) -> anyhow::Result<()> {
        let mut intended = self.policy.clone();
        let Some(auto) = &mut intended.approval.auto else { return Ok(()) };
        auto.datasets.insert(0, dataset.to_owned());
        self.extend("approval.auto.datasets", auto.datasets.clone().into(), dataset, intended)
    }

    pub(crate) fn add_dataset(&mut self, dataset: &str) -> anyhow::Result<()> {
        self.add_names("datasets", |policy| &mut policy.datasets, &[dataset])
    }

    pub(super) fn add_operation(&mut self, operation: Operation) -> anyhow::Result<()> {
        if self.policy.operations.contains(&operation) {
            return Ok(());
        }
        let mut intended = self.policy.clone();
        intended.operations.insert(0, operation);
        self.extend(
            "operations",
            Value::try_from(&intended.operations)?,
            operation.name(),
            intended,
        )
    }

    pub(crate) fn add_steward(&mut self, steward: &str, dataset: &str) -> anyhow::Result<()> {
        if self.policy.approval.may_approve(steward, dataset) {
            return Ok(());
        }
        let mut intended = self.policy.clone();
        let datasets = intended.approval.stewards.entry(steward.to_owned()).or_default();
        datasets.insert(0, dataset.to_owned());
        let change = format!("`approval.stewards` has {steward} for {dataset}");
        self.write(&["approval", "stewards", steward], datasets.clone().into(), intended, change)
    }

    pub(crate) fn lower_min_survivors(&mut self, count: u16) -> anyhow::Result<()> {
        if self.policy.min_survivors <= count {
            return Ok(());
        }
        let intended = Policy { min_survivors: count, ..self.policy.clone() };
        self.set("min_survivors", i64::from(count).into(), intended)
    }

    /// Raises the settings that protect against colluders and unconfined trainers to those of the presets.
    pub(super) fn tighten(&mut self) -> anyhow::Result<()> {
        if self.policy.approval.roster_corrupt_fraction < ROSTER_CORRUPT_FRACTION {
            let mut intended = self.policy.clone();
            intended.approval.roster_corrupt_fraction = ROSTER_CORRUPT_FRACTION;
            self.set("approval.roster_corrupt_fraction", ROSTER_CORRUPT_FRACTION.into(), intended)?;
        }
        if self.policy.require_sandbox {
            return Ok(());
        }
        let intended = Policy { require_sandbox: true, ..self.policy.clone() };
        self.set("require_sandbox", true.into(), intended)
    }

    /// Allows a privacy mode wherever the mode `record` or `person` is allowed. These modes differ only in their unit,
    /// whereas a policy with other modes, such as `record-local`, trusts the other agencies less.
    pub(super) fn add_mode(&mut self, dataset: &str, mode: PrivacyMode) -> anyhow::Result<()> {
        if !has_distributed_mode(&self.policy.modes) {
            return Ok(());
        }
        let name = mode.name();
        if !self.policy.modes.contains(&mode) {
            let mut intended = self.policy.clone();
            intended.modes.insert(0, mode);
            self.extend("modes", Value::try_from(&intended.modes)?, name, intended)?;
        }
        let mut intended = self.policy.clone();
        let Some(auto) = &mut intended.approval.auto else { return Ok(()) };
        if auto.modes.contains(&mode)
            || !has_distributed_mode(&auto.modes)
            || !auto.datasets.iter().any(|listed| listed == dataset)
        {
            return Ok(());
        }
        auto.modes.insert(0, mode);
        self.extend("approval.auto.modes", Value::try_from(&auto.modes)?, name, intended)
    }

    pub(super) fn set_person_column(&mut self, dataset: &str, column: &str) -> anyhow::Result<()> {
        let mut intended = self.policy.clone();
        if intended.person_columns.insert(dataset.to_owned(), column.to_owned()).as_deref()
            == Some(column)
        {
            return Ok(());
        }
        let change =
            format!("`person_columns` has {} = {}", Value::from(dataset), Value::from(column));
        self.write(&["person_columns", dataset], column.into(), intended, change)
    }

    /// Writes the value of a dotted key.
    pub(super) fn set(&mut self, key: &str, value: Value, intended: Policy) -> anyhow::Result<()> {
        let change = format!("`{key}` is {value}");
        self.write(&Vec::from_iter(key.split('.')), value, intended, change)
    }

    /// Writes a list that has gained the items `added`.
    fn extend(
        &mut self,
        key: &str,
        list: Value,
        added: &str,
        intended: Policy,
    ) -> anyhow::Result<()> {
        self.write(&Vec::from_iter(key.split('.')), list, intended, format!("`{key}` has {added}"))
    }

    /// Writes a value and records the `change`. Fails unless the result is the `intended` policy, defaults included.
    fn write(
        &mut self,
        path: &[&str],
        value: Value,
        intended: Policy,
        change: String,
    ) -> anyhow::Result<()> {
        let remedy = || format!("the policy was not edited: change it by hand so that {change}");
        let text = edit::set(&self.text, path, Some(value)).with_context(remedy)?;
        ensure!(Policy::parse(&text).with_context(remedy)? == intended, remedy());
        (self.text, self.policy) = (text, intended);
        self.changes.push(change);
        Ok(())
    }
}

/// Whether a list of modes allows records or persons to be protected by noise that all agencies add together.
pub(crate) fn has_distributed_mode(modes: &[PrivacyMode]) -> bool {
    modes.iter().any(|mode| matches!(mode, PrivacyMode::Record | PrivacyMode::Person))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::EXAMPLE;

    #[test]
    fn additions_keep_every_comment_whatever_the_layout_of_the_stewards() {
        let stewards = "stewards = { \"data-steward\" = [\"flights\"] }";
        assert!(EXAMPLE.contains(stewards));
        let without_stewards = EXAMPLE.replace(stewards, "");
        let comments = |text: &str| text.lines().filter(|line| line.starts_with('#')).count();
        for text in [
            EXAMPLE.to_owned(),
            EXAMPLE.replace(stewards, "stewards = {}"),
            EXAMPLE.replace(stewards, "stewards = { \"jane.doe\" = [] }"),
            format!("{without_stewards}\n[approval.stewards]\njoe = [\"flights\"]\n"),
            without_stewards.clone(),
            EXAMPLE.replace(stewards, "stewards.'data-steward' = ['flights']"),
            format!("\u{feff}{}", EXAMPLE.replace('\n', "\r\n")),
        ] {
            let mut document = Document::parse(text.clone()).unwrap();
            for _ in 0..2 {
                document.add_dataset("visits").unwrap();
                document.add_steward("jane.doe", "visits").unwrap();
                document.add_operation(Operation::Query).unwrap();
                document.lower_min_survivors(4).unwrap();
            }
            assert_eq!(document.changes.len(), 4);
            let policy = Policy::parse(&document.text).unwrap();
            assert!(policy.approval.may_approve("jane.doe", "visits"));
            assert!(!policy.approval.may_approve("jane.doe", "flights"));
            assert_eq!((policy.operations.len(), policy.min_survivors), (4, 4));
            assert_eq!(comments(&document.text), comments(&text));
        }
    }

    #[test]
    fn tightening_sets_both_rules_whatever_the_layout() {
        let rules = EXAMPLE
            .split("\n[approval]")
            .next()
            .unwrap()
            .replace("sandbox = true", "sandbox = false");
        for text in [
            EXAMPLE
                .replace("sandbox = true", "sandbox = false")
                .replace("fraction = 0.2", "fraction = 0.1"),
            format!("{rules}\n[approval]\nroster_corrupt_fraction = 0.0\n"),
            format!("{rules}\napproval = {{ roster_corrupt_fraction = 0.0 }}\n"),
            format!("{rules}\napproval.roster_corrupt_fraction = 0.0\n"),
        ] {
            let mut document = Document::parse(text).unwrap();
            document.tighten().unwrap();
            document.tighten().unwrap();
            let policy = Policy::parse(&document.text).unwrap();
            assert!(policy.require_sandbox && policy.approval.roster_corrupt_fraction == 0.2);
            assert_eq!(document.changes.len(), 2);
        }
        // A policy that omits both settings has these rules already.
        let mut document = Document::parse(rules.replace("require_sandbox = false", "")).unwrap();
        document.tighten().unwrap();
        assert!(document.changes.is_empty());
    }

    #[test]
    fn a_policy_with_only_local_noise_gains_no_other_mode() {
        let text = EXAMPLE.replacen("\nmodes = [\"record\"]", "\nmodes = [\"record-local\"]", 1);
        let mut document = Document::parse(text).unwrap();
        for mode in [PrivacyMode::Record, PrivacyMode::Person] {
            document.add_mode("flights", mode).unwrap();
        }
        assert_eq!(document.policy.modes, [PrivacyMode::RecordLocal]);
    }

    #[test]
    fn the_person_column_is_set_whatever_the_layout() {
        for text in [
            EXAMPLE.to_owned(),
            format!("person_columns = {{ other = 'id' }}\n{EXAMPLE}"),
            format!("person_columns.other = 'id'\n{EXAMPLE}"),
            format!("{EXAMPLE}\n[person_columns]\nvisits = 'id'\n"),
        ] {
            let mut document = Document::parse(text).unwrap();
            document.set_person_column("visits", "patient no").unwrap();
            assert_eq!(
                Policy::parse(&document.text).unwrap().person_columns["visits"],
                "patient no"
            );
        }
    }
}
