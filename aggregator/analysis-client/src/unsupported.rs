//! Recognises formulas that ask for a method which Tributary does not have, so that the refusal can name it. It reads only
//! the formula's text, since the grammar of such a formula is often one that no parser here accepts.

use anyhow::{Error, Result, anyhow};

/// A kind of analysis that is not supported.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unsupported {
    Imputation,
    MixedModel,
    CompetingRisks,
}

impl Unsupported {
    /// Returns the refusal of `request`, which is the part of a command that asked for the method.
    pub fn refuse(self, request: &str) -> Error {
        let (method, alternative) = match self {
            Self::Imputation => (
                "multiple imputation, which is",
                "Rows with a missing value are left out and counted; addNA(column) keeps them as a level of their own",
            ),
            Self::MixedModel => (
                "a mixed model (random effects or frailties), which is",
                "Use --person for standard errors that are clustered by person, and a categorical term, strata() or \
                 --agency-effects for differences between sites",
            ),
            Self::CompetingRisks => (
                "an analysis of competing risks, which is",
                "For the cause-specific hazard, name one event, as in Surv(time, status == 1), which censors the others",
            ),
        };
        anyhow!("{request} asks for {method} not supported. {alternative}")
    }

    fn from_function(name: &str) -> Option<Self> {
        match name.split('.').next()? {
            "mice" | "mi" | "impute" | "aregImpute" | "amelia" => Some(Self::Imputation),
            "frailty" | "random" | "re" | "lmer" | "glmer" | "coxme" => Some(Self::MixedModel),
            "finegray" | "cuminc" | "crr" | "Hist" | "Crisk" => Some(Self::CompetingRisks),
            _ => None,
        }
    }
}

/// Checks that a formula asks for no unsupported method.
pub(crate) fn check_formula(formula: &str) -> Result<()> {
    let text = without_quoted_text(formula);
    // For each open parenthesis, the function that it belongs to, which is empty if it only groups.
    let mut calls: Vec<&str> = Vec::new();
    for (index, letter) in text.char_indices() {
        let is_in_surv = calls.last() == Some(&"Surv");
        match letter {
            '(' => {
                let before = text[..index].trim_end();
                let is_name =
                    |letter: char| letter.is_alphanumeric() || matches!(letter, '_' | '.');
                let name = &before[before.trim_end_matches(is_name).len()..];
                if let Some(method) = Unsupported::from_function(name) {
                    return Err(method.refuse(&format!("{name}()")));
                }
                // In R, an event that is a factor has one level for each kind of event.
                if is_in_surv && matches!(name, "factor" | "as.factor") {
                    return Err(
                        Unsupported::CompetingRisks.refuse("a factor as the event of Surv()")
                    );
                }
                calls.push(name);
            }
            ')' => drop(calls.pop()),
            // Within a function's arguments, and to the left of ~, `|` means "or".
            '|' if text[..index].contains('~') && calls.iter().all(|name| name.is_empty()) => {
                return Err(Unsupported::MixedModel.refuse("a term such as (1 | site)"));
            }
            _ => {}
        }
    }
    if text.contains("Surv") && ["'mstate'", "\"mstate\""].iter().any(|kind| formula.contains(kind))
    {
        return Err(Unsupported::CompetingRisks.refuse("type = \"mstate\""));
    }
    Ok(())
}

/// Replaces each text in quotes or backquotes by `#`.
fn without_quoted_text(formula: &str) -> String {
    let (mut text, mut quote) = (String::new(), None);
    for letter in formula.chars() {
        match quote {
            Some(open) => quote = Some(open).filter(|open| *open != letter),
            None if matches!(letter, '`' | '\'' | '"') => {
                quote = Some(letter);
                text.push('#');
            }
            None => text.push(letter),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_name_the_method() {
        for (formula, method) in [
            ("y ~ x + (1|site)", "a mixed model"),
            ("y ~ x + (1 + x || site)", "a mixed model"),
            ("Surv(t, d) ~ x + frailty.gamma (site)", "a mixed model"),
            ("y ~ mi(x)", "multiple imputation"),
            ("finegray(Surv(t, d) ~ x)", "competing risks"),
            ("cuminc(t, d) ~ x", "competing risks"),
            ("Surv(t, factor(d)) ~ x", "competing risks"),
            ("Surv(t, d, type='mstate') ~ x", "competing risks"),
        ] {
            let message = check_formula(formula).unwrap_err().to_string();
            assert!(message.contains(method) && message.contains("not supported"), "{message}");
        }
    }

    #[test]
    fn conditions_and_column_names_are_not_mistaken_for_methods() {
        for formula in [
            "Surv(t, a == 1 | b == 1) ~ I((x > 1 | z > 1) & w > 0) + factor(stage)",
            "(a | b) ~ mi + frailty + `a|b` + I(ward == 'mice (lab)')",
        ] {
            check_formula(formula).unwrap();
        }
    }
}
