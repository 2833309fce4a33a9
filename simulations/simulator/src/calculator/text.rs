//! Formats the privacy calculator's results and tables as text. The *wide* encoding is that of a job without
//! `privacy.compact`, and "extra noise" is relative to an encoding without rounding.

use std::fmt;

use tributary_dp::{PLD_LABEL, Rounding};

use super::{PrivacySolution, Sweep};

const NOTE: &str = "The bound is proven and is what a node charges. The estimate is numerical, by privacy-loss\n\
 distributions: it shows how loose the bound is, and is not a guarantee.";

fn number(value: Option<f64>) -> String {
    value.map_or("-".to_owned(), |v| format!("{v:.4}"))
}

impl fmt::Display for PrivacySolution {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mark = |name: &str| if name == self.calculated { "  <- calculated" } else { "" };
        let (z, q) = (self.noise_multiplier, self.sampling_rate);
        writeln!(f, "noise multiplier z   {z:.6}{}", mark("noise multiplier"))?;
        writeln!(f, "sampling rate q      {q:.6}{}", mark("sampling rate"))?;
        writeln!(f, "rounds T             {}{}", self.rounds, mark("rounds"))?;
        writeln!(f, "delta                {:e}", self.delta)?;
        let bound = self.epsilon_bound;
        let order =
            if self.order > 0 { format!(" (Renyi order {})", self.order) } else { String::new() };
        writeln!(f, "epsilon, bound       {bound:.4}{order}{}", mark("epsilon"))?;
        writeln!(f, "epsilon, {PLD_LABEL}    {}", number(self.epsilon_estimate))?;
        if !self.adversaries.is_empty() {
            writeln!(f, "\n{:>10} {PLD_LABEL:>10}    adversary", "bound")?;
        }
        for a in &self.adversaries {
            let (bound, estimate) = (number(a.epsilon_bound), number(a.epsilon_estimate));
            let (adversary, shares) = (a.adversary.description(), a.honest_shares);
            writeln!(
                f,
                "{bound:>10} {estimate:>10}  {adversary} ({shares} noise shares unknown to this adversary)"
            )?;
        }
        if let Some(lanes) = &self.lanes {
            writeln!(
                f,
                "\nwide encoding: {} parameters in lanes of {} bits, {} bytes per parameter,\n\
                 {} bytes per node and round; one node's noise has sigma {:.0} in fixed-point units",
                lanes.dimension,
                lanes.bits,
                lanes.bytes_per_parameter,
                lanes.vector_bytes,
                lanes.sigma_local
            )?;
        }
        if !self.encodings.is_empty() {
            writeln!(f, "\nencoding             bits  MB / round  extra noise")?;
        }
        for e in &self.encodings {
            let name = match e.resolution {
                None => "wide".to_owned(),
                Some(Rounding::MIN_RESOLUTION) => "compact (default)".to_owned(),
                Some(resolution) => format!("compact = {resolution}"),
            };
            let (megabytes, extra_noise_percent) =
                (e.vector_bytes as f64 / 1e6, (e.relative_noise - 1.0) * 100.0);
            writeln!(
                f,
                "{name:<19} {:>5} {megabytes:>11.3} {:>+10.1} %",
                e.bits, extra_noise_percent
            )?;
        }
        write!(f, "\n{NOTE}")
    }
}

impl fmt::Display for Sweep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "sampling rate {}, delta {:e}\n", self.sampling_rate, self.delta)?;
        let lanes = self.rows.iter().any(|r| r.lane_bits.is_some());
        let lane_heading = if lanes { "  lane bits" } else { "" };
        writeln!(f, "epsilon   rounds         z     bound  {PLD_LABEL}{lane_heading}")?;
        for r in &self.rows {
            write!(
                f,
                "{:>7} {:>8} {:>9} {:>9} {:>9}",
                r.epsilon,
                r.rounds,
                number(r.noise_multiplier),
                number(r.epsilon_bound),
                number(r.epsilon_estimate)
            )?;
            match r.lane_bits {
                Some(bits) => writeln!(f, " {bits:>10}")?,
                None => writeln!(f)?,
            }
        }
        write!(f, "\n{NOTE}")
    }
}
