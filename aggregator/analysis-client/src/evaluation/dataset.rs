//! What is known about the evaluated dataset, and which jobs may have trained on it. This module reads no record.

use tributary_job::spec::DataSpec;

use super::Trained;

/// The dataset on which the models are evaluated.
#[derive(Debug, Clone, Copy)]
pub struct EvaluatedDataset<'a> {
    /// Its name in the jobs.
    pub name: &'a str,
    /// The columns that it is known to have.
    pub columns: &'a [String],
    /// Whether it consists of local files, instead of tables at real nodes.
    pub is_simulated: bool,
}

impl EvaluatedDataset<'_> {
    pub(super) fn has_column(&self, name: &str) -> bool {
        self.columns.iter().any(|column| column.eq_ignore_ascii_case(name))
    }

    /// Whether it has all [`text_columns`] of a job.
    pub(super) fn has_texts_of(&self, data: &DataSpec) -> bool {
        text_columns(data).iter().all(|name| self.has_column(name))
    }

    /// Whether the records that a model's job held out can be found in it. A secret split has a key of each real node, and
    /// a public one in simulations.
    pub(super) fn has_split_key_of(&self, model: &Trained) -> bool {
        !model.data.secret_split || model.is_simulated == self.is_simulated
    }

    /// Returns the key column by which a model's job held out records of this dataset. The cards of real nodes need not list
    /// it among their columns.
    pub(super) fn key_of<'m>(&self, model: &'m Trained) -> Option<&'m String> {
        let key = model.data.key_column.as_ref()?;
        let exists =
            !self.is_simulated || self.has_column(key) || model.data.person_column.is_some();
        (exists && self.may_have_trained(model) && self.has_split_key_of(model)).then_some(key)
    }

    /// Whether a model's last stage may have read it. Unless that is known, only a missing column rules it out.
    pub(super) fn may_have_trained(&self, model: &Trained) -> bool {
        model.has_read_dataset.unwrap_or_else(|| self.has_texts_of(&model.data))
    }
}

/// Returns the columns from which a job reads texts, in the order in which a node reads them.
#[must_use]
pub fn text_columns(data: &DataSpec) -> Vec<&str> {
    let Some(text) = &data.text else { return Vec::new() };
    let mut columns = vec![text.column.as_str()];
    for column in text.pair.as_deref().into_iter().chain(text.prompt_columns()) {
        if !columns.iter().any(|known| known.eq_ignore_ascii_case(column)) {
            columns.push(column);
        }
    }
    columns
}

/// Returns the [`text_columns`] in lower case, for comparisons.
pub(super) fn text_column_keys(data: &DataSpec) -> Vec<String> {
    text_columns(data).into_iter().map(str::to_lowercase).collect()
}
