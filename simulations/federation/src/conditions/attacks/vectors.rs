//! Model poisoning: the vectors that attackers send instead of honest ones.
//!
//! The values are quantised integers at the plan's scale, before masking. No party can inspect another agency's
//! individual vector, so the values are bounded only by the integer range of secure aggregation.

use super::{Attack, AttackKind};
use crate::draws::{gaussian, stream};

impl Attack {
    /// Applies the attack to an agency's vector. Returns `false` if the agency is not an attacker, or the attack
    /// poisons records instead of vectors. `roster_size` is the roster's size, and `agency` is an index into the roster.
    pub(crate) fn poison_vector(
        &self,
        (roster_size, agency): (usize, usize),
        round: u32,
        seed: u64,
        vector: &mut [i64],
    ) -> bool {
        if self.agencies.binary_search(&agency).is_err() {
            return false;
        }
        let mut multiply = |factor: f64| {
            // The conversion saturates on overflow.
            vector.iter_mut().for_each(|value| *value = (*value as f64 * factor).round() as i64);
        };
        match &self.kind {
            AttackKind::FlipLabels { .. } | AttackKind::Backdoor { .. } => return false,
            AttackKind::Scale { factor } => {
                let attackers = self.agencies.partition_point(|attacker| *attacker < roster_size);
                multiply(factor.unwrap_or(roster_size as f64 / attackers.max(1) as f64));
            }
            AttackKind::FlipSigns { factor } => multiply(-factor),
            AttackKind::FreeRider { noise } => {
                let squares: f64 = vector.iter().map(|value| (*value as f64).powi(2)).sum();
                let noise_std_dev = noise * (squares / vector.len().max(1) as f64).sqrt();
                let mut rng = stream(seed, "free rider", &[agency as u64, u64::from(round)]);
                let mut draw = || {
                    if noise_std_dev > 0.0 {
                        (noise_std_dev * gaussian(&mut rng)).round() as i64
                    } else {
                        0
                    }
                };
                vector.iter_mut().for_each(|value| *value = draw());
            }
        }
        true
    }
}
