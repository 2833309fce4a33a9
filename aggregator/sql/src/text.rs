//! Tokenises SQL, enforces size limits, and recovers the source text of expressions.

use sqlparser::ast::Statement;
use sqlparser::dialect::DuckDbDialect;
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Location, Token, TokenWithSpan, Tokenizer};

use crate::refusal::{Refusal, refuse};

/// Maximum query length in bytes.
const MAX_QUERY_BYTES: usize = 64 * 1024;

/// Maximum tokens, excluding list values. Each may add a level to the syntax tree.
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

/// SQL text and its tokens, without whitespace and comments.
pub(crate) struct Text<'a> {
    source: &'a str,
    tokens: Vec<TokenWithSpan>,
}

/// Runs `work` on a thread with a large stack, so that neither a deep tree nor a parser panic can stop the process.
pub(crate) fn run_on_parser_thread<T: Send>(
    work: impl FnOnce() -> Result<T, Refusal> + Send,
) -> Result<T, Refusal> {
    let nowhere = Location::empty();
    std::thread::scope(|scope| {
        let worker =
            std::thread::Builder::new().stack_size(PARSER_STACK_BYTES).spawn_scoped(scope, work);
        match worker {
            Ok(worker) => {
                worker.join().unwrap_or_else(|_| refuse(nowhere, "this cannot be read as SQL"))
            }
            Err(error) => {
                refuse(nowhere, format!("no thread could be started to read the text: {error}"))
            }
        }
    })
}

impl<'a> Text<'a> {
    /// Tokenises `source` and checks the size limits.
    pub(crate) fn tokenize(source: &'a str) -> Result<Self, Refusal> {
        if source.len() > MAX_QUERY_BYTES {
            return refuse(
                Location::empty(),
                format!("longer than {MAX_QUERY_BYTES} bytes: shorten the query"),
            );
        }
        let tokens = Tokenizer::new(&DuckDbDialect, source).tokenize_with_location();
        let mut tokens = tokens.or_else(|error| refuse(error.location, error.message))?;
        tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)));
        let in_lists = |token: &&TokenWithSpan| {
            matches!(token.token, Token::Comma | Token::Number(..) | Token::SingleQuotedString(_))
        };
        if tokens.len() - tokens.iter().filter(in_lists).count() > MAX_TOKENS {
            let problem = format!("more than {MAX_TOKENS} words: shorten the query");
            return refuse(Location::empty(), problem);
        }
        Ok(Self { source, tokens })
    }

    /// Parses the statements.
    pub(crate) fn statements(&self) -> Result<Vec<Statement>, Refusal> {
        let parser = Parser::new(&DuckDbDialect).try_with_sql(self.source);
        parser.and_then(|mut parser| parser.parse_statements()).or_else(|error| match error {
            ParserError::TokenizerError(text) | ParserError::ParserError(text) => {
                let (problem, at) = split_location(&text);
                let problem = self.keyword_hint().unwrap_or(problem);
                refuse(at.unwrap_or_else(|| self.end()), problem)
            }
            ParserError::RecursionLimitExceeded => {
                refuse(Location::empty(), "too many levels of brackets: simplify the query")
            }
        })
    }

    /// Suggests quoting a column that is named like a keyword, if that alone fixes the syntax error.
    fn keyword_hint(&self) -> Option<String> {
        let quoted = |quoted: &str| {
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
        let is_column = |word: &&str| quoted(word).parse_statements().is_ok();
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
        let is = |token: &&TokenWithSpan| is_keyword(&token.token, keyword);
        self.tokens.iter().find(is).map_or_else(Location::empty, |token| token.span.start)
    }

    fn end(&self) -> Location {
        self.tokens.last().map_or_else(Location::empty, |token| token.span.end)
    }

    /// The columns between `SELECT` and `FROM` as they are written, in one line each.
    pub(crate) fn outputs(&self) -> Vec<String> {
        let (mut depth, mut parts, mut inside) = (0_i64, Vec::new(), false);
        let mut part: Option<(Location, Location)> = None;
        for TokenWithSpan { token, span } in &self.tokens {
            match token {
                Token::LParen => depth += 1,
                Token::RParen => depth -= 1,
                _ => {}
            }
            let ends = depth == 0 && (*token == Token::Comma || is_keyword(token, Keyword::FROM));
            if inside && ends {
                parts.extend(part.take().map(|(start, end)| self.between(start, end)));
                if *token != Token::Comma {
                    return parts;
                }
            } else if inside {
                part = Some((part.map_or(span.start, |(start, _)| start), span.end));
            }
            inside |= depth == 0 && is_keyword(token, Keyword::SELECT);
        }
        parts.extend(part.map(|(start, end)| self.between(start, end)));
        parts
    }

    fn between(&self, start: Location, end: Location) -> String {
        let (mut at, mut text) = (Location::new(1, 1), String::new());
        for letter in self.source.chars() {
            if at >= end {
                break;
            }
            if at >= start {
                text.push(letter);
            }
            at = match letter {
                '\n' => Location::new(at.line + 1, 1),
                _ => Location::new(at.line, at.column + 1),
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
    let whole = || (text.to_owned(), None);
    let Some((problem, place)) = text.rsplit_once(LINE) else { return whole() };
    let numbers = place.split_once(COLUMN);
    let numbers =
        numbers.and_then(|(line, column)| Some((line.parse().ok()?, column.parse().ok()?)));
    numbers.map_or_else(whole, |(line, column)| {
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
            Text::tokenize(text).unwrap().outputs(),
            ["origin", "COUNT( * ) AS n", "AVG(a ,b) + 1"]
        );
        assert_eq!(Text::tokenize("SELECT (1, 2), 'é,'").unwrap().outputs(), ["(1, 2)", "'é,'"]);
        assert!(Text::tokenize("").unwrap().outputs().is_empty());
    }

    #[test]
    fn parser_message_splits_into_problem_and_location() {
        let (problem, at) = split_location("Expected: x, found: y at Line: 3, Column: 14");
        assert_eq!((problem.as_str(), at), ("Expected: x, found: y", Some(Location::new(3, 14))));
        assert_eq!(split_location("no place"), ("no place".to_owned(), None));
        assert_eq!(split_location(" at Line: x, Column: 1").1, None);
    }
}
