//! Merges several agencies' descriptions of a column, and derives a feature or target from the result.

use tributary_drafting::{Ask, Kind, Target, class_pair, event_pair};
use tributary_job::catalogue::{CategoryCard, ColumnCard, NumberCard};
use tributary_job::spec::{FeatureSpec, Transform};

use super::DraftRequest;

/// A column's widest bounds, or the union of its categories, over all agencies' dataset cards.
#[derive(Debug)]
pub(super) enum MergedColumn {
    Number { min: f64, max: f64 },
    Category(Vec<String>),
}

pub(super) fn merge_columns(descriptions: &[(&str, &ColumnCard)]) -> Result<MergedColumn, String> {
    let mut merged: Option<MergedColumn> = None;
    for (agency, column) in descriptions {
        let next = match column {
            ColumnCard { hidden: true, .. } => return Err(format!("hidden by {agency}")),
            ColumnCard { date: Some(_), .. } => {
                return Err(
                    "holds dates: jobs read numbers, which agencies can derive from dates in a mapping"
                        .into(),
                );
            }
            ColumnCard { number: Some(NumberCard { min, max, .. }), .. } => {
                MergedColumn::Number { min: *min, max: *max }
            }
            ColumnCard { category: Some(CategoryCard { values, .. }), .. } => {
                MergedColumn::Category(values.clone())
            }
            _ => return Err(format!("the card of {agency} has neither bounds nor values")),
        };
        merged = Some(match (merged, next) {
            (None, next) => next,
            (
                Some(MergedColumn::Number { min, max }),
                MergedColumn::Number { min: low, max: high },
            ) => MergedColumn::Number { min: min.min(low), max: max.max(high) },
            (Some(MergedColumn::Category(mut values)), MergedColumn::Category(other_values)) => {
                values.extend(other_values);
                let mut known = std::collections::HashSet::new();
                values.retain(|value| known.insert(value.trim().to_lowercase()));
                MergedColumn::Category(values)
            }
            _ => return Err(format!("its type at {agency} differs from that at other agencies")),
        });
    }
    merged.ok_or_else(|| "no card describes it".to_owned())
}

pub(super) fn derive_feature(name: &str, column: MergedColumn) -> FeatureSpec {
    match column {
        MergedColumn::Number { min, max } => {
            FeatureSpec::numeric(name, min, max, Transform::Identity)
        }
        MergedColumn::Category(values) => FeatureSpec::Category { column: name.to_owned(), values },
    }
}

/// Returns another `--kind` that the dataset cards allow for the target column, if there is one.
pub(super) fn alternative_target_kind(
    column: &MergedColumn,
    request: &DraftRequest,
) -> Option<&'static str> {
    let MergedColumn::Number { min, max } = column else { return None };
    let is_binary = (*min, *max) == (0.0, 1.0);
    match request.kind.or(request.exposure.as_ref().map(|_| Kind::Count)) {
        Some(Kind::Count | Kind::Classes) => Some("number"),
        None if is_binary => Some("number"),
        None | Some(Kind::Number) => (*min >= 0.0).then_some("count"),
    }
}

/// Derives the prediction target from a merged column, or returns the reason why it is unsuitable.
pub(super) fn derive_target(
    (name, column): (&str, MergedColumn),
    request: &DraftRequest,
    exposure: Option<String>,
    ask: Ask<'_>,
) -> Result<Target, String> {
    let positive_value = request.event.as_deref().or(request.positive.as_deref());
    let is_survival = request.duration.is_some();
    let mut binary_target = |values: [&str; 2]| {
        if is_survival {
            event_pair(name, values, positive_value, ask)
        } else {
            class_pair(name, values, positive_value)
        }
    };
    let refuse = |why: &str| Err(format!("the target {name:?} {why}"));
    let kind = request.kind.or(exposure.is_some().then_some(Kind::Count));
    let target = match (column, kind) {
        // Binary labels are often stored as the numbers 0 and 1.
        (MergedColumn::Number { min: 0.0, max: 1.0 }, None | Some(Kind::Classes)) => {
            binary_target(["0", "1"])
        }
        // R codes a survival status as 1 (censored) and 2 (event).
        (MergedColumn::Number { min: 1.0, max: 2.0 }, None | Some(Kind::Classes))
            if is_survival || positive_value.is_some() =>
        {
            binary_target(["1", "2"])
        }
        (MergedColumn::Number { min, max }, None | Some(Kind::Number)) => {
            Ok(Target::Number { min, max })
        }
        (MergedColumn::Number { min, max }, Some(Kind::Count)) if min >= 0.0 => {
            Ok(Target::Count { max: max.ceil().max(1.0), exposure })
        }
        (MergedColumn::Number { .. }, Some(Kind::Count)) => {
            refuse("can be negative, so it cannot be a count")
        }
        (MergedColumn::Number { .. }, Some(Kind::Classes)) => {
            refuse("has bounds on its cards, but classification needs a list of values")
        }
        (MergedColumn::Category(_), Some(Kind::Number | Kind::Count)) => {
            refuse("has a list of values on its cards, but regression needs bounds")
        }
        (MergedColumn::Category(values), None | Some(Kind::Classes)) => match values.as_slice() {
            [only_value] => refuse(&format!(
                "has only one value, {only_value:?}: classification needs at least two"
            )),
            [first, second] => binary_target([first, second]),
            _ => Ok(Target::Classes(values)),
        },
    }?;
    match target {
        Target::Pair { .. } => Ok(target),
        _ if positive_value.is_some() => {
            refuse("does not have two values on its cards, which --positive and --event need")
        }
        _ => Ok(target),
    }
}
