//! Recognises formulas that ask for a method which Tributary does not have, so that the refusal can name it.

use anyhow::{Error, Result, anyhow};

use crate::expression::syntax::{Expression, Node, parse_tree};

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

/// Checks that a formula asks for no unsupported method. The command reports a formula that is malformed.
pub(crate) fn check_formula(formula: &str) -> Result<()> {
    parse_tree(formula).map_or(Ok(()), |tree| check_part(&tree, false))
}

/// Within a function's arguments, and to the left of `~`, a part is not a term and `|` means "or".
fn check_part(part: &Expression, is_term: bool) -> Result<()> {
    match &part.node {
        Node::Binary("~", left, right) => check_part(left, false).and(check_part(right, true)),
        Node::Binary("|", ..) if is_term => {
            Err(Unsupported::MixedModel.refuse("a term such as (1 | site)"))
        }
        Node::Call(name, arguments) => {
            if let Some(method) = Unsupported::from_function(name) {
                return Err(method.refuse(&format!("{name}()")));
            }
            arguments.iter().try_for_each(|(_, argument)| match (name.as_str(), &argument.node) {
                // In R, an event that is a factor has one level for each kind of event.
                ("Surv", Node::Call(inner, _)) if inner == "factor" || inner == "as.factor" => {
                    Err(Unsupported::CompetingRisks.refuse("a factor as the event of Surv()"))
                }
                ("Surv", Node::Text(kind)) if kind == "mstate" => {
                    Err(Unsupported::CompetingRisks.refuse("type = \"mstate\""))
                }
                _ => check_part(argument, false),
            })
        }
        _ => part.children().into_iter().try_for_each(|child| check_part(child, is_term)),
    }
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
