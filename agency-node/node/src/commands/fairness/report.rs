//! The data steward's report of a fairness gap, the agency's effect on it, and the categories of records that cause
//! that effect.

use std::fmt::{self, Display, Formatter};

use serde::Serialize;
use tributary_job::evaluation::Interval;
use tributary_job::fairness::Attribution;
use tributary_value::number::format_thousands;

use crate::datasets::categories::display_text;
use crate::datasets::categories::effects::{CategoryEffect, RecordEffect};

/// Maximum number of categories in the text output. JSON has all of them.
const MAX_SHOWN_CATEGORIES: usize = 30;

/// The report. Each `change` concerns a set of records: the whole agency, one category or one record. It estimates the
/// gap without those records minus the gap with them, so a negative value means that those records widen the gap.
#[derive(Debug, Serialize)]
pub(super) struct Report {
    /// The job's hash, hex.
    pub(super) job: String,
    pub(super) name: String,
    pub(super) gap: Gap,
    /// This agency's published effect. Absent if it is indistinguishable from noise.
    pub(super) change: Option<Interval>,
    /// The number of this agency's records that the model was trained on.
    pub(super) records: u64,
    /// Whether the table has changed since the job read it.
    pub(super) has_changed: bool,
    /// The columns by which records are grouped.
    pub(super) columns: Vec<String>,
    /// The categories, starting with the one whose removal would shrink the gap most.
    pub(super) kinds: Vec<CategoryEffect>,
    /// Individual records, starting with the one whose removal would shrink the gap most.
    pub(super) singles: Vec<RecordEffect>,
}

/// The fairness gap between two groups of the sensitive attribute `by`. `is_ranked_only` is set for trees and for
/// neural networks with hidden layers, for which effects can be ranked but their size cannot be estimated.
#[derive(Debug, Serialize)]
pub(super) struct Gap {
    by: String,
    /// The group with the higher average predicted probability, then the group with the lower one.
    groups: [String; 2],
    /// The ground-truth label (`true` for positive) of the records to which the comparison is restricted. Absent if the
    /// comparison covers all records.
    #[serde(skip_serializing_if = "Option::is_none")]
    label: Option<bool>,
    is_ranked_only: bool,
}

impl From<Attribution> for Gap {
    fn from(attribution: Attribution) -> Self {
        let Attribution { by, groups, label, is_ranked_only, .. } = attribution;
        Self {
            by: display_text(&by),
            groups: groups.map(|group| display_text(&group)),
            label,
            is_ranked_only,
        }
    }
}

impl Display for Report {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (Gap { by, groups: [high, low], label, is_ranked_only }, name) =
            (&self.gap, &self.name);
        writeln!(
            f,
            "Private report: computed here from your table and the published sums, and sent nowhere.\n"
        )?;
        let label_restriction = match label {
            Some(true) => ", among records with a positive label",
            Some(false) => ", among records with a negative label",
            None => "",
        };
        writeln!(
            f,
            "{name}: by {by}, the average prediction is higher for {high} than for {low}{label_restriction}"
        )?;
        let records = format_thousands(self.records);
        match self.change {
            Some(_) if *is_ranked_only => writeln!(
                f,
                "without this agency's {records} records the gap would change; for this kind of model, only each \
                 category's share can be estimated, not the size of the change"
            )?,
            Some(Interval { value, low, high }) => writeln!(
                f,
                "without this agency's {records} records the gap would change by {value:+.3} ({low:+.3} to {high:+.3})"
            )?,
            None => writeln!(
                f,
                "the effect of this agency's {records} records cannot be distinguished from noise"
            )?,
        }
        if self.has_changed {
            writeln!(
                f,
                "ATTENTION: the table or its mapping has changed since the job; this report uses the current records"
            )?;
        }
        writeln!(
            f,
            "\nchange of the gap without each category of records (below zero: the gap would shrink)"
        )?;
        writeln!(
            f,
            "  {:>9} {:>7} {:>12}",
            if *is_ranked_only { "" } else { "change" },
            "share",
            "records"
        )?;
        for CategoryEffect { is, records, change, share } in
            self.kinds.iter().take(MAX_SHOWN_CATEGORIES)
        {
            let change = if *is_ranked_only { String::new() } else { format!("{change:+.4}") };
            let (share, records) = (100.0 * share, format_thousands(*records));
            writeln!(f, "  {change:>9} {share:>+5.0} % {records:>12}  {}", is.join(", "))?;
        }
        if let Some(more) =
            self.kinds.len().checked_sub(MAX_SHOWN_CATEGORIES).filter(|more| *more > 0)
        {
            writeln!(f, "  and {more} more categories; --json lists them all")?;
        }
        if !self.singles.is_empty() {
            writeln!(f, "\nindividual records, by line number in the table")?;
        }
        for RecordEffect { line, is, .. } in &self.singles {
            writeln!(f, "  {:>12}  {}", format_thousands(*line), is.join(", "))?;
        }
        Ok(())
    }
}
