//! Compares a noisy result with the exact one, which only local files have.

use serde_json::Value;
use tributary_analysis_rounds::Analysis;
use tributary_analysis_rounds::account::FALSE_ALARM_RATE;
use tributary_analysis_rounds::distributions::{Z_95, normal_p_value};
use tributary_value::terminal::printable;

use crate::Report;
use crate::estimates::format_number;
use crate::stored_fit::StoredFit;

/// The number of figures that a warning names.
const MAX_NAMED: usize = 3;

/// The figures of a result, including those that it withholds.
#[derive(Debug, Default)]
pub struct Figures {
    figures: Vec<Figure>,
    /// The regressions, each with the label of its subgroup.
    fits: Vec<(Value, StoredFit)>,
    /// The options that reduce a bias.
    remedy: &'static str,
}

#[derive(Debug, Default)]
struct Figure {
    name: String,
    /// The estimate and the ends of its 95 % interval.
    values: [Option<f64>; 3],
    /// The time from which a curve has this value.
    time: Option<f64>,
    /// The model of a coefficient. Those of splines with different knots cannot be compared.
    model: Value,
    /// For a contrast, which the exact result does not list: the label of its subgroup, and its weight for each term.
    contrast: Option<(Value, Vec<f64>)>,
    /// Whether the figure is the logarithm of the ratio that is shown.
    is_ratio: bool,
}

impl Figures {
    /// Lists the figures of an analysis, from the fields of its JSON.
    pub fn from_report(report: &Report) -> Self {
        let (result, mut figures) = (Value::Object(report.json.clone()), Vec::new());
        let mut add = |name: &[&Value], object: &Value, estimate: &str, fit: &Value| {
            let parts: Vec<&str> = name.iter().filter_map(|part| part.as_str()).collect();
            let weights = serde_json::from_value(object["weights"].clone()).ok();
            figures.push(Figure {
                name: parts.join(", "),
                values: [estimate, "low", "high"].map(|key| object[key].as_f64()),
                time: object["survival"].as_f64().and(object["time"].as_f64()),
                model: fit["model"].clone(),
                contrast: weights.map(|weights| (fit["label"].clone(), weights)),
                is_ratio: object["ratio"].is_number(),
            });
        };
        let (none, mut fits) = (&Value::Null, Vec::new());
        for fit in list(&result["groups"]).chain([&result]) {
            fits.extend(StoredFit::from_json(fit).map(|stored| (fit["label"].clone(), stored)));
            for term in list(&fit["terms"]).chain(list(&fit["against_largest"])) {
                add(&[&term["term"], &fit["label"]], term, "estimate", fit);
            }
        }
        for line in list(&result["rates"]) {
            add(&[&"the rate".into(), &line["group"]], line, "rate", none);
        }
        for row in list(&result["rows"]) {
            let statistic = if row["level"].is_null() { "mean" } else { "percent" };
            add(
                &[&statistic.into(), &row["column"], &row["level"], &row["group"]],
                row,
                statistic,
                none,
            );
        }
        for row in list(&result["quartiles"]) {
            for key in ["q1", "median", "q3"] {
                add(&[&key.into(), &row["column"], &row["group"]], &row[key], "estimate", none);
            }
        }
        for curve in list(&result["curves"]) {
            add(&[&"the median".into(), &curve["group"]], &curve["median"], "estimate", none);
            for point in list(&curve["points"]) {
                add(&[&"survival".into(), &curve["group"]], point, "survival", none);
            }
        }
        let remedy = if result["event_limit"].is_number() {
            "Raise --max-events, or use a larger epsilon."
        } else {
            "Use a larger epsilon."
        };
        Self { figures, fits, remedy }
    }

    /// Whether there is nothing to compare.
    pub fn is_empty(&self) -> bool {
        self.figures.is_empty()
    }

    /// Gives a regression the knots of this result, so that its exact fit has the same terms.
    pub fn copy_knots(&self, analysis: &mut Analysis) {
        let fitted =
            self.figures.first().map(|figure| serde_json::from_value(figure.model.clone()));
        match (analysis, fitted) {
            (Analysis::Regression(model), Some(Ok(fitted))) => *model = fitted,
            (Analysis::Subgroups(subgroups), Some(Ok(fitted))) => subgroups.model = fitted,
            _ => {}
        }
    }

    /// Returns a doubt about the figures that differ from the `exact` ones by more than the noise explains, with a
    /// Bonferroni correction for their number.
    pub fn compare(&self, exact: &Self) -> Option<String> {
        let level = FALSE_ALARM_RATE / self.figures.len() as f64;
        let differences =
            self.figures.iter().filter_map(|noisy| noisy.difference(exact.values_of(noisy)?));
        let mut found: Vec<_> = differences.filter(|(z, _)| normal_p_value(*z) < level).collect();
        found.sort_by(|a, b| b.0.total_cmp(&a.0));
        let mut named: Vec<String> =
            found.iter().take(MAX_NAMED).map(|(_, text)| printable(text)).collect();
        named.extend(
            (found.len() > MAX_NAMED).then(|| format!("and {} more", found.len() - MAX_NAMED)),
        );
        (!found.is_empty()).then(|| {
            format!(
                "The result differs from the exact one by more than the noise explains: {}. The limits that privacy \
                 needs probably bias it, and would do so at real agencies too. {} The exact values come from the \
                 local files and are not protected.",
                named.join("; "),
                self.remedy
            )
        })
    }

    /// Returns this result's estimate and interval for a figure of another result.
    fn values_of(&self, figure: &Figure) -> Option<[Option<f64>; 3]> {
        if let Some((subgroup, weights)) = &figure.contrast {
            let is_same = |(label, fit): &&(Value, StoredFit)| {
                label == subgroup && fit.terms.len() == weights.len()
            };
            let (_, fit) = self.fits.iter().find(is_same)?;
            return Some(fit.combine(String::new(), weights).interval(false)?.map(Some));
        }
        let is_same = |own: &&Figure| {
            own.name == figure.name && own.time <= figure.time && own.model == figure.model
        };
        Some(self.figures.iter().rfind(is_same)?.values)
    }
}

impl Figure {
    /// Returns the difference in standard deviations of the noise and in words, if the exact value is outside the
    /// interval. Both intervals cover the sampling error, so the noise has the difference of their variances.
    fn difference(&self, exact: [Option<f64>; 3]) -> Option<(f64, String)> {
        let (value, truth) = (self.values[0]?, exact[0]?);
        let (own_end, other_end) = if truth < value { (1, 2) } else { (2, 1) };
        let (distance, margin) = ((truth - value).abs(), (self.values[own_end]? - value).abs());
        let sampling = exact[other_end].map_or(0.0, |end| end - truth);
        let noise = (margin * margin - sampling * sampling).max(0.0).sqrt() / Z_95;
        let [shown, wanted] =
            [value, truth].map(|value| if self.is_ratio { value.exp() } else { value });
        let width =
            (shown - wanted).abs().min(if self.is_ratio { shown.min(wanted) } else { f64::MAX });
        let [shown, wanted] = [shown, wanted].map(|value| format_number(value, width));
        let time = self.time.map(|time| format!(" at {time}")).unwrap_or_default();
        let text = format!("{}{time} is {shown}, but exactly {wanted}", self.name);
        (distance > margin + 1e-9 * truth.abs()).then_some((distance / noise, text))
    }
}

fn list(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}
