//! Replaces the derived variables that a formula writes out, such as `I(weight/height^2)` or the time in
//! `Surv(exit - entry, died)`, by columns that are named after their expressions.
//!
//! Arithmetic on one column with constants is left as it is, because agencies with older software can compute that.

use anyhow::{Result, anyhow, ensure};
use tributary_value::expression::tree::{Expression, Node};
use tributary_value::expression::{Dialect, Function, Syntax};

use super::text::{abbreviate, normalise, numeric_constant};

/// Maximum length of a column's name in a query, in bytes.
const MAX_NAME_BYTES: usize = 256;

/// Replaces the expressions in the syntax tree of one text.
pub(super) struct Inliner<'a> {
    text: &'a str,
    /// The name of the first expression that was replaced.
    pub first: Option<String>,
}

impl<'a> Inliner<'a> {
    pub fn new(text: &'a str) -> Self {
        Self { text, first: None }
    }

    /// Searches terms, whose operators build a model and are not arithmetic.
    pub fn terms(&mut self, terms: &mut Expression) -> Result<()> {
        if is_call(terms) {
            return self.value(terms);
        }
        terms.children_mut().into_iter().try_for_each(|term| self.terms(term))
    }

    /// Searches a part that stands for one value of each row.
    pub fn value(&mut self, value: &mut Expression) -> Result<()> {
        if is_arithmetic_on_one_column(value) {
            return Ok(());
        }
        let Node::Call(function, arguments) = &mut value.node else { return self.column(value) };
        let has_labels = arguments.iter().any(|(name, _)| name.as_deref() == Some("labels"));
        let count = match function.as_str() {
            "Surv" | "strata" => arguments.len(),
            "C" | "factor" | "as.factor" | "relevel" | "ns" | "rcs" if !has_labels => 1,
            "offset" => return arguments.iter_mut().try_for_each(|(_, inner)| self.offset(inner)),
            name if name == "!" || Function::exists(name, Dialect::Derived) => {
                return self.column(value);
            }
            _ => 0,
        };
        arguments.iter_mut().take(count).try_for_each(|(_, inner)| self.value(inner))
    }

    /// Makes an expression a column, unless it is one.
    pub fn column(&mut self, value: &mut Expression) -> Result<()> {
        if matches!(value.node, Node::Name(_) | Node::Dot) {
            return Ok(());
        }
        let text = normalise(&self.text[value.span.clone()]);
        let syntax = Syntax::parse(&text, Dialect::Derived).map_err(|problem| {
            anyhow!("the formula is malformed in {}: {problem}", abbreviate(&text))
        })?;
        // The resolution of the formula explains what is wrong with a constant.
        if !syntax.columns.is_empty() {
            value.node = self.name(if is_call(value) { text } else { format!("I({text})") })?;
        }
        Ok(())
    }

    /// Writes an offset as the logarithm of an exposure.
    fn offset(&mut self, offset: &mut Expression) -> Result<()> {
        if let Node::Call(function, arguments) = &mut offset.node
            && function.trim_start_matches("np.") == "log"
        {
            return arguments.iter_mut().try_for_each(|(_, exposure)| self.value(exposure));
        }
        let exposure = self.name(format!("exp({})", normalise(&self.text[offset.span.clone()])))?;
        offset.node = Node::Call("log".to_owned(), vec![(None, offset.with_node(exposure))]);
        Ok(())
    }

    fn name(&mut self, name: String) -> Result<Node> {
        ensure!(
            name.len() <= MAX_NAME_BYTES,
            "{} is too long for the name of a term; give it a name with --derive \"NAME = EXPRESSION\"",
            abbreviate(&name)
        );
        self.first.get_or_insert_with(|| name.clone());
        Ok(Node::Name(name))
    }
}

/// Whether a column's name is an expression, as those of [`Inliner`] are.
pub(super) fn is_expression(name: &str) -> bool {
    Expression::parse(name, Dialect::Derived).is_ok_and(|tree| is_call(&tree))
        && Syntax::parse(name, Dialect::Derived).is_ok()
}

fn is_call(expression: &Expression) -> bool {
    matches!(&expression.node, Node::Call(function, _) if function != "!")
}

/// Whether an expression has one of the forms that `resolve_quantity` accepts.
fn is_arithmetic_on_one_column(expression: &Expression) -> bool {
    let is_constant = |operand: &Expression| numeric_constant(operand).is_some();
    match &expression.node {
        Node::Name(_) => true,
        Node::Negation(inner) => is_arithmetic_on_one_column(inner),
        Node::Call(function, arguments) => {
            matches!(
                function.trim_start_matches("np."),
                "I" | "log" | "log1p" | "log2" | "log10" | "sqrt"
            ) && matches!(&arguments[..], [(None, inner)] if is_arithmetic_on_one_column(inner))
        }
        Node::Binary(symbol, left, right) => match (&left.node, *symbol, &right.node) {
            (_, "&" | "|" | "%in%" | ":", _) => false,
            (Node::Name(_), "==" | "!=", Node::Text(_)) => true,
            (_, "+" | "-" | "*" | "/", _) if is_constant(left) => {
                is_arithmetic_on_one_column(right)
            }
            _ => is_constant(right) && is_arithmetic_on_one_column(left),
        },
        Node::Number(_) | Node::Text(_) | Node::Dot => false,
    }
}

#[cfg(test)]
mod tests {
    use super::super::syntax::parse;
    use super::*;

    #[test]
    fn only_expressions_beyond_one_column_become_variables() {
        let cases: [(&str, &[&str]); 8] = [
            ("log(y + 1) ~ I(age > 65) * C(k, ref='a(') + I(2/x) + `m(t)` + offset(log(t/7))", &[]),
            ("y ~ (a + I(w /\n h^2))^2 + addNA(k):é", &["I(w / h^2)", "addNA(k)"]),
            (
                "Surv(exit - entry, event = !is.na(d)) ~ strata(k, year(d))",
                &["I(exit - entry)", "I(!is.na(d))", "year(d)"],
            ),
            (
                "a > b ~ relevel(cut(x, c(0, 1, 2)), ref = 2) + ns(a/b, df = 3)",
                &["I(a > b)", "cut(x, c(0, 1, 2))", "I(a/b)"],
            ),
            ("y ~ offset(log(b - a)) + factor(k, levels=c(1, 2))", &["I(b - a)"]),
            (
                "y ~ factor(k, levels=c(1, 2), labels=c('a', 'b'))",
                &["factor(k, levels=c(1, 2), labels=c('a', 'b'))"],
            ),
            (
                "y ~ I(k %in% 1:3) + cut(T, -1:1, right=F) + offset(logtime)",
                &["I(k %in% c(1, 2, 3))", "cut(T, c(-1, 0, 1), right=FALSE)", "exp(logtime)"],
            ),
            ("cbind(a, b) ~ poly(a * b, 2) + (1 | site)", &[]),
        ];
        for (formula, expected) in cases {
            let ((left, right), mut names) = (parse(formula).unwrap(), Vec::new());
            left.collect_columns(&mut names);
            right.collect_columns(&mut names);
            names.retain(|name| is_expression(name));
            assert_eq!(names, expected, "{formula}");
        }
        let long = format!("y ~ I({}b)", "a + ".repeat(350));
        for (formula, expected) in [("y ~ cut(age)", "malformed in cut(age)"), (&long, "600 names")]
        {
            let error = parse(formula).unwrap_err().to_string();
            assert!(error.contains(expected) && error.len() < 300, "{error}");
        }
    }
}
