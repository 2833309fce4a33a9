//! Merges several agencies' descriptions of a column, and derives a feature or target from the result.

use tributary_job::catalogue::{CategoryCard, ColumnCard, NumberCard};
use tributary_job::draft::{Ask, Kind, Target, class_pair, event_pair};
use tributary_job::spec::{FeatureSpec, Transform};

use super::DraftRequest;

/// A column's bounds or values across all agencies.
#[derive(Debug)]
pub(super) enum MergedColumn {
    Number { min: f64, max: f64 },
    Category(Vec<String>),
}

pub(super) fn merge_columns(descriptions: &[(&str, &ColumnCard)]) -> Result<MergedColumn, String> {
    let mut all: Option<MergedColumn> = None;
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
            ColumnCard { category: Some(CategoryCard { values }), .. } => {
                MergedColumn::Category(values.clone())
            }
            _ => return Err(format!("the card of {agency} has neither bounds nor values")),
        };
        all = Some(match (all, next) {
            (None, next) => next,
            (
                Some(MergedColumn::Number { min, max }),
                MergedColumn::Number { min: low, max: high },
            ) => MergedColumn::Number { min: min.min(low), max: max.max(high) },
            (Some(MergedColumn::Category(mut values)), MergedColumn::Category(more)) => {
                values.extend(more);
                let mut known = std::collections::HashSet::new();
                values.retain(|value| known.insert(value.trim().to_lowercase()));
                MergedColumn::Category(values)
            }
            _ => return Err(format!("its type at {agency} differs from that at other agencies")),
        });
    }
    all.ok_or_else(|| "no card describes it".to_owned())
}

pub(super) fn feature(name: &str, column: MergedColumn) -> FeatureSpec {
    match column {
        MergedColumn::Number { min, max } => {
            FeatureSpec::numeric(name, min, max, Transform::Identity)
        }
        MergedColumn::Category(values) => FeatureSpec::Category { column: name.to_owned(), values },
    }
}

/// The other `--kind` that the cards allow for the target, if there is one.
pub(super) fn other_kind(column: &MergedColumn, request: &DraftRequest) -> Option<&'static str> {
    let MergedColumn::Number { min, max } = column else { return None };
    let is_pair = (*min, *max) == (0.0, 1.0);
    match request.kind.or(request.exposure.as_ref().map(|_| Kind::Count)) {
        Some(Kind::Count | Kind::Classes) => Some("number"),
        None if is_pair => Some("number"),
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
    let named = request.event.as_deref().or(request.positive.as_deref());
    let is_event = request.duration.is_some();
    let mut pair = |values: [&str; 2]| {
        if is_event {
            event_pair(name, values, named, ask)
        } else {
            class_pair(name, values, named)
        }
    };
    let refuse = |why: &str| Err(format!("the target {name:?} {why}"));
    let kind = request.kind.or(exposure.is_some().then_some(Kind::Count));
    let target = match (column, kind) {
        // Yes and no are often kept as numbers.
        (MergedColumn::Number { min: 0.0, max: 1.0 }, None | Some(Kind::Classes)) => {
            pair(["0", "1"])
        }
        // R codes a status as 1 and 2.
        (MergedColumn::Number { min: 1.0, max: 2.0 }, None | Some(Kind::Classes))
            if is_event || named.is_some() =>
        {
            pair(["1", "2"])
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
            [one] => {
                refuse(&format!("has only one value, {one:?}: classification needs at least two"))
            }
            [first, second] => pair([first, second]),
            _ => Ok(Target::Classes(values)),
        },
    }?;
    match target {
        Target::Pair { .. } => Ok(target),
        _ if named.is_some() => {
            refuse("does not have two values on its cards, which --positive and --event need")
        }
        _ => Ok(target),
    }
}
