//! Keeps jobs from reading a table through a link when that table has another budget.
//!
//! This module compares the identity of files and never their content, because a refusal must not depend on a record.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use crate::budget_ledger::BudgetLedger;
use crate::datasets::location;
use crate::state::storage::DatasetRow;

/// The path and the budget of each registered dataset, which all clones share.
#[derive(Debug, Clone, Default)]
pub struct Budgets(Arc<Mutex<Vec<Table>>>);

#[derive(Debug, Clone)]
struct Table {
    dataset: String,
    path: PathBuf,
    budget: Option<String>,
}

impl Budgets {
    /// Replaces the list. It must include withdrawn datasets, whose spending stays.
    pub fn update(&self, datasets: &[DatasetRow], ledger: &BudgetLedger) {
        let tables = datasets.iter().map(|row| Table {
            dataset: row.name.clone(),
            path: row.path.clone().into(),
            budget: ledger.account_name(&row.name).map(str::to_owned),
        });
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = tables.collect();
    }

    /// Refuses to read `target` for a dataset whose link leads there, if it is also the table of another budget.
    pub(super) fn check_target(&self, row: &DatasetRow, target: &Path) -> Result<(), String> {
        if !location::has_link(Path::new(&row.path)) {
            return Ok(());
        }
        // A stalled file system must not keep the list locked.
        let tables = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let Some(own) = tables.iter().find(|table| table.dataset == row.name) else {
            return Ok(());
        };
        let is_rival =
            |other: &&Table| other.budget != own.budget && location::is_same(&other.path, target);
        tables.iter().find(is_rival).map_or(Ok(()), |Table { dataset: other, .. }| {
            Err(format!(
                "{} leads to the table of {other}, which has another budget: correct the link, or merge the budgets with \
                 `tributary node dataset share-budget {} --with {other}`",
                row.path, row.name
            ))
        })
    }
}
