//! Tells the researcher where a limit on the contribution of a record or a person may have biased a regression.

use std::collections::BTreeSet;

use tributary_analysis_rounds::Context;
use tributary_analysis_rounds::regression::{Bias, Regression};

/// Returns the value of a term's field `bias` in JSON.
pub(super) fn code(bias: Bias) -> &'static str {
    match bias {
        Bias::Outliers => "outliers",
        Bias::WideBounds | Bias::WideWeights => "wide-bounds",
        Bias::ExtremeValues => "extreme-values",
        Bias::Unchecked => "unchecked",
    }
}

/// Describes how a person's rows were sampled, or returns `None` if all rows were used.
pub(super) fn describe_row_limit(context: &Context) -> Option<String> {
    let limit = context.records_per_person.filter(|limit| *limit < u32::MAX)?;
    Some(format!("at most {limit}, drawn at random"))
}

/// Returns one warning for each kind of bias, which names the `terms` that have it.
pub(super) fn warnings(
    model: &Regression,
    context: &Context,
    terms: &[(&str, Bias)],
) -> Vec<String> {
    let kinds: BTreeSet<Bias> = terms.iter().map(|(_, bias)| *bias).collect();
    let warn = |kind: Bias| {
        let names: Vec<&str> =
            terms.iter().filter(|(_, bias)| *bias == kind).map(|(name, _)| *name).collect();
        format!("Possibly biased: {}. {}", names.join(", "), explain(kind, model, context))
    };
    // From manifest version 14 on, the row account says whether the limit removed any rows.
    let sampling = describe_row_limit(context).filter(|_| !context.methods.has_row_account()).map(|limit| {
        format!(
            "The fit used only some rows of each person ({limit}). All terms may be biased if the number of a \
             person's rows is related to the outcome, as with one row for each year until death. Set \
             --records-per-person to the largest number of rows, or repeat the fit."
        )
    });
    kinds.into_iter().map(warn).chain(sampling).collect()
}

fn explain(bias: Bias, model: &Regression, context: &Context) -> String {
    let units = if context.records_per_person.is_some() { "persons" } else { "records" };
    match bias {
        Bias::Outliers => format!(
            "A few {units} appear to have far more influence than privacy allows. Their influence was limited, and \
             the intervals were widened by a rough estimate of the difference. Use the logarithm of a long-tailed \
             column, exclude impossible values with --where, or use a larger epsilon."
        ),
        Bias::WideBounds => {
            let outcome = model.response.quantities().0.label();
            format!(
                "The bounds of {outcome} are far beyond its usual values. A few {units} near those bounds would \
                 dominate a fit without noise, but the noise would hide them, so the intervals hold only if there \
                 are none. Use narrower bounds in the dataset cards, or a linear model of the outcome's logarithm."
            )
        }
        Bias::WideWeights => format!(
            "The upper bound of {} is far beyond its usual values. A few {units} with weights near that bound would \
             dominate a fit without noise, but the noise would hide them, so the intervals hold only if there are \
             none. Lower the bound in the dataset cards, which trims such weights, or use a larger epsilon.",
            model.weight.as_deref().unwrap_or("the weight")
        ),
        Bias::ExtremeValues => format!(
            "A numeric term has a long tail, and the {units} far out in it got less weight. Unless the term's effect \
             is linear throughout, a fit without noise differs, so the intervals were widened by a rough estimate of \
             the difference. Use the column's logarithm, or exclude impossible values with --where."
        ),
        Bias::Unchecked => "Nearly all values of a numeric column in these terms are at one bound, as with a rare \
             exposure. The methods of release 0.4.0, which this fit used, can get such a term wrong, even in its sign. \
             Write a column of codes as C(column), or repeat the fit."
            .to_owned(),
    }
}
