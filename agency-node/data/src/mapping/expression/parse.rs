//! A precedence-climbing parser for expressions.

use std::cmp::Ordering;

use super::functions::Signature;
use super::{Node, Operator};
use crate::source::names::push_unique_column;

/// Maximum nesting depth.
const MAX_DEPTH: usize = 64;

#[derive(Debug, Clone, PartialEq)]
enum Token {
    Number(f64),
    Text(String),
    /// A plain word: a column, a function, `and`, `or` or `not`.
    Word(String),
    /// A column's name in backquotes.
    Quoted(String),
    Symbol(&'static str),
}

/// The operator and punctuation symbols. Two-character symbols come first, so that the longest match wins.
const SYMBOLS: [&str; 13] = ["==", "!=", "<=", ">=", "<", ">", "+", "-", "*", "/", "(", ")", ","];

/// Returns the syntax tree and the columns that it refers to.
pub(super) fn parse(text: &str) -> Result<(Node, Vec<String>), String> {
    let mut parser = Parser { tokens: tokens(text)?, at: 0, columns: Vec::new() };
    let root = parser.expression(0, 0)?;
    match parser.peek() {
        None => Ok((root, parser.columns)),
        Some((token, at)) => Err(format!("unexpected {} at character {at}", describe_token(token))),
    }
}

/// Splits an expression into tokens, each with its 1-based position, counted in characters.
fn tokens(text: &str) -> Result<Vec<(Token, usize)>, String> {
    let mut tokens = Vec::new();
    let mut rest = text;
    loop {
        rest = rest.trim_start();
        let at = text.chars().count() - rest.chars().count() + 1;
        let Some(first) = rest.chars().next() else { return Ok(tokens) };
        let (token, length) = if first == '\'' || first == '`' {
            let inside = rest.get(1..).unwrap_or_default();
            let Some((text, end)) = read_quoted(inside, first) else {
                return Err(format!("the {first} at character {at} is never closed"));
            };
            (if first == '`' { Token::Quoted(text) } else { Token::Text(text) }, end + 2)
        } else if first.is_ascii_digit() {
            let is_part = |c: char| c.is_ascii_digit() || c == '.';
            let length = rest.find(|c| !is_part(c)).unwrap_or(rest.len());
            let number = rest.get(..length).and_then(|digits| digits.parse().ok());
            let Some(number) = number.filter(|n: &f64| n.is_finite()) else {
                return Err(format!("invalid number at character {at}"));
            };
            (Token::Number(number), length)
        } else if first.is_alphabetic() || first == '_' {
            let is_part = |c: char| c.is_alphanumeric() || c == '_' || c == '.';
            let length = rest.find(|c| !is_part(c)).unwrap_or(rest.len());
            (Token::Word(rest.get(..length).unwrap_or_default().to_owned()), length)
        } else if let Some(symbol) = SYMBOLS.iter().find(|symbol| rest.starts_with(**symbol)) {
            (Token::Symbol(symbol), symbol.len())
        } else {
            return Err(format!("{first:?} at character {at} is not valid here"));
        };
        tokens.push((token, at));
        rest = rest.get(length..).unwrap_or_default();
    }
}

/// The text up to the closing quote, and the byte offset of that quote. A doubled quote is one literal quote, as in
/// SQL.
fn read_quoted(inside: &str, quote: char) -> Option<(String, usize)> {
    let (mut text, mut letters) = (String::new(), inside.char_indices().peekable());
    while let Some((at, letter)) = letters.next() {
        if letter == quote && letters.next_if(|(_, next)| *next == quote).is_none() {
            return Some((text, at));
        }
        text.push(letter);
    }
    None
}

struct Parser {
    tokens: Vec<(Token, usize)>,
    /// The index of the next token.
    at: usize,
    columns: Vec<String>,
}

impl Parser {
    fn peek(&self) -> Option<(&Token, usize)> {
        self.tokens.get(self.at).map(|(token, at)| (token, *at))
    }

    fn accept(&mut self, symbol: &'static str) -> bool {
        let found = matches!(self.peek(), Some((Token::Symbol(s), _)) if *s == symbol);
        self.at += usize::from(found);
        found
    }

    fn expect(&mut self, symbol: &'static str) -> Result<(), String> {
        if self.accept(symbol) {
            Ok(())
        } else {
            Err(format!("{symbol:?} is missing {}", self.describe_position()))
        }
    }

    fn describe_position(&self) -> String {
        match self.peek() {
            Some((_, at)) => format!("before character {at}"),
            None => "at the end".into(),
        }
    }

    /// Parses an expression whose operators have a binding power of at least `min_power`.
    fn expression(&mut self, min_power: u8, depth: usize) -> Result<Node, String> {
        if depth > MAX_DEPTH {
            return Err(format!("the expression is nested more than {MAX_DEPTH} levels deep"));
        }
        let mut left = self.operand(depth)?;
        while let Some((operator, power)) = self.peek().and_then(|(token, _)| operator(token)) {
            if power < min_power {
                break;
            }
            self.at += 1;
            let right = self.expression(power + 1, depth + 1)?;
            left = Node::Binary(operator, Box::new(left), Box::new(right));
            // `a < b < c` would compare a boolean with a number.
            let next_operator = self.peek().and_then(|(token, _)| super::parse::operator(token));
            if power == COMPARISON_POWER
                && next_operator.is_some_and(|(_, power)| power == COMPARISON_POWER)
            {
                return Err("comparisons cannot be chained: join them with `and`".into());
            }
        }
        Ok(left)
    }

    fn operand(&mut self, depth: usize) -> Result<Node, String> {
        let Some((token, _)) = self.tokens.get(self.at).cloned() else {
            return Err("the expression ends too early".into());
        };
        self.at += 1;
        match token {
            Token::Number(number) => Ok(Node::Number(number)),
            Token::Text(text) => Ok(Node::Text(text)),
            Token::Quoted(name) => Ok(self.column(&name)),
            Token::Word(word) if word == "not" => {
                Ok(Node::Not(Box::new(self.expression(COMPARISON_POWER, depth + 1)?)))
            }
            Token::Word(word) if self.accept("(") => self.call(&word, depth),
            Token::Word(word) if word == "and" || word == "or" => {
                Err(format!("{word:?} needs a left operand"))
            }
            Token::Word(word) => Ok(self.column(&word)),
            Token::Symbol("-") => {
                Ok(Node::Negative(Box::new(self.expression(NEGATION_POWER, depth + 1)?)))
            }
            Token::Symbol("(") => {
                let inside = self.expression(0, depth + 1)?;
                self.expect(")")?;
                Ok(inside)
            }
            Token::Symbol(symbol) => Err(format!("found {symbol:?} where a value is expected")),
        }
    }

    fn column(&mut self, name: &str) -> Node {
        Node::Column(push_unique_column(&mut self.columns, name.trim()))
    }

    fn call(&mut self, name: &str, depth: usize) -> Result<Node, String> {
        let signature = Signature::from_name(name)?;
        let mut arguments = Vec::new();
        if !self.accept(")") {
            loop {
                arguments.push(self.expression(0, depth + 1)?);
                if !self.accept(",") {
                    break;
                }
            }
            self.expect(")")?;
        }
        Ok(Node::Call(signature.check(&arguments)?, arguments))
    }
}

/// Binding power (precedence) of the comparison operators. A higher power binds more tightly.
const COMPARISON_POWER: u8 = 3;
/// Binding power of the unary minus.
const NEGATION_POWER: u8 = 6;

/// The operator of a token and how tightly it binds.
fn operator(token: &Token) -> Option<(Operator, u8)> {
    Some(match token {
        // `decisive` is the operand value that determines the result regardless of the other operand.
        Token::Word(word) if word == "or" => (Operator::Logic { decisive: true }, 1),
        Token::Word(word) if word == "and" => (Operator::Logic { decisive: false }, 2),
        Token::Symbol("==") => (Operator::Equal { same: true }, COMPARISON_POWER),
        Token::Symbol("!=") => (Operator::Equal { same: false }, COMPARISON_POWER),
        Token::Symbol("<") => (Operator::Order(Ordering::is_lt), COMPARISON_POWER),
        Token::Symbol("<=") => (Operator::Order(Ordering::is_le), COMPARISON_POWER),
        Token::Symbol(">") => (Operator::Order(Ordering::is_gt), COMPARISON_POWER),
        Token::Symbol(">=") => (Operator::Order(Ordering::is_ge), COMPARISON_POWER),
        Token::Symbol("+") => (Operator::Arithmetic(|a, b| a + b), 4),
        Token::Symbol("-") => (Operator::Arithmetic(|a, b| a - b), 4),
        Token::Symbol("*") => (Operator::Arithmetic(|a, b| a * b), 5),
        Token::Symbol("/") => (Operator::Arithmetic(|a, b| a / b), 5),
        _ => return None,
    })
}

fn describe_token(token: &Token) -> String {
    match token {
        Token::Number(number) => number.to_string(),
        Token::Text(text) => format!("'{text}'"),
        Token::Word(word) => word.clone(),
        Token::Quoted(name) => format!("`{name}`"),
        Token::Symbol(symbol) => format!("{symbol:?}"),
    }
}
