//! Gives the names in a syntax tree their meaning as functions, constants and columns of a row.

use super::functions::Signature;
use super::tree::{self, Expression};
use super::{Arithmetic, Comparison, DerivedFunction, Dialect, Function, Node, Operator};

pub(super) struct Resolver<'a> {
    pub text: &'a str,
    pub dialect: Dialect,
    /// The distinct columns so far.
    pub columns: Vec<String>,
}

impl Resolver<'_> {
    pub fn resolve(&mut self, expression: &Expression) -> Result<Node, String> {
        match &expression.node {
            tree::Node::Number(number) => Ok(Node::Number(*number)),
            tree::Node::Text(text) => Ok(Node::Text(text.clone())),
            tree::Node::Name(name) => Ok(self.name(name, expression)),
            tree::Node::Dot => Ok(self.name(".", expression)),
            tree::Node::Negation(inner) => Ok(Node::Negative(Box::new(self.resolve(inner)?))),
            tree::Node::Binary(symbol, left, right) => {
                binary(symbol, self.resolve(left)?, self.resolve(right)?)
            }
            tree::Node::Call(name, arguments) => self.call(name, arguments),
        }
    }

    fn name(&mut self, name: &str, expression: &Expression) -> Node {
        // A name in backquotes is always a column.
        match self.text.get(expression.span.clone()).filter(|_| self.dialect != Dialect::Mapping) {
            Some("NA") => Node::Missing,
            Some("TRUE") => Node::Boolean(true),
            Some("FALSE") => Node::Boolean(false),
            Some("Inf") => Node::Number(f64::INFINITY),
            _ => {
                let known = self.columns.iter().position(|known| known == name.trim());
                Node::Column(known.unwrap_or_else(|| {
                    self.columns.push(name.trim().to_owned());
                    self.columns.len() - 1
                }))
            }
        }
    }

    fn call(
        &mut self,
        name: &str,
        arguments: &[(Option<String>, Expression)],
    ) -> Result<Node, String> {
        if let ("!", [(_, condition)]) = (name, arguments) {
            return Ok(Node::Not(Box::new(self.resolve(condition)?)));
        }
        let (signature, mut nodes) = (Signature::from_name(name, self.dialect)?, Vec::new());
        for (name, value) in arguments {
            let value = self.resolve(value)?;
            nodes.push(match name {
                Some(name) => Node::Named(name.clone(), Box::new(value)),
                None => value,
            });
        }
        Ok(Node::Call(signature.check(&nodes)?, nodes))
    }
}

fn binary(symbol: &str, left: Node, right: Node) -> Result<Node, String> {
    let operator = match symbol {
        "%in%" => return Ok(membership(left, right)),
        "|" | "&" => Operator::Logic { decisive: symbol == "|" },
        "==" => Operator::Compare(Comparison::Equal),
        "!=" => Operator::Compare(Comparison::Different),
        "<" => Operator::Compare(Comparison::Less),
        "<=" => Operator::Compare(Comparison::AtMost),
        ">" => Operator::Compare(Comparison::Greater),
        ">=" => Operator::Compare(Comparison::AtLeast),
        "+" => Operator::Arithmetic(Arithmetic::Add),
        "-" => Operator::Arithmetic(Arithmetic::Subtract),
        "*" => Operator::Arithmetic(Arithmetic::Multiply),
        "/" => Operator::Arithmetic(Arithmetic::Divide),
        "^" => Operator::Arithmetic(Arithmetic::Power),
        _ => return Err(format!("{symbol} can be used only between the terms of a formula")),
    };
    Ok(Node::Binary(operator, Box::new(left), Box::new(right)))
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
