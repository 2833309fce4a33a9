//! Validates an `[[attacks]]` entry and selects its attackers. No data is modified here.

use std::collections::BTreeMap;

use serde::Deserialize;
use tributary_job::JobSpec;
use tributary_settings::nearest::nearest;

use super::{Attack, AttackKind, class_of, classes};
use crate::draws::{shuffle, stream};
use crate::tables::label::find_label;

/// Default fraction of an attacker's records that get a backdoor's trigger.
const DEFAULT_POISONED_SHARE: f64 = 0.5;

/// One `[[attacks]]` entry of a scenario file. The attackers are given either as `share`, a fraction of the roster, or
/// by name in `agencies`. `from` and `to` are the source and target class of label flipping. `AttackKind` describes the
/// other fields.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AttackSection {
    kind: KindName,
    share: Option<f64>,
    agencies: Option<Vec<String>>,
    from: Option<Value>,
    to: Option<Value>,
    trigger: Option<BTreeMap<String, Value>>,
    target: Option<Value>,
    poisoned: Option<f64>,
    factor: Option<f64>,
    noise: Option<f64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum KindName {
    FlipLabels,
    Backdoor,
    Scale,
    FlipSigns,
    FreeRider,
}

/// A cell value in the scenario file, written as a string or a number. `"1"` and `1` are equivalent.
#[derive(Debug, Clone, Deserialize)]
#[serde(untagged, expecting = "a string or a number")]
enum Value {
    Whole(i64),
    Number(f64),
    Text(String),
}

impl Value {
    fn text(&self) -> String {
        match self {
            Self::Whole(number) => number.to_string(),
            Self::Number(number) => number.to_string(),
            Self::Text(text) => text.clone(),
        }
    }
}

impl AttackSection {
    /// Validates the entry against the job, and selects the attackers by `seed`. Attacks with equal `share` get the
    /// same agencies, and a larger share gets a superset.
    ///
    /// # Errors
    /// If a setting is invalid. The message names the field and its requirement.
    pub fn resolve(&self, job: &JobSpec, seed: u64) -> Result<Attack, String> {
        self.check_fields()?;
        let label = find_label(job);
        let label = label.as_deref().unwrap_or(&job.data.label);
        let class = |field: &str, value: &Option<Value>| match value {
            Some(value) => {
                class_of(label, &value.text()).map_err(|e| format!("attacks.{field}: {e}"))
            }
            None => Err(format!("attacks.{field}: specify a value of the label column")),
        };
        let factor = self.factor.filter(|factor| (1e-6..=1e9).contains(factor));
        if factor != self.factor {
            return Err("attacks.factor: must be between 0.000001 and 1,000,000,000".into());
        }
        let kind = match self.kind {
            KindName::FlipLabels if classes(label).is_empty() => {
                return Err("attacks.kind: \"flip-labels\" needs a job with labels".into());
            }
            KindName::FlipLabels if self.from.is_none() && self.to.is_none() => {
                AttackKind::FlipLabels { pair: None }
            }
            KindName::FlipLabels => {
                let pair = Some((class("from", &self.from)?, class("to", &self.to)?));
                AttackKind::FlipLabels { pair }
            }
            KindName::Backdoor => {
                let poisoned = self.poisoned.unwrap_or(DEFAULT_POISONED_SHARE);
                if !(poisoned > 0.0 && poisoned <= 1.0) {
                    return Err(
                        "attacks.poisoned: the fraction of the attackers' records must be above 0 and at most 1".into()
                    );
                }
                let (trigger, target) = (self.trigger(job)?, class("target", &self.target)?);
                AttackKind::Backdoor { trigger, target, poisoned }
            }
            KindName::Scale => AttackKind::Scale { factor },
            KindName::FlipSigns => AttackKind::FlipSigns { factor: factor.unwrap_or(1.0) },
            KindName::FreeRider => {
                let noise = self.noise.unwrap_or_default();
                if !(0.0..=1e3).contains(&noise) {
                    return Err("attacks.noise: must be between 0 and 1000".into());
                }
                AttackKind::FreeRider { noise }
            }
        };
        Ok(Attack { kind, agencies: self.select_attackers(&job.agencies, seed)? })
    }

    /// Rejects fields that do not apply to this kind of attack.
    fn check_fields(&self) -> Result<(), String> {
        use KindName::{Backdoor, FlipLabels, FlipSigns, FreeRider, Scale};
        for (field, is_given, kinds) in [
            ("from", self.from.is_some(), &[FlipLabels][..]),
            ("to", self.to.is_some(), &[FlipLabels]),
            ("trigger", self.trigger.is_some(), &[Backdoor]),
            ("target", self.target.is_some(), &[Backdoor]),
            ("poisoned", self.poisoned.is_some(), &[Backdoor]),
            ("factor", self.factor.is_some(), &[Scale, FlipSigns]),
            ("noise", self.noise.is_some(), &[FreeRider]),
        ] {
            if is_given && !kinds.contains(&self.kind) {
                return Err(format!(
                    "attacks.{field}: does not apply to this kind of attack: remove `{field}`"
                ));
            }
        }
        Ok(())
    }

    /// Returns the attackers' roster indices.
    fn select_attackers(&self, roster: &[String], seed: u64) -> Result<Vec<usize>, String> {
        let mut attackers: Vec<usize> = match (&self.agencies, self.share) {
            (Some(names), None) if !names.is_empty() => {
                let roster_index = |name: &String| {
                    let roster_index = roster.iter().position(|agency| agency == name);
                    let suggestion = || nearest(name, roster.iter().map(String::as_str));
                    roster_index.ok_or_else(|| match suggestion() {
                        Some(suggestion) => {
                            format!("attacks.agencies: {name:?}: did you mean {suggestion:?}?")
                        }
                        None => format!("attacks.agencies: {name:?} is not in the job"),
                    })
                };
                names.iter().map(roster_index).collect::<Result<_, _>>()?
            }
            (None, Some(share)) if (0.0..=1.0).contains(&share) => {
                let mut order: Vec<usize> = (0..roster.len()).collect();
                shuffle(&mut order, &mut stream(seed, "attackers", &[]));
                // A sweep may start at share 0. Any positive share selects at least one attacker.
                let min_attackers = usize::from(share > 0.0);
                order.truncate(((share * roster.len() as f64).round() as usize).max(min_attackers));
                order
            }
            _ => {
                return Err(
                    "attacks: specify the attackers: share = 0.2, or agencies = [\"NAME\"]".into(),
                );
            }
        };
        attackers.sort_unstable();
        attackers.dedup();
        Ok(attackers)
    }

    /// Returns the trigger's columns and values. The columns must be features of the job.
    fn trigger(&self, job: &JobSpec) -> Result<Vec<(String, String)>, String> {
        let columns = || {
            let names = job.data.features.iter().flat_map(|feature| feature.columns());
            names.map(|name| job.data.source_column(&name).to_owned())
        };
        let label = &job.data.label;
        let has_classes =
            job.data.has_single_label() && label.duration.is_none() && !label.is_number();
        if columns().next().is_none() || !has_classes {
            return Err("attacks.kind: \"backdoor\" needs a job with features and classes".into());
        }
        let trigger = self.trigger.iter().flatten();
        let trigger = trigger.map(|(name, value)| {
            if columns().any(|column| column == *name) {
                return Ok((name.clone(), value.text()));
            }
            let all: Vec<_> = columns().collect();
            let suggestion = nearest(name, all.iter().map(AsRef::as_ref));
            let suggestion = suggestion
                .map(|suggestion| format!("; did you mean {suggestion:?}?"))
                .unwrap_or_default();
            Err(format!("attacks.trigger: {name:?} is not a feature of the job{suggestion}"))
        });
        let trigger: Vec<_> = trigger.collect::<Result<_, _>>()?;
        if trigger.is_empty() {
            Err("attacks.trigger: specify at least one column and value, such as { x1 = 4.0 }"
                .into())
        } else {
            Ok(trigger)
        }
    }
}
