//! Reduces a `SELECT` statement to the parts that decide the values of one column, such as a record's key.
//!
//! The reduction knows only the clauses of a plain `SELECT`, and gives up on everything else. Budget ledgers store its hash, so
//! the result for a statement must never change.

use tributary_data::source::column_key;

use super::command::{token_len, without_terminator};

/// The clauses with which other columns or the order may decide which key a record gets.
const DOUBTFUL_CLAUSES: [&str; 6] = ["union", "intersect", "except", "limit", "offset", "fetch"];

/// The beginnings of the names of functions whose values depend on the order of their calls.
const VOLATILE: [&str; 5] = ["random", "gen_random", "uuid_generate", "nextval", "clock_timestamp"];

/// A word in lower case, a string, a quoted name or a sign.
struct Token {
    text: String,
    /// Whether white space or a comment precedes it.
    is_spaced: bool,
    /// Whether it is outside all brackets, and not a name that follows `AS` or a dot.
    is_outer: bool,
}

/// Returns the statement without its final `ORDER BY`, its comments, and the output columns that cannot be `column`. Returns `None`
/// if these might affect `column`.
pub fn key_source(statement: &str, column: &str) -> Option<String> {
    let tokens = tokenize(without_terminator(statement));
    let (before, rest) = tokens.split_at_checked(find(&tokens, &["select"])? + 1)?;
    // `IS DISTINCT FROM` is an operator.
    let is_from = |pair: &[Token]| find(pair, &["from"]) == Some(1) && !begins(pair, &["distinct"]);
    let (list, source) = rest.split_at_checked(rest.windows(2).position(is_from)? + 1)?;
    let source = source.get(..find(source, &["order", "by"]).unwrap_or(source.len()))?;
    let has_doubtful_clause = DOUBTFUL_CLAUSES.iter().any(|word| find(&tokens, &[word]).is_some());
    // `U&"..."` spells a name with escapes.
    let has_escapes = list.windows(2).any(|pair| begins(pair, &["u", "&"]));
    if has_doubtful_clause || has_escapes || begins(list, &["distinct", "on"]) {
        return None;
    }
    let (distinct, list) = list.split_at_checked(usize::from(begins(list, &["distinct"])))?;
    let key = column_key(column);
    let items = list.split(|token| token.is_outer && token.text == ",");
    let items: Vec<&[Token]> = items.filter(|item| may_be_named(item, &key)).collect();
    // `GROUP BY` may refer to other columns by position or name, and so decide an aggregate's value.
    let is_grouped = find(source, &["group", "by"]).is_some();
    if items.is_empty() || (is_grouped && !items.iter().all(|item| is_reference(item))) {
        return None;
    }
    let parts = [vec![before, distinct], items, vec![source]].concat();
    let depends_on_order = |token: &Token| {
        token.text == "over" || VOLATILE.iter().any(|name| token.text.starts_with(name))
    };
    let mut calls = parts.iter().flat_map(|part| part.windows(2));
    let is_volatile = calls.any(|pair| match pair {
        [name, next] => depends_on_order(name) && (next.text == "(" || name.text == "over"),
        _ => false,
    });
    (!is_volatile).then(|| Vec::from_iter(parts.into_iter().map(join)).join("\n"))
}

fn tokenize(mut rest: &str) -> Vec<Token> {
    let (mut tokens, mut depth, mut is_spaced) = (Vec::<Token>::new(), 0_i64, false);
    while let Some((text, after)) =
        rest.split_at_checked(token_len(rest)).filter(|_| !rest.is_empty())
    {
        rest = after;
        if text.trim_ascii().is_empty() || text.starts_with("--") || text.starts_with("/*") {
            is_spaced = true;
            continue;
        }
        depth += i64::from(matches!(text, "(" | "[")) - i64::from(matches!(text, ")" | "]"));
        let is_quoted = text.contains(['\'', '"']) || text.starts_with('$');
        let is_name = text != "," && tokens.last().is_some_and(|last| last.is_any(&["as", "."]));
        tokens.push(Token {
            text: if is_quoted { text.to_owned() } else { text.to_ascii_lowercase() },
            is_spaced: std::mem::take(&mut is_spaced),
            is_outer: depth == 0 && !is_name,
        });
    }
    tokens
}

impl Token {
    fn is_any(&self, texts: &[&str]) -> bool {
        texts.contains(&self.text.as_str())
    }

    fn is_name(&self) -> bool {
        self.text.starts_with(|first: char| first.is_alphabetic() || matches!(first, '_' | '"'))
    }
}

fn begins(tokens: &[Token], words: &[&str]) -> bool {
    tokens.iter().take(words.len()).map(|token| token.text.as_str()).eq(words.iter().copied())
}

/// Returns the position of the first keywords that belong to the outermost query.
fn find(tokens: &[Token], keywords: &[&str]) -> Option<usize> {
    let is_outer = |found: &[Token]| found.iter().all(|token| token.is_outer);
    tokens.windows(keywords.len()).position(|found| is_outer(found) && begins(found, keywords))
}

/// Whether an item of the select list may give the column with this [`column_key`]. Without `AS`, the server takes the name from one of
/// the item's words, or expands a star.
fn may_be_named(item: &[Token], key: &str) -> bool {
    let is_key = |token: &Token| column_key(token.text.trim_matches('"')) == key;
    let is_star =
        |pair: &[Token]| [".", "select", "all"].iter().any(|word| begins(pair, &[word, "*"]));
    match item {
        [.., keyword, name] if keyword.text == "as" => is_key(name),
        [only] => only.text == "*" || is_key(only),
        _ => item.iter().any(is_key) || item.windows(2).any(is_star),
    }
}

/// Whether an item is a column's name, with or without a table and an alias.
fn is_reference(item: &[Token]) -> bool {
    item.iter().all(|token| token.is_name() || token.text == ".")
}

fn join(tokens: &[Token]) -> String {
    let pieces =
        tokens.iter().flat_map(|token| [if token.is_spaced { " " } else { "" }, &token.text]);
    pieces.collect::<String>().trim_start().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reduce(statement: &str) -> Option<String> {
        key_source(statement, "Patient")
    }

    #[test]
    fn other_columns_and_the_order_do_not_count() {
        for statement in [
            "SELECT v.patient, age FROM visits v WHERE ward <> 'Test'",
            "select v.patient from visits v where ward <> 'Test';",
            "SELECT age, v.patient, frailty -- new, from 2026\nFROM visits v\n WHERE ward <> 'Test' ORDER BY 2, day DESC",
            "SELECT v.patient, extract(hour FROM at), a IS DISTINCT FROM b, ARRAY[a, b], v.from, 1 AS limit, 2., a * b, \
             length(patient) AS n, (SELECT x FROM t ORDER BY x LIMIT 1), rank() OVER (ORDER BY a), 'FROM', random() \
             FROM visits v WHERE ward <> 'Test'",
        ] {
            let expected = "select\n\nv.patient\nfrom visits v where ward <> 'Test'";
            assert_eq!(reduce(statement).as_deref(), Some(expected), "{statement}");
        }
        for (before, after) in [
            ("SELECT * FROM t", "SELECT *, a + b AS c FROM t ORDER BY c"),
            ("SELECT DISTINCT patient FROM t", "SELECT DISTINCT a, patient FROM t"),
            (
                "SELECT patient FROM t GROUP BY patient",
                "SELECT max(a), patient FROM t GROUP BY patient",
            ),
            (
                "WITH w AS (SELECT 1) SELECT a || b patient FROM w",
                "WITH w AS (SELECT 1) SELECT c, a || b patient FROM w",
            ),
        ] {
            assert!(reduce(before).is_some() && reduce(before) == reduce(after), "{after}");
        }
    }

    #[test]
    fn another_expression_or_source_counts() {
        let statements = [
            "SELECT patient FROM t",
            "SELECT patient FROM u",
            "SELECT patient FROM \"T\"",
            "SELECT patient FROM t WHERE scheme = 'a'",
            "SELECT patient FROM t WHERE scheme = 'A'",
            "SELECT patient AS old, pseudonym AS patient FROM t",
            "SELECT patient old, visit patient FROM t",
            "SELECT patient, pseudonym AS \"Patient\" FROM t",
            "SELECT patient::int FROM t",
            "SELECT t.*, patient old FROM t",
            "SELECT (x.*), patient old FROM t",
            "SELECT (y.*), patient old FROM t",
            "WITH t AS (SELECT 1 AS patient) SELECT patient FROM t",
            "WITH t AS (SELECT 2 AS patient) SELECT patient FROM t",
        ];
        let reduced =
            std::collections::BTreeSet::from(statements.map(|text| reduce(text).unwrap()));
        assert_eq!(reduced.len(), statements.len());
    }

    #[test]
    fn doubtful_statements_are_not_reduced() {
        for statement in [
            "SELECT DISTINCT ON (visit) patient FROM t ORDER BY visit, day",
            "SELECT patient FROM t ORDER BY day LIMIT 5",
            "SELECT patient, a FROM t UNION SELECT b, c FROM u",
            "(SELECT patient FROM t) ORDER BY 1",
            "SELECT row_number() OVER () AS patient FROM t",
            "SELECT patient FROM (SELECT rank() OVER w AS patient FROM t WINDOW w AS ()) s",
            "SELECT gen_random_uuid() AS patient FROM t",
            "SELECT min(id) AS patient, ward FROM t GROUP BY 2",
            "SELECT patient old, id AS U&\"p\\0061tient\" FROM t",
            "SELECT id FROM t",
            "SELECT 1 AS patient",
            "TABLE t",
            "SELECT 'patient FROM t",
            "",
        ] {
            assert_eq!(reduce(statement), None, "{statement}");
        }
    }
}
