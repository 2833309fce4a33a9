//! The test oracle for survival models: a simple implementation of the loss and the event probability, which loops over
//! the time intervals.

/// A proportional hazards model with the given interval ends. Its parameters are `inputs` feature coefficients,
/// followed by one log baseline hazard per interval.
pub(crate) struct Cox {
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
    fn log_hazards(&self, parameters: &[f64], row: &[f32]) -> Vec<f64> {
        let score = self.score(parameters, row);
        parameters[self.inputs..].iter().map(|log_baseline| log_baseline + score).collect()
    }

    pub(super) fn loss(&self, parameters: &[f64], row: &[f32], label: f32) -> f64 {
        loss(&self.ends, &self.log_hazards(parameters, row), label)
    }

    pub(super) fn probability(&self, parameters: &[f64], row: &[f32]) -> f64 {
        probability(&self.log_hazards(parameters, row))
    }
}

/// Returns the negative log-likelihood of surviving until the observed time and, unless the record is censored, of
/// having the event at that time. Each hazard is a rate per whole interval, whatever the interval's length. `label` is
/// the observed time in the unit of `ends`, positive for an event and negative if censored.
pub(super) fn loss(ends: &[f64], log_hazards: &[f64], label: f32) -> f64 {
    let (time, event) = (f64::from(label.abs()), label > 0.0);
    let (mut loss, mut start) = (0.0, 0.0);
    for (end, log_hazard) in ends.iter().zip(log_hazards) {
        let hazard = log_hazard.exp();
        if time <= *end {
            let observed_fraction = (time - start) / (end - start);
            return loss + observed_fraction * hazard - if event { hazard.ln() } else { 0.0 };
        }
        loss += hazard;
        start = *end;
    }
    loss
}

/// Returns the probability of the event by the end of the last interval.
pub(super) fn probability(log_hazards: &[f64]) -> f64 {
    let survival_probability: f64 =
        log_hazards.iter().map(|log_hazard| (-log_hazard.exp()).exp()).product();
    1.0 - survival_probability
}
