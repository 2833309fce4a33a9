//! Parses a formula into a syntax tree, with R's operators and their precedence.

use anyhow::{Error, Result, anyhow, bail, ensure};

use super::inline::{self, Inline};
use crate::Schema;

/// Maximum number of tokens. Together with `MAX_NESTING`, it bounds the recursion depth over a syntax tree.
const MAX_TOKENS: usize = 600;
const MAX_NESTING: usize = 24;

/// The operator and punctuation tokens. Longer symbols come first, so that `<=` is matched before `<`.
const SYMBOLS: [&str; 18] =
    ["**", "==", "!=", "<=", ">=", "<", ">", "=", "~", "+", "-", "*", "/", ":", "^", "(", ")", ","];

/// A node of the syntax tree, with the 1-based character position of its token.
#[derive(Debug, Clone)]
pub(crate) struct Expression {
    pub position: usize,
    pub node: Node,
}

#[derive(Debug, Clone)]
pub(crate) enum Node {
    Name(String),
    Number(f64),
    Text(String),
    /// `.`, which stands for all other columns.
    Dot,
    Negation(Box<Expression>),
    Binary(&'static str, Box<Expression>, Box<Expression>),
    /// A function's name and its arguments. An argument that is written as `name = value` has that name.
    Call(String, Vec<(Option<String>, Expression)>),
}

#[derive(Debug, Clone)]
enum Token {
    Operand(Node),
    Symbol(&'static str),
    End,
}

fn error_at(position: usize, problem: impl std::fmt::Display) -> Error {
    anyhow!("the formula is malformed at character {position}: {problem}")
}

impl Expression {
    /// Returns an error that points at this expression.
    pub fn error(&self, problem: impl std::fmt::Display) -> Error {
        error_at(self.position, problem)
    }

    /// Replaces each column name with its spelling in the schema.
    pub fn respell_columns(&mut self, schema: &Schema) {
        match &mut self.node {
            Node::Name(name) => *name = schema.spelling(name),
            Node::Number(_) | Node::Text(_) | Node::Dot => {}
            Node::Negation(inner) => inner.respell_columns(schema),
            Node::Binary(_, left, right) => {
                left.respell_columns(schema);
                right.respell_columns(schema);
            }
            Node::Call(_, arguments) => {
                arguments.iter_mut().for_each(|(_, argument)| argument.respell_columns(schema));
            }
        }
    }

    /// Returns the position of the column that the expression names, also within `I()`.
    pub fn column_position(&self) -> usize {
        match &self.node {
            Node::Call(_, arguments) => {
                arguments.first().map_or(self.position, |(_, inner)| inner.column_position())
            }
            _ => self.position,
        }
    }

    /// Appends the names of the columns in the expression, and returns whether the expression contains the term `.`
    /// (all other columns).
    pub fn collect_columns(&self, names: &mut Vec<String>) -> bool {
        match &self.node {
            Node::Name(name) if !names.contains(name) => names.push(name.clone()),
            Node::Name(_) | Node::Number(_) | Node::Text(_) => {}
            Node::Dot => return true,
            Node::Negation(inner) => return inner.collect_columns(names),
            Node::Binary(_, left, right) => {
                return left.collect_columns(names) | right.collect_columns(names);
            }
            Node::Call(_, arguments) => {
                return arguments
                    .iter()
                    .filter(|(_, argument)| argument.collect_columns(names))
                    .count()
                    > 0;
            }
        }
        false
    }
}

/// Returns the left and the right side of a formula. A derived variable in it is a column that is named after its
/// expression.
pub(crate) fn parse(formula: &str) -> Result<(Expression, Expression)> {
    let expressions = inline::find(formula)?;
    let tokens = tokenise_around(formula, &expressions)?;
    // R's `.` would leave out the columns of the outcome's expression, but not those of a term's.
    let has_dot = tokens.iter().any(|(_, token)| matches!(token, Token::Operand(Node::Dot)));
    if let Some(Inline { name, .. }) = expressions.first().filter(|_| has_dot) {
        bail!(
            "a formula with {name} cannot have `.`; list its terms, or name the expression with --derive"
        );
    }
    ensure!(
        tokens.iter().any(|(_, token)| matches!(token, Token::Symbol("~"))),
        "the formula has no ~; write the outcome to its left and the terms to its right, as in \"y ~ age + sex\""
    );
    let mut parser = Parser { tokens, next: 0 };
    let left = parser.expression(0, 0)?;
    parser.expect("~")?;
    let right = parser.expression(0, 0)?;
    parser.expect_end().map(|()| (left, right))
}

/// Parses one part of a formula, such as `I(age > 65)`.
pub(crate) fn parse_expression(text: &str) -> Result<Expression> {
    let mut parser = Parser { tokens: tokenise(text)?, next: 0 };
    let expression = parser.expression(0, 0)?;
    parser.expect_end().map(|()| expression)
}

/// Like [`parse_expression`], but a derived variable becomes a column that is named after its expression.
pub(crate) fn parse_variable(text: &str) -> Result<Expression> {
    let tokens = tokenise_around(text, &inline::find_in_variable(text)?)?;
    let mut parser = Parser { tokens, next: 0 };
    let expression = parser.expression(0, 0)?;
    parser.expect_end().map(|()| expression)
}

/// Returns the formula with the token at a character position replaced.
pub(crate) fn replace_token(
    formula: &str,
    position: usize,
    replace: impl FnOnce(&str) -> String,
) -> String {
    let tokens =
        tokenise_around(formula, &inline::find(formula).unwrap_or_default()).unwrap_or_default();
    let next = tokens.iter().map(|(start, _)| *start).find(|start| *start > position);
    let offset = |position: usize| {
        formula
            .char_indices()
            .nth(position.saturating_sub(1))
            .map_or(formula.len(), |(offset, _)| offset)
    };
    let start = offset(position);
    let token = formula[start..offset(next.unwrap_or(position))].trim_end();
    format!("{}{}{}", &formula[..start], replace(token), &formula[start + token.len()..])
}

/// Splits a formula into tokens, each with its 1-based character position.
fn tokenise(formula: &str) -> Result<Vec<(usize, Token)>> {
    tokenise_around(formula, &[])
}

/// Like [`tokenise`], with one name for each of the `expressions`.
fn tokenise_around(formula: &str, expressions: &[Inline]) -> Result<Vec<(usize, Token)>> {
    let (mut tokens, mut rest) = (Vec::new(), formula.trim_start());
    while let Some(first) = rest.chars().next() {
        ensure!(
            tokens.len() < MAX_TOKENS,
            "the formula is too long: it has more than {MAX_TOKENS} names and operators"
        );
        let position = formula[..formula.len() - rest.len()].chars().count() + 1;
        let expression =
            expressions.iter().find(|found| found.range.start == formula.len() - rest.len());
        let (token, length) = if let Some(Inline { range, name }) = expression {
            (Token::Operand(Node::Name(name.clone())), range.len())
        } else if let Some(symbol) = SYMBOLS.into_iter().find(|symbol| rest.starts_with(symbol)) {
            (Token::Symbol(if symbol == "**" { "^" } else { symbol }), symbol.len())
        } else if matches!(first, '`' | '"' | '\'') {
            let (text, _) = rest[1..]
                .split_once(first)
                .ok_or_else(|| error_at(position, format!("this {first} is not closed")))?;
            let node = if first == '`' {
                Node::Name(text.to_owned())
            } else {
                Node::Text(text.to_owned())
            };
            (Token::Operand(node), text.len() + 2)
        } else {
            let is_name_character =
                |letter: char| letter.is_alphanumeric() || matches!(letter, '_' | '.');
            // The sign of an exponent, as in `1e-3`, belongs to the number and is not an operator.
            let mut parts = rest.split(|letter| !is_name_character(letter));
            let word = parts.next().unwrap_or_default();
            let with_exponent =
                parts.next().and_then(|exponent| rest.get(..word.len() + 1 + exponent.len()));
            let word = with_exponent.filter(|text| text.parse::<f64>().is_ok()).unwrap_or(word);
            let number = word
                .parse()
                .ok()
                .filter(|number: &f64| !first.is_alphabetic() && number.is_finite());
            let node = match (word, number) {
                ("", _) => {
                    return Err(error_at(
                        position,
                        format!(
                            "{first:?} is not an operator; put unusual column names in `backquotes`"
                        ),
                    ));
                }
                (".", _) => Node::Dot,
                (_, Some(number)) => Node::Number(number),
                (_, None) => Node::Name(word.to_owned()),
            };
            (Token::Operand(node), word.len())
        };
        tokens.push((position, token));
        rest = rest[length..].trim_start();
    }
    tokens.push((formula.chars().count() + 1, Token::End));
    Ok(tokens)
}

fn precedence(symbol: &str) -> Option<u8> {
    match symbol {
        "==" | "!=" | "<" | "<=" | ">" | ">=" => Some(1),
        "+" | "-" => Some(2),
        "*" | "/" => Some(3),
        ":" => Some(4),
        "^" => Some(5),
        _ => None,
    }
}

struct Parser {
    tokens: Vec<(usize, Token)>,
    next: usize,
}

impl Parser {
    fn peek(&self, ahead: usize) -> (usize, Token) {
        self.tokens.get(self.next + ahead).cloned().unwrap_or((0, Token::End))
    }

    fn accept(&mut self, symbol: &str) -> bool {
        let is_next = matches!(self.peek(0).1, Token::Symbol(next) if next == symbol);
        self.next += usize::from(is_next);
        is_next
    }

    fn expect(&mut self, symbol: &str) -> Result<()> {
        if self.accept(symbol) { Ok(()) } else { Err(self.unexpected(symbol)) }
    }

    fn expect_end(&self) -> Result<()> {
        match self.peek(0) {
            (_, Token::End) => Ok(()),
            _ => Err(self.unexpected("an operator such as +")),
        }
    }

    fn unexpected(&self, expected: &str) -> Error {
        let (position, token) = self.peek(0);
        let found = match token {
            Token::Symbol(symbol) => symbol.to_owned(),
            Token::Operand(Node::Name(name)) => format!("{name:?}"),
            Token::Operand(_) => "a value".to_owned(),
            Token::End => "the end of the formula".to_owned(),
        };
        error_at(position, format!("expected {expected}, but found {found}"))
    }

    /// Parses operands that are joined by operators of a precedence above `min_precedence`.
    fn expression(&mut self, min_precedence: u8, depth: usize) -> Result<Expression> {
        let mut left = self.operand(depth)?;
        while let (position, Token::Symbol(symbol)) = self.peek(0) {
            let Some(operator_precedence) = precedence(symbol)
                .filter(|operator_precedence| *operator_precedence > min_precedence)
            else {
                break;
            };
            self.next += 1;
            // As in R and Python, `x^2^3` means `x^(2^3)`.
            let right = if symbol == "^" {
                self.expression(operator_precedence - 1, depth + 1)?
            } else {
                self.expression(operator_precedence, depth)?
            };
            left = Expression {
                position,
                node: Node::Binary(symbol, Box::new(left), Box::new(right)),
            };
        }
        Ok(left)
    }

    fn operand(&mut self, depth: usize) -> Result<Expression> {
        let (position, token) = self.peek(0);
        if depth > MAX_NESTING {
            return Err(error_at(position, "the expression is nested too deeply"));
        }
        if self.accept("(") {
            let inner = self.expression(0, depth + 1)?;
            return self.expect(")").map(|()| inner);
        }
        // As in R, only `^` (precedence 5) binds more tightly than a unary minus.
        if self.accept("-") {
            return Ok(Expression {
                position,
                node: Node::Negation(Box::new(self.expression(4, depth + 1)?)),
            });
        }
        let Token::Operand(node) = token else { return Err(self.unexpected("a column")) };
        self.next += 1;
        let node = match node {
            Node::Name(function) if self.accept("(") => {
                Node::Call(function, self.arguments(depth + 1)?)
            }
            other => other,
        };
        Ok(Expression { position, node })
    }

    fn arguments(&mut self, depth: usize) -> Result<Vec<(Option<String>, Expression)>> {
        let mut arguments = Vec::new();
        loop {
            let name = match (self.peek(0).1, self.peek(1).1) {
                (Token::Operand(Node::Name(name)), Token::Symbol("=")) => Some(name),
                _ => None,
            };
            self.next += if name.is_some() { 2 } else { 0 };
            arguments.push((name, self.expression(0, depth)?));
            if !self.accept(",") {
                return self.expect(")").map(|()| arguments);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn powers_associate_to_the_right() {
        let (_, terms) = parse("y ~ x^2^3").unwrap();
        assert!(
            matches!(terms.node, Node::Binary("^", base, _) if matches!(base.node, Node::Name(_)))
        );
    }

    #[test]
    fn signed_exponent_is_part_of_its_number() {
        let tokens = tokenise("1e-3").unwrap();
        assert!(matches!(tokens[..], [(_, Token::Operand(Node::Number(0.001))), (_, Token::End)]));
        for difference in ["age-3", "1-3", "1e3-3"] {
            assert!(
                matches!(tokenise(difference).unwrap()[1].1, Token::Symbol("-")),
                "{difference}"
            );
        }
    }
}
