//! The syntax tree that every dialect is parsed into. It records what was written, and gives names no meaning.

use std::ops::Range;

use super::Dialect;

/// A node of the syntax tree, with its place in the text.
#[derive(Debug, Clone)]
pub struct Expression {
    /// The 1-based position, in characters, of its operator or else of its first token.
    pub position: usize,
    /// Its bytes in the text, without enclosing parentheses.
    pub span: Range<usize>,
    /// What it is.
    pub node: Node,
}

/// The forms of an expression.
#[derive(Debug, Clone)]
pub enum Node {
    /// A plain word, or a name in backquotes.
    Name(String),
    /// A finite number without a sign.
    Number(f64),
    /// A text in quotes.
    Text(String),
    /// `.`, which in a formula stands for all other columns.
    Dot,
    /// `-a`.
    Negation(Box<Expression>),
    /// An operator, as R spells it, with its operands.
    Binary(&'static str, Box<Expression>, Box<Expression>),
    /// A function with its arguments. One that is written as `name = value` has that name. `not a` is a call of `!`.
    Call(String, Vec<(Option<String>, Expression)>),
}

impl Expression {
    /// Parses a text.
    ///
    /// # Errors
    /// A description of the error and its position.
    pub fn parse(text: &str, dialect: Dialect) -> Result<Self, String> {
        super::parse::parse(text, dialect)
    }

    /// Returns another node at this place.
    #[must_use]
    pub fn with_node(&self, node: Node) -> Self {
        Self { position: self.position, span: self.span.clone(), node }
    }

    /// Returns the operands or arguments.
    pub fn children(&self) -> Vec<&Self> {
        match &self.node {
            Node::Name(_) | Node::Number(_) | Node::Text(_) | Node::Dot => Vec::new(),
            Node::Negation(inner) => vec![inner],
            Node::Binary(_, left, right) => vec![left, right],
            Node::Call(_, arguments) => arguments.iter().map(|(_, value)| value).collect(),
        }
    }

    /// Like [`Self::children`], for changing them.
    pub fn children_mut(&mut self) -> Vec<&mut Self> {
        match &mut self.node {
            Node::Name(_) | Node::Number(_) | Node::Text(_) | Node::Dot => Vec::new(),
            Node::Negation(inner) => vec![inner],
            Node::Binary(_, left, right) => vec![left, right],
            Node::Call(_, arguments) => arguments.iter_mut().map(|(_, value)| value).collect(),
        }
    }

    /// Appends the names that `names` lacks, and returns whether the expression contains `.`.
    pub fn collect_columns(&self, names: &mut Vec<String>) -> bool {
        if let Node::Name(name) = &self.node
            && !names.contains(name)
        {
            names.push(name.clone());
        }
        let is_dot = matches!(self.node, Node::Dot);
        self.children().iter().fold(is_dot, |has_dot, child| has_dot | child.collect_columns(names))
    }
}
