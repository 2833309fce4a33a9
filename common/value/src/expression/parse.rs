//! A precedence-climbing parser, with R's operators and their precedence.

use super::Dialect;
use super::tokens::{Located, Token, tokenise};
use super::tree::{Expression, Node};

/// Maximum nesting depth.
const MAX_DEPTH: usize = 64;

/// Maximum number of operators in a formula. It bounds the recursion depth over a sum of terms.
const MAX_FORMULA_OPERATORS: usize = 400;

/// Binding power (precedence) of the comparison operators. A higher power binds more tightly.
const COMPARISON_POWER: u8 = 3;
/// Binding power of `%in%` and `:`.
const MEMBERSHIP_POWER: u8 = 6;
/// Binding power of the unary minus.
const NEGATION_POWER: u8 = 7;

pub(super) fn parse(text: &str, dialect: Dialect) -> Result<Expression, String> {
    let mut parser = Parser { tokens: tokenise(text, dialect)?, at: 0, operators: 0, dialect };
    let root = parser.expression(0, 0)?;
    let Some(Located { token, position, .. }) = parser.tokens.get(parser.at) else {
        return Ok(root);
    };
    let remedy = match token {
        Token::Symbol("=") => "; compare with ==",
        Token::Symbol(_) => "",
        _ => "; expected an operator such as +",
    };
    Err(format!("unexpected {} at character {position}{remedy}", token.describe()))
}

struct Parser {
    tokens: Vec<Located>,
    /// The index of the next token.
    at: usize,
    /// The number of binary operators so far.
    operators: usize,
    dialect: Dialect,
}

impl Parser {
    fn peek(&self, ahead: usize) -> Option<&Token> {
        self.tokens.get(self.at + ahead).map(|located| &located.token)
    }

    fn accept(&mut self, symbol: &'static str) -> bool {
        let found = self.peek(0) == Some(&Token::Symbol(symbol));
        self.at += usize::from(found);
        found
    }

    fn close_parenthesis(&mut self) -> Result<(), String> {
        if self.accept(")") {
            return Ok(());
        }
        Err(match self.tokens.get(self.at) {
            Some(next) => format!("\")\" is missing before character {}", next.position),
            None => "\")\" is missing at the end".into(),
        })
    }

    /// Places a node that reaches from the token `first` to the last one consumed, and is known by the token `main`.
    fn locate(&self, first: usize, main: usize, node: Node) -> Expression {
        let span = self.tokens[first].span.start..self.tokens[self.at - 1].span.end;
        Expression { position: self.tokens[main].position, span, node }
    }

    /// Parses an expression whose operators have a binding power of at least `min_power`.
    fn expression(&mut self, min_power: u8, depth: usize) -> Result<Expression, String> {
        let first = self.at;
        let mut left = self.operand(depth)?;
        let next_operator = |parser: &Self| parser.peek(0).and_then(find_operator);
        while let Some((symbol, power)) = next_operator(self).filter(|next| next.1 >= min_power) {
            let main = self.at;
            self.at += 1;
            self.operators += 1;
            if self.dialect == Dialect::Formula && self.operators > MAX_FORMULA_OPERATORS {
                return Err(format!("it has more than {MAX_FORMULA_OPERATORS} operators"));
            }
            let right = match symbol {
                "%in%" => self.operand(depth + 1)?,
                // As in R, `a^b^c` is `a^(b^c)`.
                "^" => self.expression(power, depth + 1)?,
                _ => self.expression(power + 1, depth + 1)?,
            };
            left = self.locate(first, main, Node::Binary(symbol, Box::new(left), Box::new(right)));
            // `a < b < c` would compare a boolean with a number.
            if power == COMPARISON_POWER && next_operator(self).is_some_and(|next| next.1 == power)
            {
                return Err("comparisons cannot be chained: join them with `and`".into());
            }
        }
        Ok(left)
    }

    fn operand(&mut self, depth: usize) -> Result<Expression, String> {
        if depth > MAX_DEPTH {
            return Err(format!("the expression is nested more than {MAX_DEPTH} levels deep"));
        }
        let (first, is_formula) = (self.at, self.dialect == Dialect::Formula);
        let Some(Located { token, position, .. }) = self.tokens.get(first).cloned() else {
            return Err("the expression ends too early".into());
        };
        self.at += 1;
        // A formula may have columns named `not`, `and` and `or`.
        let is_operand_next = self.peek(0).is_some_and(
            |next| !matches!(next, Token::Symbol(symbol) if !matches!(*symbol, "(" | "!")),
        );
        let node = match token {
            Token::Number(number) => Node::Number(number),
            Token::Text(text) => Node::Text(text),
            Token::Quoted(name) => Node::Name(name),
            Token::Word(word) if word == "not" && (is_operand_next || !is_formula) => {
                self.negated_condition(depth)?
            }
            Token::Symbol("!") => self.negated_condition(depth)?,
            Token::Word(word) if self.accept("(") => Node::Call(word, self.arguments(depth)?),
            Token::Word(word) if !is_formula && (word == "and" || word == "or") => {
                return Err(format!("{word:?} needs a left operand"));
            }
            Token::Word(word) if is_formula && word == "." => Node::Dot,
            Token::Word(word) => Node::Name(word),
            Token::Symbol("-") => {
                Node::Negation(Box::new(self.expression(NEGATION_POWER, depth + 1)?))
            }
            Token::Symbol("(") => {
                let inside = self.expression(0, depth + 1)?;
                return self.close_parenthesis().map(|()| inside);
            }
            Token::Symbol(symbol) => {
                return Err(format!(
                    "found {symbol:?} at character {position} where a value is expected"
                ));
            }
        };
        Ok(self.locate(first, first, node))
    }

    fn negated_condition(&mut self, depth: usize) -> Result<Node, String> {
        Ok(Node::Call("!".to_owned(), vec![(None, self.expression(COMPARISON_POWER, depth + 1)?)]))
    }

    fn arguments(&mut self, depth: usize) -> Result<Vec<(Option<String>, Expression)>, String> {
        let mut arguments = Vec::new();
        while arguments.is_empty() || self.accept(",") {
            arguments.push((self.argument_name(), self.expression(0, depth + 1)?));
        }
        self.close_parenthesis().map(|()| arguments)
    }

    /// Consumes the start of an argument `name = value`, and returns the name. It may be a text or a number, as in
    /// `recode(x, -9 = NA)`.
    fn argument_name(&mut self) -> Option<String> {
        let (name, length) = match (self.peek(0)?, self.peek(1)?) {
            (Token::Word(name) | Token::Text(name) | Token::Quoted(name), _) => (name.clone(), 1),
            (Token::Number(number), _) => (number.to_string(), 1),
            (Token::Symbol("-"), Token::Number(number)) => ((-number).to_string(), 2),
            _ => return None,
        };
        (self.peek(length) == Some(&Token::Symbol("="))).then(|| {
            self.at += length + 1;
            name
        })
    }
}

/// The operator of a token and how tightly it binds.
fn find_operator(token: &Token) -> Option<(&'static str, u8)> {
    let symbol = match token {
        Token::Word(word) if word == "or" => "|",
        Token::Word(word) if word == "and" => "&",
        Token::Symbol(symbol) => *symbol,
        _ => return None,
    };
    let power = match symbol {
        "~" => 0,
        "|" => 1,
        "&" => 2,
        "==" | "!=" | "<" | "<=" | ">" | ">=" => COMPARISON_POWER,
        "+" | "-" => 4,
        "*" | "/" => 5,
        "%in%" | ":" => MEMBERSHIP_POWER,
        "^" => NEGATION_POWER + 1,
        _ => return None,
    };
    Some((symbol, power))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the text with parentheses around every operation.
    fn bracket(text: &str, expression: &Expression) -> String {
        let parts: Vec<String> =
            expression.children().into_iter().map(|child| bracket(text, child)).collect();
        match &expression.node {
            Node::Binary(symbol, ..) => format!("({})", parts.join(&format!(" {symbol} "))),
            Node::Negation(_) => format!("(-{})", parts.concat()),
            Node::Call(function, _) => format!("{function}({})", parts.join(", ")),
            _ => text[expression.span.clone()].to_owned(),
        }
    }

    #[test]
    fn operators_bind_as_in_r() {
        for (text, expected) in [
            ("y ~ x^2^3", "(y ~ (x ^ (2 ^ 3)))"),
            ("y ~ a*b:c - 1", "(y ~ ((a * (b : c)) - 1))"),
            ("-x**2 + 1e-3-3", "(((-(x ^ 2)) + 1e-3) - 3)"),
            ("not a > 1 or 2 * b %in% c(1) & é", "(!((a > 1)) | ((2 * (b %in% c(1))) & é))"),
            ("30day ~ not + or + (1e3x)", "(30day ~ ((not + or) + 1e3x))"),
        ] {
            assert_eq!(bracket(text, &parse(text, Dialect::Formula).unwrap()), expected);
        }
        assert!(parse("a ~ b", Dialect::Derived).is_err());
        assert!(parse(&["a"; 402].join("+"), Dialect::Formula).is_err());
    }
}
