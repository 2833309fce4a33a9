//! Tells whether a dataset's findings are outdated. It looks at settings and at the metadata of files, and never at a row,
//! so what is in a table does not decide whether it is examined again.

use std::path::Path;

use serde::{Deserialize, Serialize};
use tributary_data::source::TransactionLog;

use super::inputs::Inputs;
use super::source::is_database;
use crate::datasets::codebooks;
use crate::datasets::converted::Conversion;
use crate::datasets::version::SourceStamp;
use crate::state::storage::DatasetRow;

/// The most files that a view inspects, and the most bytes that it reads, instead of leaving that to the daemon.
const MAX_FILES_FOR_VIEW: usize = 256;
const MAX_BYTES_FOR_VIEW: u64 = 1 << 20;

/// What a pass has read.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Basis {
    /// A hash of everything but the source that the pass depends on.
    pub(super) settings: String,
    pub(super) source: SourceStamp,
    /// Whether the pass reads a database, whose changes no stamp shows.
    pub(super) has_database: bool,
}

impl Basis {
    /// Inspects all of a dataset's files.
    pub(super) fn new(inputs: &Inputs, row: &DatasetRow) -> Self {
        Self::with_limit(inputs, row, usize::MAX)
    }

    /// Like [`Basis::new`], but gives up on a large folder.
    pub(super) fn for_view(inputs: &Inputs, row: &DatasetRow) -> Self {
        Self::with_limit(inputs, row, MAX_FILES_FOR_VIEW)
    }

    /// Whether this result of [`Basis::for_view`] shows no change since `earlier`.
    pub(super) fn may_equal(&self, earlier: &Self) -> bool {
        self.settings == earlier.settings
            && (self.source == earlier.source
                || self.source.files.min(earlier.source.files) > MAX_FILES_FOR_VIEW)
    }

    /// Whether a view can read the files without a noticeable delay.
    pub(super) fn is_small(&self) -> bool {
        !self.has_database
            && self.source.files <= MAX_FILES_FOR_VIEW
            && self.source.bytes <= MAX_BYTES_FOR_VIEW
    }

    fn with_limit(inputs: &Inputs, row: &DatasetRow, max_files: usize) -> Self {
        let (name, ledger, path) = (row.name.as_str(), &inputs.ledger, Path::new(&row.path));
        let budgets = inputs.datasets.iter().map(|other| {
            let name = &other.name;
            // The remaining datasets report the identifiers that they share with a withdrawn one.
            let is_withdrawn = inputs.withdrawn.contains(name);
            (ledger.account_name(name), ledger.is_stated_separate(name), is_withdrawn)
        });
        // Records that are stated to be new are compared with those of the other budgets.
        let compared = inputs.with_other_budget(name).filter(|_| ledger.is_stated_separate(name));
        let read = Vec::from_iter(compared.chain([row]));
        let registrations = read.iter().map(|row| {
            let (card, is_withdrawn) =
                (inputs.cards.get(&row.name), inputs.withdrawn.contains(&row.name));
            (&row.path, &row.source.kind, &row.source.mapping, card, is_withdrawn)
        });
        let codebook = std::fs::read_to_string(codebooks::path(inputs.dir.path(), name)).ok();
        let settings = format!(
            "{:?}",
            (
                (Vec::from_iter(registrations), row.declared_records, codebook),
                (inputs.person_column(name), inputs.protects_persons(name)),
                (ledger.date_rule(name), ledger.periods(name), Vec::from_iter(budgets)),
                (inputs.last_command, inputs.code_targets(name)),
                // The source's stamp does not cover the folders above it.
                TransactionLog::find_enclosing(path),
            )
        );
        let settings = tributary_secagg::hash("tributary/problems/v1", &[settings.as_bytes()]);
        let mut source = SourceStamp::default();
        read.iter().for_each(|row| source.add_tree(Path::new(&row.path), max_files));
        let has_database = read.into_iter().any(is_database);
        if let Some(documents) = Conversion::find_documents(path) {
            source.add_tree(&documents, max_files);
        }
        Self { settings: settings.to_string(), source, has_database }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::budget_ledger::BudgetLimit;
    use crate::fixtures::steward::node_with_pending_job;

    #[tokio::test(flavor = "multi_thread")]
    async fn the_basis_follows_a_compared_dataset_and_a_log_above_the_folder() {
        let (root, dir, _) = node_with_pending_job().await;
        let mut inputs = Inputs::load(&dir.storage().await.unwrap()).await.unwrap();
        let folder = root.path().join("table/current");
        std::fs::create_dir_all(&folder).unwrap();
        let path = folder.to_str().unwrap().to_owned();
        let new = DatasetRow { name: "new".into(), path, ..inputs.datasets[0].clone() };
        let (at, identity) = ("2026-01-02T00:00:00Z", dir.identity().unwrap());
        inputs.ledger.register("new", BudgetLimit::new(1.0, 1e-6).unwrap(), at, &identity).unwrap();
        inputs.ledger.state_separate("new", "ada", at, &identity).unwrap();
        inputs.datasets.push(new.clone());
        let mut last = Basis::new(&inputs, &new);
        let mut has_changed = |inputs: &Inputs| {
            let earlier = std::mem::replace(&mut last, Basis::new(inputs, &new));
            earlier != last
        };
        assert!(!has_changed(&inputs));

        inputs.datasets[0].source.mapping = Some("[columns]".into());
        assert!(has_changed(&inputs), "the other dataset's mapping");
        inputs.withdrawn.insert("d".into());
        assert!(has_changed(&inputs), "the other dataset's withdrawal");
        std::fs::create_dir(root.path().join("table/_delta_log")).unwrap();
        assert!(has_changed(&inputs), "a transaction log");

        let before = Basis::new(&inputs, &inputs.datasets[0]);
        inputs.withdrawn.insert("new".into());
        assert!(before != Basis::new(&inputs, &inputs.datasets[0]), "the new one's withdrawal");
    }
}
