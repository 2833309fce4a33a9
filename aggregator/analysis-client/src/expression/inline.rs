//! Finds the derived variables that a formula writes out, such as `I(weight/height^2)` or the time in
//! `Surv(exit - entry, died)`. The parsers of formulas then see a column that is named after its expression.
//!
//! Arithmetic on one column with constants is left as it is, because agencies with older software can compute that.

use std::ops::Range;

use anyhow::{Result, anyhow, ensure};
use tributary_value::expression::{Dialect, Function, Syntax};

use super::quantity::numeric_constant;
use super::syntax::{Expression, Node, parse_expression};

/// Maximum length of a column's name in a query, in bytes.
const MAX_NAME_BYTES: usize = 256;

/// Maximum depth of the parentheses that are searched. The formula's parser refuses deeper ones.
const MAX_DEPTH: usize = 32;

/// An expression within a formula.
pub(super) struct Inline {
    /// Its bytes in the formula.
    pub range: Range<usize>,
    /// The name of its column, which is the expression as a call.
    pub name: String,
}

/// Returns the expressions of a regression's formula, in order.
pub(super) fn find(formula: &str) -> Result<Vec<Inline>> {
    Search { formula, names_event_by_level: false, found: Vec::new() }.run()
}

/// Returns the expressions of one variable, such as a subgroup's.
pub(super) fn find_in_variable(text: &str) -> Result<Vec<Inline>> {
    let mut search = Search { formula: text, names_event_by_level: false, found: Vec::new() };
    search.search_value(text, 0).map(|()| search.found)
}

/// Returns the formula of survival curves or rates with each expression as a name in backquotes.
pub(crate) fn quote_expressions(formula: &str) -> Result<String> {
    let mut text = formula.to_owned();
    let found = Search { formula, names_event_by_level: true, found: Vec::new() }.run()?;
    for Inline { range, name } in found.into_iter().rev() {
        text.replace_range(range, &format!("`{}`", name.replace('`', "``")));
    }
    Ok(text)
}

/// Whether a column's name is an expression, as those of [`Inline`] are.
pub(super) fn is_expression(name: &str) -> bool {
    as_call(name).is_some() && Syntax::parse(name, Dialect::Derived).is_ok()
}

/// Replaces each run of white space outside quotes by one space.
pub(super) fn collapse_spaces(text: &str) -> String {
    let (mut collapsed, mut quote) = (String::new(), None);
    for letter in text.trim().chars() {
        let is_space = quote.is_none() && letter.is_whitespace();
        quote = next_quote(quote, letter);
        if !(is_space && collapsed.ends_with(' ')) {
            collapsed.push(if is_space { ' ' } else { letter });
        }
    }
    collapsed
}

struct Search<'a> {
    formula: &'a str,
    /// Whether the event of `Surv` can only be a column, or `column == level` with a level that needs no quotes.
    names_event_by_level: bool,
    found: Vec<Inline>,
}

impl<'a> Search<'a> {
    fn run(mut self) -> Result<Vec<Inline>> {
        if let [left, right] = split(self.formula, '~')[..] {
            self.search_value(left, 0)?;
            self.search_terms(right, 0)?;
        }
        Ok(self.found)
    }

    /// Searches terms, whose operators build a model and are not arithmetic.
    fn search_terms(&mut self, text: &'a str, depth: usize) -> Result<()> {
        for group in outer_groups(text).into_iter().filter(|_| depth < MAX_DEPTH) {
            let before = text[..group.start].trim_end();
            let start = before.trim_end_matches(is_name_character).len();
            if start == before.len() {
                self.search_terms(&text[group.start + 1..group.end - 1], depth + 1)?;
            } else {
                self.search_value(&text[start..group.end], depth + 1)?;
            }
        }
        Ok(())
    }

    /// Searches a part that stands for one value of each row.
    fn search_value(&mut self, text: &'a str, depth: usize) -> Result<()> {
        let text = text.trim();
        let Some((function, inside)) = as_call(text).filter(|_| depth < MAX_DEPTH) else {
            return self.consider(text);
        };
        let arguments = split(inside, ',');
        let has_labels =
            arguments.iter().any(|argument| argument.trim_start().starts_with("labels"));
        let values = match function {
            "Surv" | "strata" => arguments,
            "C" | "factor" | "as.factor" | "relevel" | "ns" | "rcs" if !has_labels => {
                arguments[..1].to_vec()
            }
            "offset" => as_call(inside.trim()).map(|(_, exposure)| exposure).into_iter().collect(),
            _ if Function::exists(function, Dialect::Derived) => return self.consider(text),
            _ => Vec::new(),
        };
        for (index, value) in values.iter().map(|value| without_argument_name(value)).enumerate() {
            let is_event =
                self.names_event_by_level && function == "Surv" && index + 1 == values.len();
            if !is_event {
                self.search_value(value, depth + 1)?;
            } else if !is_event_level(value.trim()) {
                self.add(value.trim())?;
            }
        }
        Ok(())
    }

    fn consider(&mut self, text: &'a str) -> Result<()> {
        if parse_expression(text).is_ok_and(|parsed| is_arithmetic_on_one_column(&parsed)) {
            Ok(())
        } else {
            self.add(text)
        }
    }

    /// Records an expression. `text` is a part of the formula.
    fn add(&mut self, text: &'a str) -> Result<()> {
        let start = text.as_ptr().addr() - self.formula.as_ptr().addr();
        match Syntax::parse(text, Dialect::Derived) {
            Ok(syntax) if !syntax.columns.is_empty() => {}
            Err(problem) if text.contains(['(', '&', '|', '!']) => {
                return Err(anyhow!("the formula is malformed in {text}: {problem}"));
            }
            // The formula's own parser explains what is wrong with a constant or an unusual name.
            _ => return Ok(()),
        }
        let name = collapse_spaces(text);
        let name = if as_call(&name).is_some() { name } else { format!("I({name})") };
        ensure!(
            name.len() <= MAX_NAME_BYTES,
            "{name} is too long for the name of a term; give it a name with --derive \"NAME = EXPRESSION\""
        );
        self.found.push(Inline { range: start..start + text.len(), name });
        Ok(())
    }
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
            (Node::Name(_), "==" | "!=", Node::Text(_)) => true,
            (_, "+" | "-" | "*" | "/", _) if is_constant(left) => {
                is_arithmetic_on_one_column(right)
            }
            _ => is_constant(right) && is_arithmetic_on_one_column(left),
        },
        Node::Number(_) | Node::Text(_) | Node::Dot => false,
    }
}

/// Whether an event is a column, or a column that is compared with a level.
fn is_event_level(text: &str) -> bool {
    let text =
        as_call(text).filter(|(function, _)| *function == "I").map_or(text, |(_, inside)| inside);
    let (column, level) = match split(text, '=')[..] {
        [column] => (column, ""),
        [column, "", level] => (column, level),
        _ => return false,
    };
    let is_column = matches!(parse_expression(column), Ok(Expression { node: Node::Name(_), .. }));
    is_column && unquoted(level).all(|(_, letter)| !matches!(letter, '&' | '|'))
}

/// Returns the value of an argument that may be written as `name = value`.
fn without_argument_name(argument: &str) -> &str {
    let rest = argument.trim_start().trim_start_matches(is_name_character).trim_start();
    rest.strip_prefix('=').filter(|value| !value.starts_with('=')).unwrap_or(argument)
}

/// Returns the function and the text between its parentheses, if the text is one call.
fn as_call(text: &str) -> Option<(&str, &str)> {
    let group = outer_groups(text).into_iter().next().filter(|group| group.end == text.len())?;
    let function = text[..group.start].trim_end();
    let is_name =
        !function.is_empty() && function != "not" && function.chars().all(is_name_character);
    is_name.then(|| (function, &text[group.start + 1..group.end - 1]))
}

/// Returns the outermost pairs of parentheses.
fn outer_groups(text: &str) -> Vec<Range<usize>> {
    let (mut groups, mut open) = (Vec::new(), Vec::new());
    for (index, letter) in unquoted(text) {
        match letter {
            '(' => open.push(index),
            ')' => {
                groups.extend(open.pop().filter(|_| open.is_empty()).map(|start| start..index + 1))
            }
            _ => {}
        }
    }
    groups
}

/// Splits at the separators outside quotes and parentheses.
fn split(text: &str, separator: char) -> Vec<&str> {
    let (mut parts, mut start, mut depth) = (Vec::new(), 0, 0);
    for (index, letter) in unquoted(text) {
        depth += i32::from(letter == '(') - i32::from(letter == ')');
        if letter == separator && depth == 0 {
            parts.push(&text[start..index]);
            start = index + 1;
        }
    }
    parts.push(&text[start..]);
    parts
}

/// Iterates over the characters outside quotes, with their byte offsets.
fn unquoted(text: &str) -> impl Iterator<Item = (usize, char)> {
    let mut quote = None;
    text.char_indices().filter(move |(_, letter)| {
        let was_outside = quote.is_none();
        quote = next_quote(quote, *letter);
        was_outside && quote.is_none()
    })
}

/// Returns the quotation mark that is open after a character.
fn next_quote(open: Option<char>, letter: char) -> Option<char> {
    match open {
        Some(quote) => (quote != letter).then_some(quote),
        None => matches!(letter, '`' | '\'' | '"').then_some(letter),
    }
}

fn is_name_character(letter: char) -> bool {
    letter.is_alphanumeric() || matches!(letter, '_' | '.')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_expressions_beyond_one_column_become_variables() {
        let cases: [(&str, &[&str]); 7] = [
            (
                "log(y + 1) ~ I(age > 65) * C(k, ref='a(') + I(2/x) + `max(t)` + offset(log(t/7))",
                &[],
            ),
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
            ("cbind(a, b) ~ poly(a * b, 2) + (1 | site)", &[]),
        ];
        for (formula, expected) in cases {
            let names: Vec<String> =
                find(formula).unwrap().into_iter().map(|found| found.name).collect();
            assert_eq!(names, expected, "{formula}");
            assert!(names.iter().all(|name| is_expression(name)));
        }
        let error = find("y ~ cut(age, c(1, 2) c(3))").err().unwrap().to_string();
        assert!(error.contains("malformed in cut(age"), "{error}");
    }

    #[test]
    fn curves_keep_an_event_level_without_quotes() {
        for formula in
            ["Surv(days/7, status == no-show) ~ I(age > 65)", "Surv(t, I(s == 'a|b')) ~ 1"]
        {
            assert_eq!(quote_expressions(formula).unwrap(), formula);
        }
        assert_eq!(
            quote_expressions("Surv(`last day` - entry, s >= 2) ~ addNA(k)").unwrap(),
            "Surv(`I(``last day`` - entry)`, `I(s >= 2)`) ~ `addNA(k)`"
        );
    }
}
