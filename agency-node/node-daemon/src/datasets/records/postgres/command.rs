//! Finds the end of an SQL command and the start of its `ORDER BY`, by PostgreSQL's lexical rules.
//!
//! The scanner recognises strings, identifiers and comments, but no grammar:
//! <https://www.postgresql.org/docs/current/sql-syntax-lexical.html>.

/// Strips a query's terminating semicolon and everything after it, so that the query can be used as a subquery.
pub(super) fn without_terminator(query: &str) -> &str {
    let mut at = 0;
    while let Some(rest) = query.get(at..).filter(|rest| !rest.is_empty()) {
        if rest.starts_with(';') {
            return query.get(..at).unwrap_or(query);
        }
        at += token_len(rest);
    }
    query
}

/// Strips a query's trailing `ORDER BY`, unless `LIMIT`, `OFFSET`, `FETCH` or `DISTINCT` may make the result set depend
/// on it.
pub(super) fn without_order(query: &str) -> &str {
    // `depth` counts open parentheses. `previous_token` is the last token that is not white space, with its offset.
    let (mut at, mut depth, mut end, mut previous_token) = (0, 0_i64, query.len(), ("", 0));
    while let Some(rest) = query.get(at..).filter(|rest| !rest.is_empty()) {
        let word = rest.get(..token_len(rest)).unwrap_or(rest);
        let is_keyword = |keyword: &&str| word.eq_ignore_ascii_case(keyword);
        if ["limit", "offset", "fetch", "distinct"].iter().any(is_keyword) {
            return query;
        }
        depth += i64::from(word == "(") - i64::from(word == ")");
        if depth == 0 && is_keyword(&"by") && previous_token.0.eq_ignore_ascii_case("order") {
            end = previous_token.1;
        }
        if !word.trim().is_empty() {
            previous_token = (word, at);
        }
        at += word.len();
    }
    query.get(..end).unwrap_or(query)
}

/// Returns the byte length of the leading comment, string, word or character. An unterminated token extends to the end
/// of `text`.
pub(super) fn token_len(text: &str) -> usize {
    let end_of_next = |from: usize, end: &str| {
        let found = text.get(from..).and_then(|rest| rest.find(end));
        found.map_or(text.len(), |at| from + at + end.len())
    };
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    match text.as_bytes() {
        [b'-', b'-', ..] => end_of_next(2, "\n"),
        [b'/', b'*', ..] => comment_len(text),
        // An embedded quote is doubled, which scans as two adjacent strings.
        [b'\'', ..] => end_of_next(1, "'"),
        [b'"', ..] => end_of_next(1, "\""),
        [b'e' | b'E', b'\'', ..] => escape_string_len(text),
        // A dollar-quoted string, `$tag$ ... $tag$`, whose tag may be empty. A parameter such as `$1` is not one.
        [b'$', ..] => {
            let tag_end = end_of_next(1, "$");
            let is_tag = |tag: &str| tag.chars().all(is_word) && !tag.starts_with(char::is_numeric);
            match text.get(1..tag_end.saturating_sub(1)).filter(|name| is_tag(name)) {
                Some(_) => end_of_next(tag_end, text.get(..tag_end).unwrap_or("$")),
                None => 1,
            }
        }
        // A dollar sign within an identifier does not start a string.
        _ => match text.find(|c: char| !is_word(c) && c != '$') {
            Some(0) => text.chars().next().map_or(1, char::len_utf8),
            Some(end) => end,
            None => text.len(),
        },
    }
}

/// Returns the byte length of a block comment, which may be nested.
fn comment_len(text: &str) -> usize {
    let (mut depth, mut at) = (0usize, 0);
    while let Some(pair) = text.as_bytes().get(at..at + 2) {
        match pair {
            b"/*" => depth += 1,
            b"*/" => depth -= 1,
            _ => {
                at += 1;
                continue;
            }
        }
        at += 2;
        if depth == 0 {
            return at;
        }
    }
    text.len()
}

/// Returns the byte length of an escape string such as `E'it\'s'`.
fn escape_string_len(text: &str) -> usize {
    let mut bytes = text.bytes().enumerate().skip(2);
    while let Some((at, byte)) = bytes.next() {
        match byte {
            b'\\' => drop(bytes.next()),
            b'\'' if text.as_bytes().get(at + 1) == Some(&b'\'') => drop(bytes.next()),
            b'\'' => return at + 1,
            _ => {}
        }
    }
    text.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn order_by_is_stripped_unless_it_affects_row_selection() {
        for rest in ["SELECT a FROM t ", "SELECT 'limit', rank() OVER (ORDER BY a) FROM t -- c\n"] {
            assert_eq!(without_order(rest), rest);
            assert_eq!(without_order(&format!("{rest}order\n BY a, f(b) DESC")), rest);
        }
        for query in [
            "SELECT a FROM t ORDER BY a LIMIT 5",
            "SELECT a FROM t ORDER BY a OFFSET 5",
            "SELECT a FROM t ORDER BY a FETCH FIRST ROW ONLY",
            "(SELECT DISTINCT ON (a) a, b FROM t) ORDER BY a, b",
            "SELECT 'ORDER BY a', \"order\" by FROM t -- ORDER BY a",
        ] {
            assert_eq!(without_order(query), query);
        }
    }

    #[test]
    fn semicolons_in_strings_identifiers_and_comments_are_ignored() {
        for query in [
            "SELECT 1",
            "SELECT ';', 'it''s;' -- all; of it",
            "SELECT \";\" /* a; /* b; */ c; */ FROM t",
            r"SELECT E'it\'s;', e'\\', date'2020-01-01'",
            r"SELECT E'a''b\';c'",
            "SELECT $$a;$$, $x$ $$; $x$, a$b FROM größe WHERE n < $1",
            "SELECT 'never closed;",
            "",
        ] {
            assert_eq!(without_terminator(query), query);
            assert_eq!(without_terminator(&format!("{query}\n")), format!("{query}\n"));
            if !query.contains("never") {
                assert_eq!(
                    without_terminator(&format!("{query}\n; -- it's all")),
                    format!("{query}\n")
                );
            }
        }
    }
}
