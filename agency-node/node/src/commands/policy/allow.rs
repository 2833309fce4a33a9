//! `agency-node policy allow`: small additions to the policy file, which `agency-node doctor` suggests as fixes.
//!
//! Only the affected part of the text is changed, so comments and layout stay. An edit is accepted only if the result
//! parses to exactly the intended policy.

use std::ops::Range;
use std::os::unix::fs::PermissionsExt as _;

use anyhow::{Context, ensure};
use toml::de::DeTable;
use tributary_job::Operation;
use tributary_wire::DatasetName;

use crate::commands::DataDirArg;
use crate::commands::support::context;
use crate::consent::check_steward_name;
use crate::policy::Policy;

// The options of `policy allow`.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("rule").required(true).multiple(true))]
pub(crate) struct Allow {
    #[command(flatten)]
    dir: DataDirArg,
    /// Let jobs use this dataset.
    #[arg(long, value_name = "DATASET", group = "rule")]
    dataset: Option<String>,
    /// Let this steward approve jobs on --dataset.
    #[arg(long, value_name = "NAME", requires = "dataset")]
    steward: Option<String>,
    /// Allow this operation, such as `query`. May be given several times.
    #[arg(long = "operation", value_name = "OPERATION", group = "rule", value_delimiter = ',', value_parser = operation)]
    operations: Vec<Operation>,
    /// Lower the policy's `min_survivors`, the minimum number of agencies in a sum, to N. N must be at least 3. If the
    /// policy's value is already below N, it is kept.
    #[arg(long, value_name = "N", group = "rule", value_parser = clap::value_parser!(u16).range(3..))]
    min_survivors: Option<u16>,
}

/// The policy's text and its parsed form.
struct Document {
    text: String,
    policy: Policy,
    /// Human-readable descriptions of the edits so far.
    changes: Vec<String>,
}

impl Allow {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let dir = self.dir.open()?;
        let config = dir.config()?;
        // Load the policy first, to report a missing or invalid file.
        dir.policy(&config)?;
        // The policy may be a symbolic link into a configuration folder, so edit its target.
        let path = dir.path().join(&config.policy).canonicalize()?;
        let mut document = Document::parse(tributary_files::read_text(&path)?)?;
        self.apply(&mut document).with_context(|| format!("{} was not changed", path.display()))?;
        if document.changes.is_empty() {
            println!("the policy already allows this");
            return Ok(());
        }
        let storage = dir.storage_unchecked().await?;
        let mode = path.metadata()?.permissions().mode() & 0o777;
        tributary_files::replace(&path, document.text.as_bytes(), Some(mode))
            .with_context(|| format!("writing {}", path.display()))?;
        let outcome = document.changes.join("; ");
        println!("{}: {outcome}. The change applies immediately", path.display());
        context::audit_command(&storage, "policy allow", &outcome).await
    }

    fn apply(&self, document: &mut Document) -> anyhow::Result<()> {
        if let Some(dataset) = &self.dataset {
            document.add_dataset(DatasetName::new(dataset.as_str())?.as_str())?;
            if let Some(steward) = &self.steward {
                check_steward_name(steward).map_err(anyhow::Error::msg)?;
                document.add_steward(steward, dataset)?;
            }
        }
        for operation in &self.operations {
            document.add_operation(*operation)?;
        }
        self.min_survivors.map_or(Ok(()), |count| document.lower_min_survivors(count))
    }
}

fn operation(name: &str) -> Result<Operation, String> {
    Operation::from_name(name)
        .ok_or_else(|| format!("must be one of {}", Operation::ALL.map(Operation::name).join(", ")))
}

impl Document {
    fn parse(text: String) -> anyhow::Result<Self> {
        Ok(Self { policy: Policy::parse(&text)?, text, changes: Vec::new() })
    }

    fn add_dataset(&mut self, dataset: &str) -> anyhow::Result<()> {
        if self.policy.datasets.iter().any(|listed| listed == dataset) {
            return Ok(());
        }
        let mut intended = self.policy.clone();
        intended.datasets.insert(0, dataset.to_owned());
        let candidates = self.prepend(&["datasets"], &quote(dataset));
        self.apply_matching_candidate(candidates, intended, format!("`datasets` has {dataset}"))
    }

    fn add_operation(&mut self, operation: Operation) -> anyhow::Result<()> {
        if self.policy.operations.contains(&operation) {
            return Ok(());
        }
        let mut intended = self.policy.clone();
        intended.operations.insert(0, operation);
        let candidates = self.prepend(&["operations"], &quote(operation.name()));
        self.apply_matching_candidate(
            candidates,
            intended,
            format!("`operations` has {}", operation.name()),
        )
    }

    fn add_steward(&mut self, steward: &str, dataset: &str) -> anyhow::Result<()> {
        if self.policy.approval.may_approve(steward, dataset) {
            return Ok(());
        }
        let mut intended = self.policy.clone();
        intended
            .approval
            .stewards
            .entry(steward.to_owned())
            .or_default()
            .insert(0, dataset.to_owned());
        let entry = format!("{} = [{}]", quote(steward), quote(dataset));
        // Try one edit for each possible layout: the steward already has a list, or `approval.stewards` is an inline
        // table, a section, or missing.
        let mut candidates = self.prepend(&["approval", "stewards", steward], &quote(dataset));
        candidates.extend(self.prepend(&["approval", "stewards"], &format!(" {entry}")));
        let header = "[approval.stewards]";
        candidates.push(self.text.replacen(header, &format!("{header}\n{entry}"), 1));
        candidates.push(format!("{}\n{header}\n{entry}\n", self.text));
        self.apply_matching_candidate(
            candidates,
            intended,
            format!("`approval.stewards` has {steward} for {dataset}"),
        )
    }

    fn lower_min_survivors(&mut self, count: u16) -> anyhow::Result<()> {
        if self.policy.min_survivors <= count {
            return Ok(());
        }
        let intended = Policy { min_survivors: count, ..self.policy.clone() };
        let edited =
            self.span(&["min_survivors"]).and_then(|span| self.spliced(span, &count.to_string()));
        self.apply_matching_candidate(
            edited.into_iter().collect(),
            intended,
            format!("`min_survivors` is {count}"),
        )
    }

    /// Returns two candidate texts that insert an item after the opening bracket of a list or inline table: one without
    /// a comma after the new item, and one with that comma.
    fn prepend(&self, keys: &[&str], item: &str) -> Vec<String> {
        let Some(span) = self.span(keys) else { return Vec::new() };
        let insertion_point = span.start + 1..span.start + 1;
        let items = [item.to_owned(), format!("{item}, ")];
        items.iter().filter_map(|item| self.spliced(insertion_point.clone(), item)).collect()
    }

    /// Returns the text with a byte range replaced.
    fn spliced(&self, range: Range<usize>, new: &str) -> Option<String> {
        Some([self.text.get(..range.start)?, new, self.text.get(range.end..)?].concat())
    }

    /// Returns the byte range of the value under these nested keys.
    fn span(&self, keys: &[&str]) -> Option<Range<usize>> {
        let root = DeTable::parse(&self.text).ok()?;
        let (last, parents) = keys.split_last()?;
        let mut table = root.get_ref();
        for key in parents {
            table = table.get(*key)?.get_ref().as_table()?;
        }
        Some(table.get(*last)?.span())
    }

    /// Adopts the first candidate text that parses to the `intended` policy, and records the `change`. Fails if none
    /// does.
    fn apply_matching_candidate(
        &mut self,
        candidates: Vec<String>,
        intended: Policy,
        change: String,
    ) -> anyhow::Result<()> {
        let is_intended =
            |text: &String| Policy::parse(text).is_ok_and(|policy| policy == intended);
        let text = candidates.into_iter().find(is_intended);
        ensure!(
            text.is_some(),
            "the policy file's layout does not allow this edit: change it by hand so that {change}"
        );
        (self.text, self.policy) = (text.unwrap_or_default(), intended);
        self.changes.push(change);
        Ok(())
    }
}

fn quote(text: &str) -> String {
    toml::Value::from(text).to_string()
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
}
