//! A precedence-climbing parser for expressions.

use super::functions::Signature;
use super::tokens::{Token, tokenise};
use super::{Arithmetic, Comparison, DerivedFunction, Dialect, Function, Node, Operator, Syntax};

/// Maximum nesting depth.
const MAX_DEPTH: usize = 64;

/// Binding power (precedence) of the comparison operators. A higher power binds more tightly.
const COMPARISON_POWER: u8 = 3;
/// Binding power of `%in%`, which is above that of `*` as in R.
const MEMBERSHIP_POWER: u8 = 6;
/// Binding power of the unary minus.
const NEGATION_POWER: u8 = 7;

pub(super) fn parse(text: &str, dialect: Dialect) -> Result<Syntax, String> {
    let mut parser =
        Parser { tokens: tokenise(text, dialect)?, at: 0, columns: Vec::new(), dialect };
    let root = parser.expression(0, 0)?;
    match parser.peek() {
        None => Ok(Syntax { root, columns: parser.columns }),
        Some((Token::Symbol("="), at)) => {
            Err(format!("unexpected \"=\" at character {at}; compare with =="))
        }
        Some((token, at)) => Err(format!("unexpected {} at character {at}", token.describe())),
    }
}

struct Parser {
    tokens: Vec<(Token, usize)>,
    /// The index of the next token.
    at: usize,
    columns: Vec<String>,
    dialect: Dialect,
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
        if min_power <= MEMBERSHIP_POWER && self.accept("%in%") {
            left = membership(left, self.operand(depth + 1)?);
        }
        while let Some((operator, power)) = self.peek().and_then(|(token, _)| find_operator(token))
        {
            if power < min_power {
                break;
            }
            self.at += 1;
            // As in R, `a^b^c` is `a^(b^c)`.
            let is_left_associative = operator != Operator::Arithmetic(Arithmetic::Power);
            let right = self.expression(power + u8::from(is_left_associative), depth + 1)?;
            left = Node::Binary(operator, Box::new(left), Box::new(right));
            // `a < b < c` would compare a boolean with a number.
            let next_operator = self.peek().and_then(|(token, _)| find_operator(token));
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
            Token::Word(word) if word == "not" => self.negated_condition(depth),
            Token::Symbol("!") => self.negated_condition(depth),
            Token::Word(word) if self.accept("(") => self.call(&word, depth),
            Token::Word(word) if word == "and" || word == "or" => {
                Err(format!("{word:?} needs a left operand"))
            }
            Token::Word(word) => Ok(self.constant(&word).unwrap_or_else(|| self.column(&word))),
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

    fn negated_condition(&mut self, depth: usize) -> Result<Node, String> {
        Ok(Node::Not(Box::new(self.expression(COMPARISON_POWER, depth + 1)?)))
    }

    fn constant(&self, word: &str) -> Option<Node> {
        match word {
            _ if self.dialect == Dialect::Mapping => None,
            "NA" => Some(Node::Missing),
            "TRUE" => Some(Node::Boolean(true)),
            "FALSE" => Some(Node::Boolean(false)),
            "Inf" => Some(Node::Number(f64::INFINITY)),
            _ => None,
        }
    }

    fn column(&mut self, name: &str) -> Node {
        let name = name.trim();
        Node::Column(self.columns.iter().position(|known| known == name).unwrap_or_else(|| {
            self.columns.push(name.to_owned());
            self.columns.len() - 1
        }))
    }

    fn call(&mut self, name: &str, depth: usize) -> Result<Node, String> {
        let signature = Signature::from_name(name, self.dialect)?;
        let mut arguments = Vec::new();
        if !self.accept(")") {
            loop {
                let name = self.argument_name();
                let value = self.expression(0, depth + 1)?;
                arguments.push(match name {
                    Some(name) => Node::Named(name, Box::new(value)),
                    None => value,
                });
                if !self.accept(",") {
                    break;
                }
            }
            self.expect(")")?;
        }
        Ok(Node::Call(signature.check(&arguments)?, arguments))
    }

    /// Consumes the start of an argument `name = value`, and returns the name. It may be a text or a number, as in
    /// `recode(x, -9 = NA)`.
    fn argument_name(&mut self) -> Option<String> {
        let (name, length) = match self.tokens.get(self.at..)? {
            [(Token::Word(name) | Token::Text(name) | Token::Quoted(name), _), ..] => {
                (name.clone(), 1)
            }
            [(Token::Number(number), _), ..] => (number.to_string(), 1),
            [(Token::Symbol("-"), _), (Token::Number(number), _), ..] => ((-number).to_string(), 2),
            _ => return None,
        };
        let is_name = matches!(self.tokens.get(self.at + length), Some((Token::Symbol("="), _)));
        is_name.then(|| {
            self.at += length + 1;
            name
        })
    }
}

/// Returns R's `value %in% list`, which unlike `in` is false for a missing value.
fn membership(value: Node, list: Node) -> Node {
    let mut arguments = vec![value];
    match list {
        Node::Call(Function::Derived(DerivedFunction::List), items) => arguments.extend(items),
        item => arguments.push(item),
    }
    Node::Call(Function::Coalesce, vec![Node::Call(Function::In, arguments), Node::Boolean(false)])
}

/// The operator of a token and how tightly it binds.
fn find_operator(token: &Token) -> Option<(Operator, u8)> {
    let compare = |comparison| (Operator::Compare(comparison), COMPARISON_POWER);
    let spelling = match token {
        Token::Word(word) => word.as_str(),
        Token::Symbol(symbol) => symbol,
        _ => return None,
    };
    Some(match spelling {
        "or" | "|" => (Operator::Logic { decisive: true }, 1),
        "and" | "&" => (Operator::Logic { decisive: false }, 2),
        "==" => compare(Comparison::Equal),
        "!=" => compare(Comparison::Different),
        "<" => compare(Comparison::Less),
        "<=" => compare(Comparison::AtMost),
        ">" => compare(Comparison::Greater),
        ">=" => compare(Comparison::AtLeast),
        "+" => (Operator::Arithmetic(Arithmetic::Add), 4),
        "-" => (Operator::Arithmetic(Arithmetic::Subtract), 4),
        "*" => (Operator::Arithmetic(Arithmetic::Multiply), 5),
        "/" => (Operator::Arithmetic(Arithmetic::Divide), 5),
        "^" => (Operator::Arithmetic(Arithmetic::Power), NEGATION_POWER + 1),
        _ => return None,
    })
}
