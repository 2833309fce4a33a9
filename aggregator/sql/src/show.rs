//! Formats answers as text tables, CSV and JSON, and formats the forecast of a query's cost and accuracy. Other
//! renderers can use the table cells.

use std::iter::once;

use serde_json::Value;
use tributary_job::query::{Answer, AnswerValue, Figure, Label};
use tributary_value::number::format_thousands;
use tributary_value::spreadsheet::escape_formula;
use tributary_value::terminal::align_columns;

use crate::Forecast;

/// Significant digits of a value without an interval.
const DIGITS: usize = 12;

/// The JSON field of each group that holds the answer's warnings.
const WARNINGS: &str = "warnings";

/// The label of the row that combines all groups not shown individually.
const OTHERS: &str = "(other)";

/// The formatted cells of a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cells {
    /// The column headings.
    pub columns: Vec<Heading>,
    /// The rows, each with a cell for every column.
    pub rows: Vec<Vec<String>>,
}

/// A column heading.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Heading {
    /// The heading's text.
    pub text: String,
    /// Whether the column contains text rather than numbers.
    pub is_text: bool,
    /// For a column of confidence intervals, the name of the column with the corresponding estimates.
    pub interval_of: Option<String>,
}

/// Formats an answer and its intervals as a text table.
pub fn table(answer: &Answer) -> String {
    cells(answer).aligned()
}

/// Formats an answer and its intervals as table cells.
pub fn cells(answer: &Answer) -> Cells {
    let intervals: Vec<bool> =
        (0..answer.columns.len()).map(|index| has_interval(answer, index)).collect();
    // Text is left-aligned and numbers are right-aligned.
    let mut columns = Vec::new();
    for (index, name) in answer.columns.iter().enumerate() {
        let is_text = answer
            .rows
            .iter()
            .any(|row| matches!(row.get(index), Some(AnswerValue::Group(label)) if is_text(label)));
        columns.push(Heading { text: name.clone(), is_text, interval_of: None });
        if intervals.get(index) == Some(&true) {
            let heading_text = "95 % interval".to_owned();
            columns.push(Heading {
                text: heading_text,
                is_text: true,
                interval_of: Some(name.clone()),
            });
        }
    }
    let row = |row: &Vec<AnswerValue>| {
        let mut cells = Vec::new();
        for (answer_value, interval) in row.iter().zip(&intervals) {
            match answer_value {
                AnswerValue::Group(label) => cells.push(format_label(label)),
                AnswerValue::Figure(figure) => {
                    let (value, interval_text) = format_figure(figure);
                    cells.push(value);
                    cells.extend(interval.then_some(interval_text));
                }
            }
        }
        cells
    };
    Cells { columns, rows: answer.rows.iter().map(row).collect() }
}

/// Formats a query's predicted cost and accuracy.
pub fn forecast(forecast: &Forecast) -> String {
    let mut text = forecast.description.iter().map(|line| format!("{line}\n")).collect::<String>();
    text += &format!("\nCost to each agency: {}.\n\n", forecast.cost);
    text + &widths(forecast).aligned()
}

/// Formats the predicted half-widths of the confidence intervals as table cells.
pub fn widths(forecast: &Forecast) -> Cells {
    let heading =
        |heading_text, is_text| Heading { text: heading_text, is_text, interval_of: None };
    let rows = forecast.group_sizes.map(|rows| format!("{} rows", format_thousands(rows)));
    let rows = rows.into_iter().map(|heading_text| heading(heading_text, false));
    let columns = [heading("group size".to_owned(), true)].into_iter().chain(rows).collect();
    let width = |width: &Option<f64>| match width {
        Some(width) => {
            let digits = decimals(*width);
            format!("± {}", format_thousands(format!("{width:.digits$}")))
        }
        // A group of this size has too few rows for an estimate.
        None => "too few rows".to_owned(),
    };
    let row = |(name, widths): &(String, [Option<f64>; 3])| {
        [name.clone()].into_iter().chain(widths.iter().map(width)).collect()
    };
    Cells { columns, rows: forecast.widths.iter().map(row).collect() }
}

/// Returns the answer with a last column that marks each row as the result of a simulation.
pub fn with_simulation_column(answer: &Answer) -> Answer {
    with_column(answer, crate::SIMULATION_COLUMN, &Label::Text(crate::SIMULATION_CELL.to_owned()))
}

/// Returns the answer with a last column that has the same label in every row. A name that is taken gets underscores.
pub fn with_column(answer: &Answer, name: &str, label: &Label) -> Answer {
    let (mut answer, mut name) = (answer.clone(), name.to_owned());
    while answer.columns.contains(&name) {
        name.push('_');
    }
    answer.columns.push(name);
    for row in &mut answer.rows {
        row.push(AnswerValue::Group(label.clone()));
    }
    answer
}

/// Formats an answer as CSV. A column with intervals is followed by the columns `NAME_low` and `NAME_high`.
pub fn csv(answer: &Answer) -> String {
    let cell = |value: Value| match value {
        Value::Null => String::new(),
        Value::String(text) => escape_formula(&text),
        value => value.to_string(),
    };
    let names = columns(answer).iter().map(|name| escape_formula(name)).collect();
    let rows = answer.rows.iter().map(|row| values(answer, row).into_iter().map(cell).collect());
    write_csv(once(names).chain(rows))
}

/// Formats arbitrary rows as CSV. Non-numeric cells are escaped, so that a spreadsheet does not evaluate them as
/// formulas.
pub fn csv_rows(rows: &[Vec<String>]) -> String {
    let cell = |text: &String| {
        if text.parse::<f64>().is_ok() { text.clone() } else { escape_formula(text) }
    };
    write_csv(rows.iter().map(|row| row.iter().map(cell).collect()))
}

fn write_csv(rows: impl Iterator<Item = Vec<String>>) -> String {
    let mut writer = csv::WriterBuilder::new().flexible(true).from_writer(Vec::new());
    // Writing into memory cannot fail.
    rows.for_each(|cells| drop(writer.write_record(cells)));
    String::from_utf8_lossy(&writer.into_inner().unwrap_or_default()).into_owned()
}

/// Formats an answer as an array with one object per group, whose fields are the columns of [`csv()`] in order. Any
/// warnings are added to each object as `warnings`, unless a column has that name.
pub fn json(answer: &Answer, warnings: &[String]) -> String {
    let names = columns(answer);
    let has_warnings_field = !warnings.is_empty() && names.iter().all(|name| name != WARNINGS);
    let warnings = has_warnings_field.then(|| format!("\"{WARNINGS}\": {}", Value::from(warnings)));
    let row = |row: &Vec<AnswerValue>| {
        let values = values(answer, row);
        let fields = names.iter().zip(values);
        let fields = fields.map(|(name, value)| format!("{}: {value}", Value::from(name.as_str())));
        format!("  {{{}}}", fields.chain(warnings.clone()).collect::<Vec<_>>().join(", "))
    };
    let rows: Vec<String> = answer.rows.iter().map(row).collect();
    if rows.is_empty() { "[]\n".to_owned() } else { format!("[\n{}\n]\n", rows.join(",\n")) }
}

/// Returns the column names of CSV and JSON output.
fn columns(answer: &Answer) -> Vec<String> {
    let mut names = Vec::new();
    for (index, name) in answer.columns.iter().enumerate() {
        names.push(name.clone());
        if has_interval(answer, index) {
            names.extend([format!("{name}_low"), format!("{name}_high")]);
        }
    }
    names
}

/// Returns a group's values, one for each CSV or JSON column.
pub(crate) fn values(answer: &Answer, row: &[AnswerValue]) -> Vec<Value> {
    let mut values = Vec::new();
    for (index, answer_value) in row.iter().enumerate() {
        match answer_value {
            AnswerValue::Group(Label::Text(text)) => values.push(Value::from(text.as_str())),
            AnswerValue::Group(Label::Boolean(truth)) => values.push(Value::from(*truth)),
            AnswerValue::Group(Label::Number(number)) => values.push(rounded_number(*number, None)),
            AnswerValue::Group(Label::Missing) => values.push(Value::Null),
            AnswerValue::Group(Label::Others) => values.push(Value::from(OTHERS)),
            AnswerValue::Figure(Figure { value, within }) => {
                let number = |value: Option<f64>| {
                    value.map_or(Value::Null, |value| rounded_number(value, *within))
                };
                values.push(number(*value));
                if has_interval(answer, index) {
                    values.extend([number(within.map(|w| w.0)), number(within.map(|w| w.1))]);
                }
            }
        }
    }
    values
}

pub(crate) fn has_interval(answer: &Answer, column: usize) -> bool {
    let row_has_interval = |row: &Vec<AnswerValue>| {
        matches!(row.get(column), Some(AnswerValue::Figure(Figure { within: Some(_), .. })))
    };
    answer.rows.iter().any(row_has_interval)
}

/// Rounds away insignificant digits: those far below the interval's width, or floating-point error.
fn rounded_number(value: f64, interval: Option<(f64, f64)>) -> Value {
    let text = match interval {
        Some((low, high)) => format!("{value:.*}", decimals((high - low) / 2.0) + 2),
        None => format!("{value:.*e}", DIGITS - 1),
    };
    // Adding 0.0 turns -0.0 into 0.0.
    let value = text.parse::<f64>().unwrap_or(value) + 0.0;
    // Emit whole numbers as integers while `f64` represents them exactly (below about 2^53).
    if value.fract() == 0.0 && value.abs() < 9e15 {
        Value::from(value as i64)
    } else {
        Value::from(value)
    }
}

/// Returns the number of decimals needed to show the first significant digit of `width`, such as 2 for 0.03.
fn decimals(width: f64) -> usize {
    if width.is_finite() && width > 0.0 {
        (-width.log10().floor()).clamp(0.0, 12.0) as usize
    } else {
        2
    }
}

/// Returns the formatted value and the formatted interval. A suppressed count is shown as "fewer than" its upper bound.
/// The second string is empty if there is no interval to show.
pub fn format_figure(figure: &Figure) -> (String, String) {
    match *figure {
        Figure { value: None, within: Some((_, high)) } => {
            (format!("fewer than {}", format_thousands(high)), String::new())
        }
        Figure { value: None, within: None } => ("-".to_owned(), String::new()),
        Figure { value: Some(value), within: None } => (format_exact(value), String::new()),
        Figure { value: Some(value), within: Some((low, high)) } => {
            let digits = decimals((high - low) / 2.0);
            let number = |value: f64| {
                let text = format!("{value:.digits$}");
                let is_zero = !text.contains(|digit: char| matches!(digit, '1'..='9'));
                format_thousands(if is_zero { text.trim_start_matches('-') } else { &text })
            };
            let separator = if low < 0.0 { "to" } else { "-" };
            (number(value), format!("{} {separator} {}", number(low), number(high)))
        }
    }
}

/// Formats a value that has no interval, removing only floating-point error.
fn format_exact(value: f64) -> String {
    format_thousands(rounded_number(value, None))
}

fn is_text(label: &Label) -> bool {
    matches!(label, Label::Text(_) | Label::Boolean(_))
}

/// Formats a group's label for display.
pub fn format_label(label: &Label) -> String {
    match label {
        Label::Text(text) => text.clone(),
        Label::Boolean(value) => value.to_string(),
        // A numeric label may be a year or a code, so it gets no thousands separator: 2018, not 2,018.
        Label::Number(number) => rounded_number(*number, None).to_string(),
        Label::Missing => "(missing)".to_owned(),
        Label::Others => OTHERS.to_owned(),
    }
}

impl Cells {
    /// Aligns the columns for a terminal.
    fn aligned(&self) -> String {
        let names = self.columns.iter().map(|column| column.text.clone()).collect();
        let lines: Vec<Vec<String>> = once(names).chain(self.rows.iter().cloned()).collect();
        let is_number =
            |index: usize| self.columns.get(index).is_some_and(|column| !column.is_text);
        align_columns(&lines, is_number).into_iter().map(|line| line + "\n").collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer() -> Answer {
        let figure = |value, within| AnswerValue::Figure(Figure { value, within });
        let columns = ["port", "n", "late, \"mean\""].map(str::to_owned).to_vec();
        let row = |label, n, late| vec![AnswerValue::Group(label), n, late];
        let with_interval = |value, low, high| figure(Some(value), Some((low, high)));
        let rows = vec![
            row(
                Label::Text("JFK".into()),
                with_interval(41_210.0, 41_138.0, 41_282.0),
                with_interval(9.4321, 9.2, 9.61),
            ),
            row(
                Label::Text("=1+1".into()),
                with_interval(300.0, 228.0, 372.0),
                with_interval(-0.01, -2.0, 2.0),
            ),
            row(Label::Others, figure(None, Some((0.0, 1110.0))), figure(None, None)),
        ];
        Answer { columns, rows, ..Answer::default() }
    }

    #[test]
    fn table_rounds_values_to_their_interval_width() {
        let text = table(&answer());
        let expected = "\
port                   n  95 % interval    late, \"mean\"  95 % interval
JFK               41,210  41,138 - 41,282           9.4  9.2 - 9.6
=1+1                 300  228 - 372                   0  -2 to 2
(other)  fewer than 1,110                             -
";
        let words = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        assert_eq!(words(&text), words(expected), "{text}");
        let first_cell_ends: Vec<usize> =
            text.lines().take(3).map(|line| line.find("  ").unwrap()).collect();
        assert_eq!(first_cell_ends, [4, 3, 4], "text is left-aligned:\n{text}");
    }

    #[test]
    fn csv_and_json_have_all_columns_and_csv_escapes_formulas() {
        let answer = answer();
        let csv = csv(&answer);
        let lines: Vec<&str> = csv.lines().collect();
        assert_eq!(
            lines[0],
            "port,n,n_low,n_high,\"late, \"\"mean\"\"\",\"late, \"\"mean\"\"_low\",\"late, \"\"mean\"\"_high\""
        );
        assert_eq!(lines[1], "JFK,41210,41138,41282,9.432,9.2,9.61");
        assert_eq!(lines[2], "'=1+1,300,228,372,-0.01,-2,2");
        assert_eq!(lines[3], "(other),,0,1110,,,");
        let warnings = ["temp is not in one \"unit\"".to_owned()];
        let with_warnings: Value = serde_json::from_str(&json(&answer, &warnings)).unwrap();
        assert_eq!(with_warnings[1]["warnings"], serde_json::json!(warnings));
        assert_eq!(with_warnings[1]["n"], 300);
        let json: Value = serde_json::from_str(&json(&answer, &[])).unwrap();
        assert_eq!(json[0].get("warnings"), None);
        assert_eq!((&json[0]["n"], &json[1]["port"]), (&Value::from(41_210), &Value::from("=1+1")));
        assert_eq!((&json[2]["n"], &json[2]["n_high"]), (&Value::Null, &Value::from(1110)));
    }

    #[test]
    fn numbers_get_thousands_separators_and_drop_rounding_error() {
        assert_eq!(format_exact(0.1 + 0.2), "0.3");
        assert_eq!(format_exact(4_960.000_000_000_003), "4,960");
        assert_eq!(rounded_number(-0.0, None).to_string(), "0");
    }
}
