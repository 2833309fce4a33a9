//! Tells whether a dataset's findings are outdated. It looks at settings and at the metadata of files, and never at a row,
//! so what is in a table does not decide whether it is examined again.

use std::path::Path;

use serde::{Deserialize, Serialize};
use tributary_data::source::TransactionLog;

use super::source::is_database;
use super::subject::Subject;
use crate::datasets::converted::Conversion;
use crate::datasets::version::SourceStamp;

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
    pub(super) fn new(subject: &Subject<'_>) -> Self {
        Self::with_limit(subject, usize::MAX)
    }

    /// Like [`Basis::new`], but gives up on a large folder.
    pub(super) fn for_view(subject: &Subject<'_>) -> Self {
        Self::with_limit(subject, MAX_FILES_FOR_VIEW)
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

    fn with_limit(subject: &Subject<'_>, max_files: usize) -> Self {
        let path = Path::new(&subject.row.path);
        // The source's stamp does not cover the folders above it.
        let settings =
            format!("{:?}", (subject.describe_settings(), TransactionLog::find_enclosing(path)));
        let settings = tributary_secagg::hash("tributary/problems/v1", &[settings.as_bytes()]);
        let mut source = SourceStamp::default();
        subject.tables().for_each(|row| source.add_tree(Path::new(&row.path), max_files));
        let has_database = subject.tables().any(is_database);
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
    use crate::problems::Inputs;
    use crate::state::storage::DatasetRow;

    fn basis(inputs: &Inputs, row: &DatasetRow) -> Basis {
        Basis::new(&Subject::new(inputs, row))
    }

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
        let mut last = basis(&inputs, &new);
        let mut has_changed = |inputs: &Inputs| {
            let earlier = std::mem::replace(&mut last, basis(inputs, &new));
            earlier != last
        };
        assert!(!has_changed(&inputs));

        inputs.datasets[0].source.mapping = Some("[columns]".into());
        assert!(has_changed(&inputs), "the other dataset's mapping");
        inputs.withdrawn.insert("d".into());
        assert!(has_changed(&inputs), "the other dataset's withdrawal");
        std::fs::create_dir(root.path().join("table/_delta_log")).unwrap();
        assert!(has_changed(&inputs), "a transaction log");

        let before = basis(&inputs, &inputs.datasets[0]);
        inputs.withdrawn.insert("new".into());
        assert!(before != basis(&inputs, &inputs.datasets[0]), "the new one's withdrawal");
    }
}
