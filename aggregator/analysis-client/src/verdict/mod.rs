//! Collects the reasons for which a statistic may be wrong, and marks one that is shown despite them.
//! [`tributary_messages::withheld`] decides what becomes of it.

mod exact;

use serde_json::json;
use tributary_analysis_rounds::Analysis;
use tributary_analysis_rounds::account::{Change, Fate, Item, Uncertainty};
use tributary_analysis_rounds::derived::Program;
use tributary_analysis_rounds::regression::{Quantity, Response};
use tributary_drafting::columns::Columns;
use tributary_job::query::{Answer, Label, QuerySpec};
use tributary_messages::withheld::{Delivery, MARK, MARK_NAME};
use tributary_sql::show;

pub use self::exact::Figures;
use crate::{Outcome, Report};

/// Returns the reasons for which the result of a query or an analysis would be wrong, as far as they are known before it runs.
pub fn doubt_question(query: &QuerySpec, columns: &Columns) -> Vec<String> {
    // The query has been validated, so its variables compile.
    let years = warn_about_completed_years(query, &query.compile_derived().unwrap_or_default());
    columns.doubts(query).into_iter().chain(years).collect()
}

/// Gives an answer that is delivered despite doubts a column that says so.
pub fn mark_answer(answer: &Answer, delivery: Delivery) -> Answer {
    if delivery == Delivery::Plain {
        return answer.clone();
    }
    let mut marked = show::with_column(answer, MARK_NAME, &Label::Boolean(true));
    marked.method_warnings.push(MARK.to_owned());
    marked
}

impl Report {
    /// Adds the doubts that follow from the `query`, the dataset's `columns` and the row account of the report's `outcome`.
    #[must_use]
    pub fn judged(mut self, query: &QuerySpec, outcome: &Outcome, columns: &Columns) -> Self {
        let mut doubts = doubt_question(query, columns);
        if let Some(account) = &outcome.row_account {
            let noise = outcome.sums.first().map_or(0.0, |sum| sum.noise);
            // Synthetic rows are meant to have the card's values, and to be one sample of each person's rows.
            let is_synthetic = matches!(outcome.analysis, Analysis::Marginals(_));
            let misread = account.doubts(Uncertainty::SamplingAndNoise(noise), |fate, column| {
                (is_synthetic && fate != Fate::Changed(Change::Capped))
                    || self.harmless.contains(&Item::new(fate, column))
                    || query.has_asked_for(account, (fate, column), columns.rows_per_person)
            });
            let remedy = self.account_remedy.clone().filter(|_| !misread.is_empty());
            doubts.extend(misread.into_iter().chain(remedy));
        }
        self.doubts.extend(doubts);
        self
    }

    /// Marks a report that is delivered despite its doubts, in every output format.
    #[must_use]
    pub fn marked(mut self, delivery: Delivery) -> Self {
        if delivery == Delivery::Plain {
            return self;
        }
        self.json.insert(MARK_NAME.to_owned(), json!(true));
        self.notes.push(MARK.to_owned());
        self.add_csv_column(MARK_NAME, "true");
        let mut cautions = self.doubts.clone();
        cautions.retain(|doubt| !self.warnings.contains(doubt));
        cautions.push(MARK.to_owned());
        self.with_cautions(cautions)
    }
}

/// Returns a warning if person-time is computed by `years`, which drops the last part of a year.
fn warn_about_completed_years(query: &QuerySpec, program: &Program) -> Option<String> {
    let times: Vec<&Quantity> = match query.analysis.as_ref()? {
        Analysis::Rates(rates) => rates.entry.iter().chain([&rates.exit]).collect(),
        other => match &other.regression()?.response {
            Response::Poisson { exposure, .. } => exposure.iter().collect(),
            _ => return None,
        },
    };
    let mut outputs = times.into_iter().filter_map(|time| program.output(&time.column));
    outputs.any(|output| output.unit.has_completed_years).then(|| {
        "years() counts only completed years, so a row's person-time can be wrong by up to a year, which biases the \
         rates. Subtract the dates instead, as in (exit - entry) / 365.25."
            .to_owned()
    })
}
