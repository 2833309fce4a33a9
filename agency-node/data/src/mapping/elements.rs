//! Applies missing-value codes and rules to each element of an array. The result depends on that row alone.

use super::missing::MissingCodes;
use super::rule::Rule;
use crate::source::widen_f32;
use crate::source::{Cell, Number, Row};

/// Returns the shape and elements of a cell. A text with up to two numbers may be a band such as `[90, 99]`, so it is an
/// array only if the cell `is_numeric` by its rule.
fn read(row: &Row, at: usize, is_numeric: bool) -> Option<(Vec<u32>, Vec<f32>)> {
    let mut elements = Vec::new();
    let shape = row.is_array(at).then(|| row.read_array(at, &mut elements))?.ok()?;
    (is_numeric || row.has_list(at) || elements.len() > 2).then_some((shape, elements))
}

/// Marks the elements of the cell `at` that equal a code as missing.
pub(super) fn clear_codes(codes: &MissingCodes, row: &mut Row, at: usize) {
    if let Some((shape, mut elements)) = read(row, at, false)
        && codes.clear_elements(&mut elements)
    {
        row.set_cleared_array(at, &shape, &elements);
    }
}

/// Like [`Rule::apply`], for each element of the arrays at `positions`. The other cells are the same for every element.
/// Returns the new shape and elements, or `None` if the rule is to be applied to the cells as they are.
pub(super) fn convert(
    rule: &Rule,
    (row, positions): (&Row, &[usize]),
    on_unlisted: impl FnOnce(&str),
) -> Option<(Vec<u32>, Vec<f32>)> {
    if !positions.iter().any(|at| row.is_array(*at)) || !rule.converts_elements() {
        return None;
    }
    if !rule.is_computed() && !rule.has_codes() {
        let (shape, mut elements) = read(row, *positions.first()?, !rule.only_renames())?;
        return rule.scale_elements(&mut elements).then_some((shape, elements));
    }
    let (mut cells, mut result) = (Row::default(), Row::default());
    result.start(row.line(), 1);
    rule.apply(row, positions, (&mut result, 0), |_| {});
    let needs_numbers = result.cell(0).is_invalid();
    // An expression may use a list's text, as in a search for a code.
    if rule.is_computed() && !needs_numbers && !positions.iter().any(|at| row.has_list(*at)) {
        return None;
    }
    let arrays: Vec<_> = positions
        .iter()
        .enumerate()
        .filter_map(|(input, at)| Some((input, read(row, *at, needs_numbers)?)))
        .collect();
    let (_, (shape, first)) = arrays.first()?;
    if arrays.iter().any(|(_, (other, _))| other != shape) {
        // An array without elements is invalid.
        return Some((Vec::new(), Vec::new()));
    }
    let inputs = Vec::from_iter(0..positions.len());
    cells.start(row.line(), inputs.len());
    inputs.iter().for_each(|input| cells.copy(*input, row, positions[*input]));
    let (mut converted, mut unlisted) = (Vec::with_capacity(first.len()), None);
    for index in 0..first.len() {
        for (at, (_, elements)) in &arrays {
            let element = elements.get(index).filter(|element| !element.is_nan());
            cells.set_cell(
                *at,
                element.map_or(Cell::Missing, |number| Cell::Real(as_written(*number))),
            );
        }
        result.start(row.line(), 1);
        rule.apply(&cells, &inputs, (&mut result, 0), |code| unlisted = Some(code.to_owned()));
        converted.push(match (result.number(0), result.cell(0)) {
            (Number::Finite(number), _) => number as f32,
            (Number::Missing, _) => f32::NAN,
            (Number::Invalid, Cell::Text(_)) => return None,
            (Number::Invalid, _) => f32::INFINITY,
        });
    }
    if let Some(code) = unlisted {
        on_unlisted(&code);
    }
    Some((shape.clone(), converted))
}

/// Widens an element so that it equals the same number in a rule. Integers of up to 32 bits need no decimal form.
fn as_written(element: f32) -> f64 {
    let exact = f64::from(element);
    if exact.fract() == 0.0 && exact.abs() <= f64::from(u32::MAX) {
        exact
    } else {
        widen_f32(element)
    }
}
