//! Matches the arguments of a call to their names, and reads those that must be constants.

use tributary_value::expression::{DerivedFunction, Function, Node};

/// Maximum length of the list that `seq` gives.
const MAX_SEQUENCE: usize = 200;

/// Matches arguments as R does: first by name, and then by position.
pub(super) fn bind<'a, const N: usize>(
    function: &str,
    arguments: &'a [Node],
    names: [&str; N],
) -> Result<[Option<&'a Node>; N], String> {
    let mut bound = [None; N];
    let mismatch = || format!("the arguments of {function} are {}", names.join(", "));
    for argument in arguments {
        if let Node::Named(name, value) = argument {
            let slot =
                names.iter().zip(&mut bound).find(|(known, slot)| *known == name && slot.is_none());
            *slot.ok_or_else(mismatch)?.1 = Some(&**value);
        }
    }
    for argument in arguments.iter().filter(|argument| !matches!(argument, Node::Named(..))) {
        *bound.iter_mut().find(|slot| slot.is_none()).ok_or_else(mismatch)? = Some(argument);
    }
    Ok(bound)
}

/// Returns the value of a number, which may have a sign or be infinite.
pub(super) fn constant(node: &Node) -> Option<f64> {
    match node {
        Node::Number(number) => Some(*number),
        Node::Negative(inner) => constant(inner).map(|number| 0.0 - number),
        _ => None,
    }
}

/// Returns the text of a constant that can name a level.
pub(super) fn literal(node: &Node) -> Option<String> {
    match node {
        Node::Text(text) => Some(text.trim().to_owned()),
        _ => constant(node).map(format_number),
    }
}

/// Returns the value of an optional `TRUE` or `FALSE`.
pub(super) fn flag(name: &str, node: Option<&Node>, default: bool) -> Result<bool, String> {
    match node {
        None => Ok(default),
        Some(Node::Boolean(truth)) => Ok(*truth),
        Some(_) => Err(format!("{name} must be TRUE or FALSE")),
    }
}

/// Returns the constants of `c(...)` or `seq(from, to, by)` as texts.
pub(super) fn list(name: &str, node: &Node) -> Result<Vec<String>, String> {
    let malformed =
        || format!("{name} must be a list of constants, such as c(1, 2, 3) or seq(0, 100, 10)");
    match node {
        Node::Call(Function::Derived(DerivedFunction::List | DerivedFunction::AsDate), items) => {
            let items = items
                .iter()
                .map(|item| literal(item).map_or_else(|| list(name, item), |text| Ok(vec![text])));
            Ok(items.collect::<Result<Vec<_>, _>>()?.concat())
        }
        Node::Call(Function::Derived(DerivedFunction::Sequence), arguments) => {
            let numbers =
                bind("seq", arguments, ["from", "to", "by"])?.map(|node| node.and_then(constant));
            let [Some(from), Some(to), Some(by)] = numbers else { return Err(malformed()) };
            let steps = ((to - from) / by + 1e-9).floor();
            if !(0.0..MAX_SEQUENCE as f64).contains(&steps) {
                return Err(format!("seq must give 1 to {MAX_SEQUENCE} numbers"));
            }
            // Twelve digits remove the rounding error of sums such as 0.1 + 0.2.
            let number = |step: usize| {
                format!("{:.11e}", from + by * step as f64).parse().unwrap_or(f64::NAN)
            };
            Ok((0..=steps as usize).map(number).map(format_number).collect())
        }
        _ => Err(malformed()),
    }
}

/// Formats a number as a level or a break.
pub(super) fn format_number(number: f64) -> String {
    number.to_string().replace("inf", "Inf")
}
