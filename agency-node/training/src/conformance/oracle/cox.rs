//! The oracle for survival models, which loops over the time intervals.

/// Ends of intervals, and how many features come before the baseline.
pub(in crate::conformance) struct Cox {
    ends: Vec<f64>,
    inputs: usize,
}

impl Cox {
    pub(super) fn new(ends: &[f64], inputs: usize) -> Self {
        Self { ends: ends.to_vec(), inputs }
    }

    fn score(&self, parameters: &[f64], row: &[f32]) -> f64 {
        parameters[..self.inputs].iter().zip(row).map(|(b, x)| b * f64::from(*x)).sum()
    }

    /// The logarithm of a record's hazard in each interval.
    fn hazards(&self, parameters: &[f64], row: &[f32]) -> Vec<f64> {
        let score = self.score(parameters, row);
        parameters[self.inputs..].iter().map(|alpha| alpha + score).collect()
    }

    pub(super) fn loss(&self, parameters: &[f64], row: &[f32], label: f32) -> f64 {
        loss(&self.ends, &self.hazards(parameters, row), label)
    }

    pub(super) fn probability(&self, parameters: &[f64], row: &[f32]) -> f64 {
        probability(&self.hazards(parameters, row))
    }
}

/// Returns the negative log-likelihood of surviving until the observed time and, if it occurred, of the event. Time is
/// measured in intervals.
pub(super) fn loss(ends: &[f64], hazards: &[f64], label: f32) -> f64 {
    let (time, event) = (f64::from(label.abs()), label > 0.0);
    let (mut loss, mut start) = (0.0, 0.0);
    for (end, logarithm) in ends.iter().zip(hazards) {
        let hazard = logarithm.exp();
        if time <= *end {
            let share = (time - start) / (end - start);
            return loss + share * hazard - if event { hazard.ln() } else { 0.0 };
        }
        loss += hazard;
        start = *end;
    }
    loss
}

/// Returns the probability of the event by the end of the last interval.
pub(super) fn probability(hazards: &[f64]) -> f64 {
    let survived: f64 = hazards.iter().map(|logarithm| (-logarithm.exp()).exp()).product();
    1.0 - survived
}
