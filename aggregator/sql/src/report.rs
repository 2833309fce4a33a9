//! Serialises an answer or a forecast, with its privacy cost, as one JSON object for programs such as the Python
//! package.

use serde_json::{Value, json};
use tributary_job::account::RowAccount;
use tributary_job::query::{Answer, AnswerValue};

use crate::{Cost, DELTA, Forecast, show};

/// A query's answer with its metadata.
#[derive(Debug, Clone)]
pub struct Report<'a> {
    /// The answer.
    pub answer: &'a Answer,
    /// The privacy cost to each agency; `None` for an answer without noise.
    pub cost: Option<Cost>,
    /// The number of agencies in the sum.
    pub agencies: usize,
    /// The query's job identifier; `None` if the query was simulated on local files.
    pub job: Option<&'a str>,
    /// Warnings that apply to the whole answer.
    pub warnings: &'a [String],
    /// Notes on how to read the answer.
    pub notes: &'a [String],
}

impl Report<'_> {
    /// Returns the report as a JSON object. Rows are arrays, so that two columns may share a name and an empty answer
    /// still lists its columns.
    pub fn to_json(&self) -> Value {
        let answer = self.answer;
        let mut columns = Vec::new();
        for (index, name) in answer.columns.iter().enumerate() {
            // The role `group` marks a `GROUP BY` key, and `figure` a computed statistic. The roles `low` and `high`
            // mark the ends of a statistic's interval. These role names are part of the JSON format and must not
            // change.
            let role = match answer.rows.first().and_then(|row| row.get(index)) {
                Some(AnswerValue::Group(_)) => Some("group"),
                Some(AnswerValue::Figure(_)) => Some("figure"),
                None => None,
            };
            columns.push(json!({ "name": name, "role": role }));
            if show::has_interval(answer, index) {
                let bound = |end: &str| json!({ "name": format!("{name}_{end}"), "role": end });
                columns.extend(["low", "high"].map(bound));
            }
        }
        let rows: Vec<_> = answer.rows.iter().map(|row| show::values(answer, row)).collect();
        json!({
            "columns": columns,
            "rows": rows,
            "epsilon": self.cost.map(|cost| cost.epsilon),
            "delta": self.cost.map(|_| DELTA),
            "agencies": self.agencies,
            "job": self.job,
            "warnings": self.warnings,
            "notes": self.notes,
            "row_account": answer.row_account.as_ref().map(RowAccount::reported),
        })
    }
}

/// Returns the `--plan` output: a description of the sums that the query would release, the privacy cost, and each
/// statistic's interval half-width by group size.
pub fn forecast(forecast: &Forecast, warnings: &[String]) -> Value {
    let widths = forecast.widths.iter().flat_map(|(figure, widths)| {
        let by_size = forecast.group_sizes.iter().zip(widths);
        by_size.map(
            move |(rows, width)| json!({ "figure": figure, "rows": rows, "half_width": width }),
        )
    });
    json!({
        "releases": forecast.legacy_description,
        "epsilon": forecast.cost.epsilon,
        "delta": DELTA,
        "widths": widths.collect::<Vec<_>>(),
        "warnings": warnings,
    })
}

#[cfg(test)]
mod tests {
    use tributary_job::query::{Figure, Label};

    use super::*;

    #[test]
    fn report_keeps_leading_zeros_in_labels_and_names_the_columns_of_an_empty_answer() {
        let count = Figure { value: Some(20.0), within: Some((10.0, 30.0)) };
        let row = vec![AnswerValue::Group(Label::Text("01".into())), AnswerValue::Figure(count)];
        let mut answer = Answer {
            columns: vec!["zip".into(), "n".into()],
            rows: vec![row],
            ..Answer::default()
        };
        let to_json = |answer: &Answer| {
            Report { answer, cost: None, agencies: 3, job: None, warnings: &[], notes: &[] }
                .to_json()
        };
        let report = to_json(&answer);
        assert_eq!(report["rows"], json!([["01", 20, 10, 30]]));
        assert_eq!(report["columns"][0], json!({ "name": "zip", "role": "group" }));
        assert_eq!(report["columns"][3], json!({ "name": "n_high", "role": "high" }));
        answer.rows.clear();
        assert_eq!(to_json(&answer)["columns"][1], json!({ "name": "n", "role": null }));
    }
}
