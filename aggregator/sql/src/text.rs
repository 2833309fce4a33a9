//! Tokenises SQL, enforces size limits, and recovers the source text of expressions.

use sqlparser::ast::Statement;
use sqlparser::dialect::DuckDbDialect;
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Location, Token, TokenWithSpan, Tokenizer};

use crate::refusal::{Refusal, refuse};

/// Maximum query length in bytes.
const MAX_QUERY_BYTES: usize = 64 * 1024;

/// The maximum number of tokens, since each may add a level to the syntax tree. Commas, numbers and strings are not
/// counted, so that long `IN` lists are allowed.
const MAX_TOKENS: usize = 2000;

/// Stack size of the parser thread in bytes, far more than the deepest allowed tree needs.
const PARSER_STACK_BYTES: usize = 64 << 20;

/// SQL keywords that also occur as column names, and that the parser then misreads.
const AMBIGUOUS_KEYWORDS: [Keyword; 13] = [
    Keyword::ALL,
    Keyword::INTERVAL,
    Keyword::TRIM,
    Keyword::TOP,
    Keyword::EXISTS,
    Keyword::CUBE,
    Keyword::ROLLUP,
    Keyword::GROUPING,
    Keyword::SETS,
    Keyword::CASE,
    Keyword::CAST,
    Keyword::POSITION,
    Keyword::SUBSTRING,
];

/// The original SQL text and its tokens. The tokens omit whitespace and comments.
pub(crate) struct SqlText<'a> {
    source: &'a str,
    tokens: Vec<TokenWithSpan>,
}

/// Runs `work` on a thread with a large stack, so that neither a deep tree nor a parser panic can stop the process.
pub(crate) fn run_on_parser_thread<T: Send>(
    work: impl FnOnce() -> Result<T, Refusal> + Send,
) -> Result<T, Refusal> {
    let no_location = Location::empty();
    std::thread::scope(|scope| {
        let worker =
            std::thread::Builder::new().stack_size(PARSER_STACK_BYTES).spawn_scoped(scope, work);
        match worker {
            Ok(worker) => worker
                .join()
                .unwrap_or_else(|_| refuse(no_location, "the query cannot be parsed as SQL")),
            Err(error) => {
                refuse(no_location, format!("cannot start the SQL parser's thread: {error}"))
            }
        }
    })
}

impl<'a> SqlText<'a> {
    /// Tokenises `source` and checks the size limits.
    pub(crate) fn tokenize(source: &'a str) -> Result<Self, Refusal> {
        if source.len() > MAX_QUERY_BYTES {
            return refuse(
                Location::empty(),
                format!("the query is longer than {MAX_QUERY_BYTES} bytes: shorten it"),
            );
        }
        let tokens = Tokenizer::new(&DuckDbDialect, source).tokenize_with_location();
        let mut tokens = tokens.or_else(|error| refuse(error.location, error.message))?;
        tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)));
        let is_list_token = |token: &&TokenWithSpan| {
            matches!(token.token, Token::Comma | Token::Number(..) | Token::SingleQuotedString(_))
        };
        if tokens.len() - tokens.iter().filter(is_list_token).count() > MAX_TOKENS {
            let problem = format!("the query has more than {MAX_TOKENS} tokens: shorten it");
            return refuse(Location::empty(), problem);
        }
        Ok(Self { source, tokens })
    }

    /// Parses the statements.
    pub(crate) fn statements(&self) -> Result<Vec<Statement>, Refusal> {
        let parser = Parser::new(&DuckDbDialect).try_with_sql(self.source);
        parser.and_then(|mut parser| parser.parse_statements()).or_else(|error| match error {
            ParserError::TokenizerError(text) | ParserError::ParserError(text) => {
                let (problem, location) = split_location(&text);
                let problem = self.keyword_hint().unwrap_or(problem);
                refuse(location.unwrap_or_else(|| self.end_location()), problem)
            }
            ParserError::RecursionLimitExceeded => {
                refuse(Location::empty(), "too many levels of brackets: simplify the query")
            }
        })
    }

    /// Suggests quoting a column that is named like a keyword, if that alone fixes the syntax error.
    fn keyword_hint(&self) -> Option<String> {
        let parser_with_quoted = |quoted: &str| {
            let tokens = self.tokens.iter().cloned().map(|mut token| {
                if let Token::Word(word) = &mut token.token
                    && word.quote_style.is_none()
                    && word.value.eq_ignore_ascii_case(quoted)
                {
                    (word.quote_style, word.keyword) = (Some('"'), Keyword::NoKeyword);
                }
                token
            });
            Parser::new(&DuckDbDialect).with_tokens_with_locations(tokens.collect())
        };
        let is_column = |word: &&str| parser_with_quoted(word).parse_statements().is_ok();
        let words = self.tokens.iter().filter_map(|token| match &token.token {
            Token::Word(word) if AMBIGUOUS_KEYWORDS.contains(&word.keyword) => {
                Some(word.value.as_str())
            }
            _ => None,
        });
        let word = words.take(AMBIGUOUS_KEYWORDS.len()).find(is_column)?;
        Some(format!(
            "{word} is an SQL keyword: write a column of this name as \"{word}\" in quotation marks"
        ))
    }

    /// Returns the location of a keyword's first occurrence.
    pub(crate) fn keyword_location(&self, keyword: Keyword) -> Location {
        let is_match = |token: &&TokenWithSpan| is_keyword(&token.token, keyword);
        self.tokens.iter().find(is_match).map_or_else(Location::empty, |token| token.span.start)
    }

    fn end_location(&self) -> Location {
        self.tokens.last().map_or_else(Location::empty, |token| token.span.end)
    }

    /// Returns the source text of each output expression between `SELECT` and `FROM`, collapsed to one line.
    pub(crate) fn output_texts(&self) -> Vec<String> {
        let (mut depth, mut parts, mut in_select_list) = (0_i64, Vec::new(), false);
        let mut part: Option<(Location, Location)> = None;
        for TokenWithSpan { token, span } in &self.tokens {
            match token {
                Token::LParen => depth += 1,
                Token::RParen => depth -= 1,
                _ => {}
            }
            let ends_expression =
                depth == 0 && (*token == Token::Comma || is_keyword(token, Keyword::FROM));
            if in_select_list && ends_expression {
                parts.extend(part.take().map(|(start, end)| self.source_between(start, end)));
                if *token != Token::Comma {
                    return parts;
                }
            } else if in_select_list {
                part = Some((part.map_or(span.start, |(start, _)| start), span.end));
            }
            in_select_list |= depth == 0 && is_keyword(token, Keyword::SELECT);
        }
        parts.extend(part.map(|(start, end)| self.source_between(start, end)));
        parts
    }

    fn source_between(&self, start: Location, end: Location) -> String {
        let (mut location, mut text) = (Location::new(1, 1), String::new());
        for character in self.source.chars() {
            if location >= end {
                break;
            }
            if location >= start {
                text.push(character);
            }
            location = match character {
                '\n' => Location::new(location.line + 1, 1),
                _ => Location::new(location.line, location.column + 1),
            };
        }
        text.split_whitespace().collect::<Vec<_>>().join(" ")
    }
}

fn is_keyword(token: &Token, keyword: Keyword) -> bool {
    matches!(token, Token::Word(word) if word.keyword == keyword)
}

/// Splits the location from the end of a parser message.
fn split_location(text: &str) -> (String, Option<Location>) {
    const LINE: &str = " at Line: ";
    const COLUMN: &str = ", Column: ";
    let without_location = || (text.to_owned(), None);
    let Some((problem, location_text)) = text.rsplit_once(LINE) else { return without_location() };
    let numbers = location_text.split_once(COLUMN);
    let numbers =
        numbers.and_then(|(line, column)| Some((line.parse().ok()?, column.parse().ok()?)));
    numbers.map_or_else(without_location, |(line, column)| {
        (problem.to_owned(), Some(Location::new(line, column)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_expressions_keep_their_source_text() {
        let text = "-- first\nSELECT origin, /* all */ COUNT( * )  AS n,\n  AVG(a ,b) + 1 -- mean\n FROM t";
        assert_eq!(
            SqlText::tokenize(text).unwrap().output_texts(),
            ["origin", "COUNT( * ) AS n", "AVG(a ,b) + 1"]
        );
        assert_eq!(
            SqlText::tokenize("SELECT (1, 2), 'é,'").unwrap().output_texts(),
            ["(1, 2)", "'é,'"]
        );
        assert!(SqlText::tokenize("").unwrap().output_texts().is_empty());
    }

    #[test]
    fn parser_message_splits_into_problem_and_location() {
        let (problem, location) = split_location("Expected: x, found: y at Line: 3, Column: 14");
        assert_eq!(
            (problem.as_str(), location),
            ("Expected: x, found: y", Some(Location::new(3, 14)))
        );
        assert_eq!(split_location("no place"), ("no place".to_owned(), None));
        assert_eq!(split_location(" at Line: x, Column: 1").1, None);
    }
}
