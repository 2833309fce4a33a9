//! Adaptive server optimisers: FedAdagrad, FedAdam and FedYogi (Reddi et al. 2021, "Adaptive federated optimization",
//! Algorithm 2).
//!
//! They only post-process the published sum, so they cost no privacy budget, and every node recomputes them. Only
//! `+ - * / sqrt` on f32 are used, in a fixed order, so all parties compute bit-identical results.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::spec::{SpecError, require};

/// The update rule for the second moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Rule {
    /// `v += g^2`.
    Adagrad,
    /// `v = beta2 v + (1 - beta2) g^2`.
    Adam,
    /// `v -= (1 - beta2) g^2 sign(v - g^2)`.
    Yogi,
}

/// `[training.server]`: an adaptive server optimiser. With `g` the mean gradient or mean model update, it computes the
/// first moment `m = beta1 * m + (1 - beta1) * g` and updates the parameters by
/// `p -= learning_rate * m / (sqrt(v) + tau)`. The second moment `v` starts at `tau^2` and is updated according to
/// `rule`. Without this section, the server uses heavy-ball SGD with `training.momentum`.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ServerRule {
    /// The update rule for the second moment.
    pub rule: Rule,
    /// Decay of the first moment, in `[0, 1)`.
    #[serde(default = "default_beta1")]
    pub beta1: f32,
    /// Decay of the second moment, in `[0, 1)`; rule `adagrad` ignores it.
    #[serde(default = "default_beta2")]
    pub beta2: f32,
    /// Degree of adaptivity: the constant added to the square root of the second moment.
    #[serde(default = "default_tau")]
    pub tau: f32,
}

fn default_beta1() -> f32 {
    0.9
}
fn default_beta2() -> f32 {
    0.99
}
fn default_tau() -> f32 {
    1e-3
}

impl ServerRule {
    /// Checks that each hyperparameter is in range. Errors name the field without the prefix `training.server`.
    pub(crate) fn validate(&self) -> Result<(), SpecError> {
        require((0.0..1.0).contains(&self.beta1), "beta1", "must be in [0, 1)")?;
        require((0.0..1.0).contains(&self.beta2), "beta2", "must be in [0, 1)")?;
        require((1e-9..=1e3).contains(&self.tau), "tau", "must be between 1e-9 and 1000")
    }

    /// The second moment before the first round.
    pub fn initial(&self, parameters: usize) -> Vec<f32> {
        vec![self.tau * self.tau; parameters]
    }

    /// Updates one coordinate's parameter `p`, first moment `m` and second moment `v` with gradient `g`.
    pub fn step(&self, learning_rate: f32, g: f32, p: &mut f32, m: &mut f32, v: &mut f32) {
        let square = g * g;
        *m = self.beta1 * *m + (1.0 - self.beta1) * g;
        *v = match self.rule {
            Rule::Adagrad => *v + square,
            Rule::Adam => self.beta2 * *v + (1.0 - self.beta2) * square,
            Rule::Yogi => {
                let step = (1.0 - self.beta2) * square;
                if *v > square {
                    *v - step
                } else if *v < square {
                    *v + step
                } else {
                    *v
                }
            }
        };
        // Rounding may make `v` slightly negative.
        *p -= learning_rate * *m / (v.max(0.0).sqrt() + self.tau);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(rule: Rule) -> ServerRule {
        ServerRule { rule, beta1: 0.5, beta2: 0.75, tau: 0.5 }
    }

    /// A worked example of one step: m = 0.5 * 2 = 1, p = -rate * 1 / (sqrt(v) + 0.5).
    #[test]
    fn first_steps_are_those_of_the_paper() {
        for (kind, v) in [
            (Rule::Adagrad, 0.25 + 4.0),
            (Rule::Adam, 0.75 * 0.25 + 0.25 * 4.0),
            (Rule::Yogi, 0.25 + 0.25 * 4.0),
        ] {
            let rule = rule(kind);
            let (mut p, mut m, mut second_moment) = (0.0, 0.0, rule.initial(1)[0]);
            rule.step(0.1, 2.0, &mut p, &mut m, &mut second_moment);
            assert_eq!((m, second_moment), (1.0, v), "{kind:?}");
            assert_eq!(p, -(0.1 * 1.0 / (v.sqrt() + 0.5)));
        }
    }

    /// After one large gradient and many small ones, Adagrad's second moment never decreases, Adam's decays
    /// exponentially, and Yogi's decreases by at most the squared gradient per step.
    #[test]
    fn rules_decay_the_second_moment_at_different_rates() {
        let fraction_of_peak = |kind| {
            let rule = rule(kind);
            let (mut p, mut m, mut v) = (0.0, 0.0, rule.initial(1)[0]);
            rule.step(0.1, 10.0, &mut p, &mut m, &mut v);
            let peak = v;
            for _ in 0..20 {
                rule.step(0.1, 0.1, &mut p, &mut m, &mut v);
            }
            v / peak
        };
        assert!(fraction_of_peak(Rule::Adagrad) >= 1.0);
        assert!(fraction_of_peak(Rule::Adam) < 0.01);
        assert!((0.9..1.0).contains(&fraction_of_peak(Rule::Yogi)));
    }

    #[test]
    fn out_of_range_hyperparameters_are_rejected() {
        assert_eq!(rule(Rule::Adam).validate(), Ok(()));
        let bad = [
            (ServerRule { beta1: 1.0, ..rule(Rule::Adam) }, "beta1"),
            (ServerRule { beta2: f32::NAN, ..rule(Rule::Adam) }, "beta2"),
            (ServerRule { tau: 0.0, ..rule(Rule::Adam) }, "tau"),
        ];
        for (rule, field) in bad {
            assert_eq!(rule.validate().unwrap_err().field, field);
        }
    }
}
