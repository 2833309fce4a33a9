//! Turns the text of a contrast into a weight for each coefficient. A contrast is a comparison, such as
//! `age=70 vs age=50`, or a linear combination of terms, such as `10*age - sex=male`.

use anyhow::{Context as _, Result, bail, ensure};

use super::StoredFit;
use super::comparison::{Columns, Setting};
use crate::expression::text::split;

impl StoredFit {
    /// Returns a contrast's weights. `at` has the values of interacting columns.
    pub(super) fn contrast_weights(&self, text: &str, at: &[String]) -> Result<Vec<f64>> {
        let weights = || -> Result<Vec<f64>> {
            let weights = match split(text, " vs ")[..] {
                [combination] => self.parse_combination(combination)?,
                [left, right] => {
                    let columns = Columns::new(self)?;
                    let at = columns.parse(at).context("--at")?;
                    columns.difference(&columns.parse(&[left])?, &columns.parse(&[right])?, &at)?
                }
                _ => bail!("a comparison has two sides, as in \"age=70 vs age=50\""),
            };
            ensure!(
                weights.iter().any(|weight| *weight != 0.0),
                "it is 0 whatever the coefficients are"
            );
            Ok(weights)
        };
        weights().with_context(|| format!("the contrast {text:?}"))
    }

    /// Returns the warnings about valid comparisons, and about a column's curve, that show only a part of an effect.
    pub(super) fn warn_about_partial_effects(
        &self,
        contrasts: &[String],
        curve: Option<&str>,
    ) -> Vec<String> {
        // A fit without a model has neither comparisons nor curves.
        let Ok(columns) = Columns::new(self) else { return Vec::new() };
        let sides =
            contrasts.iter().map(|text| split(text, " vs ")).filter(|sides| sides.len() == 2);
        let mut settings: Vec<Setting> =
            sides.filter_map(|sides| columns.parse(&sides[..1]).ok()).collect();
        let along = curve.and_then(|name| columns.find(name).ok());
        settings.extend(along.map(|column| Setting::empty(columns.all.len()).with(column, 0.0)));
        let mut warnings: Vec<String> =
            settings.iter().filter_map(|setting| columns.warn_about_fixed_terms(setting)).collect();
        warnings.dedup();
        warnings
    }

    /// Parses a sum of terms, each with an optional factor. The names of terms may contain signs, so the longest name
    /// that fits is taken.
    fn parse_combination(&self, text: &str) -> Result<Vec<f64>> {
        let (mut weights, mut rest) = (vec![0.0; self.terms.len()], text);
        loop {
            let sign = if rest.starts_with('-') { -1.0 } else { 1.0 };
            rest = rest.strip_prefix(['+', '-']).unwrap_or(rest).trim_start();
            let multiple = rest.split_once('*').and_then(|(number, name)| {
                let number =
                    number.trim().parse::<f64>().ok().filter(|number| number.is_finite())?;
                Some((number, name.trim_start()))
            });
            let (factor, name) = multiple.unwrap_or((1.0, rest));
            let matches = self.terms.iter().enumerate().filter_map(|(index, term)| {
                let quoted = format!("`{}`", term.term);
                let after = name.strip_prefix(&quoted).or_else(|| name.strip_prefix(&term.term))?;
                let after = after.trim_start();
                (after.is_empty() || after.starts_with(['+', '-'])).then_some((index, after))
            });
            let Some((index, after)) = matches.min_by_key(|(_, after)| after.len()) else {
                bail!(
                    "expected a term at {name:?}. Compare two values, as in \"age=70 vs age=50\", or add and subtract \
                     multiples of these terms: {}",
                    self.term_names()
                );
            };
            weights[index] += sign * factor;
            if after.is_empty() {
                return Ok(weights);
            }
            rest = after;
        }
    }
}
