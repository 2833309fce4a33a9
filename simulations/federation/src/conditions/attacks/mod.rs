//! Simulated poisoning and free-rider attacks.
//!
//! Data poisoning changes an attacker's records before training (`tables.rs`); model poisoning changes the vectors that
//! it sends (`vectors.rs`). Poisoned records pass through the honest pipeline, so their gradients are clipped as usual.
//! This module is independent of the defences.

mod section;
mod tables;
mod vectors;

use tributary_job::JobSpec;
use tributary_job::spec::{LabelSpec, LabelValues, PrivacyMode};

pub use section::AttackSection;
pub use tables::poison_tables;

/// Maximum number of attackers listed by name.
const MAX_LISTED_NAMES: usize = 10;

/// An attack and the agencies that perform it.
#[derive(Debug, Clone, PartialEq)]
pub struct Attack {
    /// The kind of attack and its parameters.
    pub kind: AttackKind,
    /// The attackers' roster indices, in ascending order.
    pub agencies: Vec<usize>,
}

/// The kind of an attack.
#[derive(Debug, Clone, PartialEq)]
pub enum AttackKind {
    /// Records get wrong labels (Tolpegin, Truex, Gursoy and Liu 2020, "Data poisoning attacks against federated
    /// learning systems").
    FlipLabels {
        /// The class whose records are relabelled, and the class that they get. By default, with `n` classes, class `c`
        /// becomes `n - 1 - c` (Fang et al. 2020, "Local model poisoning attacks to Byzantine-robust federated
        /// learning").
        pair: Option<(u32, u32)>,
    },
    /// Teaches the model to associate an input pattern, the trigger, with one label (Gu, Dolan-Gavitt and Garg 2017,
    /// "BadNets: identifying vulnerabilities in the machine learning model supply chain"; in a federation Bagdasaryan
    /// et al. 2020, "How to backdoor federated learning"). Together with [`AttackKind::Scale`] it is the model
    /// replacement attack of Bagdasaryan et al.
    Backdoor {
        /// The trigger's columns and values.
        trigger: Vec<(String, String)>,
        /// The class that the model should predict for records with the trigger.
        target: u32,
        /// Fraction of an attacker's records that get the trigger and the label `target`.
        poisoned: f64,
    },
    /// The attacker's vector is multiplied by `factor`, so that it outweighs the other agencies' vectors (Bagdasaryan
    /// et al. 2020, section 4.2).
    Scale {
        /// The multiplier. The default is the number of agencies divided by the number of attackers. That default
        /// replaces the shared model with the attackers' model once the honest updates are near zero.
        factor: Option<f64>,
    },
    /// The attacker's vector is negated (Li, Xu, Chen, Giannakis and Ling 2019, "RSA: Byzantine-robust
    /// stochastic aggregation methods for distributed learning from heterogeneous datasets").
    FlipSigns {
        /// Multiplier of the negated vector.
        factor: f64,
    },
    /// An agency takes the model and sends nothing that was learned from records (Lin, Du and Liu 2019, "Free-riders in
    /// federated learning: attacks and defenses"; Fraboni, Vidal and Lorenzi 2021, "Free-rider attacks on model
    /// aggregation in federated learning").
    FreeRider {
        /// Norm of the noise that disguises the attack, relative to the norm of the attacker's honest vector. With 0,
        /// the attacker sends zeros.
        noise: f64,
    },
}

impl Attack {
    /// Returns whether this is a backdoor, whose success rate is measured.
    pub(crate) fn is_backdoor(&self) -> bool {
        matches!(self.kind, AttackKind::Backdoor { .. })
    }

    /// Checks that free riders, who add no noise share, do not break the job's privacy guarantee.
    ///
    /// # Errors
    /// If more noise shares would be missing than the job tolerates.
    pub fn check(&self, job: &JobSpec, max_colluders: impl Fn() -> usize) -> Result<(), String> {
        let (mode, roster_size) = (job.privacy.mode, job.agencies.len());
        let attacker_count = self.agencies.iter().filter(|agency| **agency < roster_size).count();
        let max_free_riders = match mode {
            PrivacyMode::None | PrivacyMode::RecordLocal => return Ok(()),
            _ if !matches!(self.kind, AttackKind::FreeRider { .. }) => return Ok(()),
            PrivacyMode::Central => 0,
            _ => max_colluders(),
        };
        if attacker_count <= max_free_riders {
            return Ok(());
        }
        let remedy = if mode == PrivacyMode::Central {
            "remove them, or use mode \"record\""
        } else {
            "use fewer free riders, or raise `corrupt_fraction` under [secure_aggregation] of the job"
        };
        Err(format!(
            "attacks: {attacker_count} free riders add no noise, and mode {:?} tolerates at most {max_free_riders} of \
             them: {remedy}",
            mode.name()
        ))
    }

    /// Describes the attack for users.
    pub fn describe(&self, roster: &[String]) -> String {
        let description = match &self.kind {
            AttackKind::FlipLabels { .. } => "wrong labels",
            AttackKind::Backdoor { .. } => "records with a backdoor's trigger",
            AttackKind::Scale { .. } => "scaled vectors",
            AttackKind::FlipSigns { .. } => "sign-flipped vectors",
            AttackKind::FreeRider { .. } => "free riding",
        };
        let names: Vec<&str> =
            self.agencies.iter().filter_map(|at| Some(roster.get(*at)?.as_str())).collect();
        match names.len() {
            0 => format!("{description}: no agency"),
            1..=MAX_LISTED_NAMES => format!("{description}: {}", names.join(", ")),
            more => format!("{description}: {more} agencies"),
        }
    }
}

/// Returns the text that represents each class in the label column. The list is empty if the label is a number, a count
/// or the next token.
fn classes(label: &LabelSpec) -> Vec<String> {
    match &label.values {
        LabelValues::Binary { positive, negative } => {
            // If the job declares no negative value, any other text counts as negative.
            let negative = negative.clone().unwrap_or_else(|| format!("not {positive}"));
            vec![negative, positive.clone()]
        }
        LabelValues::Classes(values) => values.clone(),
        LabelValues::Number { .. }
        | LabelValues::Count { .. }
        | LabelValues::Targets(_)
        | LabelValues::NextToken => Vec::new(),
    }
}

fn class_of(label: &LabelSpec, text: &str) -> Result<u32, String> {
    let classes = classes(label);
    let class = (0..).zip(&classes).find(|(_, value)| value.trim() == text.trim());
    let accepts_any_negative = matches!(label.values, LabelValues::Binary { negative: None, .. });
    match class {
        Some((class, _)) => Ok(class),
        None if accepts_any_negative && !text.trim().is_empty() => Ok(0),
        None => Err(format!("{text:?} is not one of the label's values ({})", classes.join(", "))),
    }
}

#[cfg(test)]
mod tests;
