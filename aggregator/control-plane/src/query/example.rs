//! Generates an example query from a dataset card's visible columns.

use tributary_job::catalogue::DatasetCard;
use tributary_sql::ParsedQuery;

/// Maximum number of groups in an example.
const MAX_GROUPS: usize = 20;

/// Returns a query that counts rows and averages the first numeric column, grouped by the first column with few values.
/// Returns `None` if it does not parse.
pub fn example(card: &DatasetCard) -> Option<String> {
    // Retry with quoted names, in case one is an SQL keyword.
    let written = [false, true].map(|quotes| write_sql(card, quotes));
    written.into_iter().find(|sql| ParsedQuery::parse(sql).is_ok())
}

fn write_sql(card: &DatasetCard, quotes: bool) -> String {
    let shown = || card.columns.iter().filter(|(_, column)| !column.hidden);
    let group = shown().find(|(_, column)| {
        let values = column.category.as_ref().map_or(0, |category| category.values.len());
        (2..=MAX_GROUPS).contains(&values)
    });
    let number = shown().find(|(_, column)| column.number.is_some());
    let group = group.map(|(column, _)| sql_identifier(column, quotes));
    let mean = number.map(|(column, _)| format!("AVG({})", sql_identifier(column, quotes)));
    let outputs = group.iter().cloned().chain(["COUNT(*)".to_owned()]).chain(mean);
    let outputs = outputs.collect::<Vec<_>>().join(", ");
    let groups = group.map(|group| format!(" GROUP BY {group}")).unwrap_or_default();
    format!("SELECT {outputs} FROM {}{groups}", sql_identifier(&card.facts.dataset, quotes))
}

/// Formats an SQL identifier, quoted if necessary or if `quotes` is set.
fn sql_identifier(text: &str, quotes: bool) -> String {
    let letter = |byte: u8| byte.is_ascii_lowercase() || byte == b'_';
    let is_plain = text.bytes().next().is_some_and(letter)
        && text.bytes().all(|byte| letter(byte) || byte.is_ascii_digit());
    if is_plain && !quotes {
        return text.to_owned();
    }
    format!("\"{}\"", text.replace('"', "\"\""))
}
