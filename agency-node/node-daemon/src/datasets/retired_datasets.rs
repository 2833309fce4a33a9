//! Keeps the sources (the closures that read the records) of retired datasets outside the engine, so that no new job
//! can use such a dataset until the dataset is reinstated.
//!
//! A running job's dataset stays with the engine until the job ends. This module reads no records.

use std::collections::{BTreeMap, BTreeSet};

use crate::engine::{DatasetSource, Engine};

/// The retired datasets.
#[derive(Default)]
pub struct RetiredDatasets {
    retired: BTreeSet<String>,
    sources: BTreeMap<String, DatasetSource>,
    changed: bool,
}

// Sources are closures and cannot be printed.
impl std::fmt::Debug for RetiredDatasets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RetiredDatasets").field("retired", &self.retired).finish_non_exhaustive()
    }
}

impl RetiredDatasets {
    /// Sets the names of all retired datasets.
    pub fn set_retired(&mut self, names: BTreeSet<String>) {
        self.retired = names;
    }

    /// Takes the sources of retired datasets from the engine, and returns to it the sources of reinstated datasets.
    pub fn update(&mut self, engine: &mut Engine) {
        self.changed |= engine.sync_retired_datasets(&self.retired, &mut self.sources);
    }

    /// Records that the engine received a new source for a dataset.
    pub fn mark_replaced(&mut self, name: &str) {
        self.sources.remove(name);
        self.changed = true;
    }

    /// Records that the aggregator must be notified of a change that does not affect the sources, such as a new dataset
    /// card, a withdrawal or a different number of training slots.
    pub fn mark_changed(&mut self) {
        self.changed = true;
    }

    /// Returns whether the datasets, cards or withdrawals have changed since the last call of
    /// [`mark_announced`](Self::mark_announced).
    pub fn has_changed(&self) -> bool {
        self.changed
    }

    /// Records that the current datasets were announced to the aggregator.
    pub fn mark_announced(&mut self) {
        self.changed = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::queries::replace_with_query;
    use crate::fixtures::{Federation, JOB};
    use tributary_wire::session::{JobDecision, RefusalCode};

    #[test]
    fn no_new_job_uses_a_retired_dataset_and_a_running_one_goes_on() {
        let mut federation = Federation::new(JOB);
        let mut retired_datasets = RetiredDatasets::default();
        retired_datasets.update(&mut federation.engines[0]);
        assert!(!retired_datasets.has_changed(), "nothing is retired");
        retired_datasets.set_retired(["d".to_owned()].into());
        retired_datasets.update(&mut federation.engines[0]);
        assert!(retired_datasets.has_changed() && federation.engines[0].datasets().count() == 0);
        let JobDecision::Refused { code, .. } = federation.answer(0) else {
            panic!("expected a refusal")
        };
        assert_eq!(code, RefusalCode::UnknownDataset);
        // The dataset is reinstated.
        retired_datasets.mark_announced();
        retired_datasets.set_retired(BTreeSet::new());
        retired_datasets.update(&mut federation.engines[0]);
        assert!(retired_datasets.has_changed());
        assert_eq!(federation.answer(0), JobDecision::Accepted);
        // A running job keeps its dataset.
        retired_datasets.mark_announced();
        retired_datasets.set_retired(["d".to_owned()].into());
        retired_datasets.update(&mut federation.engines[0]);
        assert!(!retired_datasets.has_changed() && federation.engines[0].datasets().count() == 1);
        assert_eq!(federation.answer(0), JobDecision::Accepted);
        // A concurrent query counts as a new job, and is refused.
        federation.change(replace_with_query);
        let JobDecision::Refused { code, .. } = federation.answer(0) else {
            panic!("expected a refusal")
        };
        assert_eq!(code, RefusalCode::UnknownDataset);
    }
}
