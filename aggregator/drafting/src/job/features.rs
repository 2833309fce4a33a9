//! Derives the features of a job from the cards, and finds the reason for every column that is left out.

use tributary_decisions::{JobOptions, LeftOut, Reading, Reason, TableHints};
use tributary_job::spec::{FeatureSpec, Transform};

use super::shared_card;
use crate::columns::{Columns, MergedColumn};

/// The features that come from one column.
#[derive(Debug, Clone)]
pub struct Input {
    /// The source column.
    pub column: String,
    /// One feature, or several parts of a date.
    pub features: Vec<FeatureSpec>,
    /// Whether the column holds dates.
    pub is_date: bool,
}

impl Input {
    /// Whether the column is read as hashed words.
    #[must_use]
    pub fn is_text(&self) -> bool {
        self.features.iter().any(|feature| feature.words().is_some())
    }
}

/// The inputs of a model, and the columns that it does not read.
#[derive(Debug, Default)]
pub(super) struct Features {
    pub inputs: Vec<Input>,
    pub left_out: Vec<LeftOut>,
}

/// Derives a feature or a reason from every column but the targets and the texts. The options must be resolved.
///
/// The features follow the `texts`, and are ordered by name, because agencies' tables have no common order. If the description of one of them
/// was proposed from a local table, they keep the order of that table.
///
/// # Errors
/// If no feature remains, or a column cannot be read as an option demands.
pub(super) fn derive(
    columns: &Columns,
    options: &JobOptions,
    hints: &TableHints,
    texts: Vec<Input>,
) -> Result<Features, String> {
    let mut derived = Vec::new();
    let has_role = |name: &str| options.is_target(name) || options.is_text(name);
    for column in columns.iter().filter(|column| !has_role(column.name())) {
        let name = column.name();
        let excluded = options.exclusion(name).map(|reason| LeftOut::new(name, reason));
        let result = match excluded.or_else(|| hints.exclusion(name).cloned()) {
            Some(left_out) => Err(left_out),
            None => features(column, options, hints)?.map_err(|reason| LeftOut::new(name, reason)),
        };
        derived.push((column, result));
    }
    derived.sort_by_cached_key(|(column, _)| column.name().to_lowercase());
    if derived.iter().any(|(column, result)| result.is_ok() && hints.is_proposed(column.name())) {
        derived.sort_by_cached_key(|(column, _)| {
            hints.order.iter().position(|name| name == column.name()).unwrap_or(usize::MAX)
        });
    }
    let mut all = Features { inputs: texts, left_out: Vec::new() };
    for (column, result) in derived {
        match result {
            Ok(features) => {
                let is_date = !column.card().is_wide()
                    && features.first().is_some_and(|first| first.name() != column.name());
                all.inputs.push(Input { column: column.name().to_owned(), features, is_date });
            }
            Err(left_out) => all.left_out.push(left_out),
        }
    }
    if all.inputs.is_empty() {
        let line = |left_out: &LeftOut| format!("\n  {:?} {}", left_out.column, left_out.reason);
        let reasons: String = all.left_out.iter().map(line).collect();
        return Err(format!(
            "no usable feature columns (use --keep COLUMN to include an excluded column, and --text COLUMN for a text):{reasons}"
        ));
    }
    Ok(all)
}

/// Returns the features of one column, or the reason why it has none.
fn features(
    column: &MergedColumn,
    options: &JobOptions,
    hints: &TableHints,
) -> Result<Result<Vec<FeatureSpec>, Reason>, String> {
    let (name, reading) = (column.name(), options.reading(column.name()));
    let card = match shared_card(column, hints) {
        _ if column.card().messages => return Ok(Err(Reason::Messages)),
        Ok(card) if card.codes.is_some() => {
            let problem = "it holds lists of codes, which only the family \"mlp\" reads, and only without --duration";
            return Ok(Err(Reason::Cards(problem.to_owned())));
        }
        Ok(card) => card,
        Err(problem) if column.card().may_hold_texts() && column.unavailability().is_none() => {
            return Ok(Err(Reason::Untyped(problem)));
        }
        Err(problem) => return Ok(Err(Reason::Cards(problem))),
    };
    if let Some((_, pictures)) = card.as_pictures(name).filter(|_| card.holds_pictures(name)) {
        return Ok(Ok(vec![pictures]));
    }
    if let Some(array) = &card.array {
        return Ok(Err(Reason::Cards(format!(
            "it holds {array}, which only your own network can read"
        ))));
    }
    if let Some(vector) = &card.vector {
        return Ok(Ok(vec![vector.feature(name)]));
    }
    Ok(Ok(match (&card.date, &card.number) {
        (Some(_), _) if reading == Reading::Automatic => return Ok(Err(Reason::Dates)),
        (Some(date), _) if reading == Reading::Keep => date.features(name),
        (_, Some(number)) if reading != Reading::Category => {
            let is_skewed = hints.proposed.get(name).is_some_and(|column| column.is_skewed);
            let transform = if is_skewed { Transform::Log1p } else { Transform::Identity };
            vec![FeatureSpec::numeric(name, number.min, number.max, transform)]
        }
        _ => {
            let values = card.levels().ok_or_else(|| {
                format!(
                    "--category needs a list of values, but the cards give only bounds for column {name:?}"
                )
            })?;
            vec![FeatureSpec::Category { column: name.to_owned(), values }]
        }
    }))
}
