//! Generates an example query from a dataset card's visible columns.

use tributary_catalogue::DatasetCard;
use tributary_sql::ParsedQuery;

/// Maximum number of groups in an example.
const MAX_GROUPS: usize = 20;

/// Returns a query that counts rows and averages the first numeric column, grouped by the first categorical column with
/// 2 to `MAX_GROUPS` values. Returns `None` if the query does not parse.
pub fn example(card: &DatasetCard) -> Option<String> {
    // Retry with quoted names, in case one is an SQL keyword.
    let candidates = [false, true].map(|always_quote| write_sql(card, always_quote));
    candidates.into_iter().find(|sql| ParsedQuery::parse(sql).is_ok())
}

fn write_sql(card: &DatasetCard, always_quote: bool) -> String {
    let visible_columns = || card.columns.iter().filter(|(_, column)| !column.hidden);
    let group = visible_columns().find(|(_, column)| {
        let values = column.category.as_ref().map_or(0, |category| category.values.len());
        (2..=MAX_GROUPS).contains(&values)
    });
    let number = visible_columns().find(|(_, column)| column.number.is_some());
    let group = group.map(|(column, _)| sql_identifier(column, always_quote));
    let mean = number.map(|(column, _)| format!("AVG({})", sql_identifier(column, always_quote)));
    let outputs = group.iter().cloned().chain(["COUNT(*)".to_owned()]).chain(mean);
    let outputs = outputs.collect::<Vec<_>>().join(", ");
    let groups = group.map(|group| format!(" GROUP BY {group}")).unwrap_or_default();
    format!("SELECT {outputs} FROM {}{groups}", sql_identifier(&card.facts.dataset, always_quote))
}

/// Formats an SQL identifier, quoted if necessary or if `always_quote` is set.
fn sql_identifier(text: &str, always_quote: bool) -> String {
    let letter = |byte: u8| byte.is_ascii_lowercase() || byte == b'_';
    let is_plain = text.bytes().next().is_some_and(letter)
        && text.bytes().all(|byte| letter(byte) || byte.is_ascii_digit());
    if is_plain && !always_quote {
        return text.to_owned();
    }
    format!("\"{}\"", text.replace('"', "\"\""))
}
