//! Formats the result of the secure aggregation calculator for users, and explains what the aggregator can and cannot
//! learn under the chosen settings.

use std::fmt;

use tributary_render::{Section, format_sections};

use super::Calculation;

impl fmt::Display for Calculation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { nodes, dim, bits, .. } = self;
        writeln!(f, "secure aggregation among {nodes} agencies, {dim} lanes of {bits} bits\n")?;
        let sections = [&self.thresholds()[..], &self.costs(), &self.guarantees()].concat();
        f.write_str(format_sections(&sections).trim_end())
    }
}

impl Calculation {
    fn thresholds(&self) -> [Section; 2] {
        let Self { nodes, cohort, degree, tolerated_dropouts, .. } = *self;
        let (peers, share_holders) = match self.graph {
            "complete" => ("every other agency".to_owned(), cohort),
            _ => (format!("{degree} others, chosen by a joint coin toss"), degree),
        };
        [
            Section::new("Thresholds").facts([
                ("an agency shares keys with", peers),
                ("C, agencies that may collude", self.corrupt.to_string()),
                ("signatures for a quorum", self.quorum.to_string()),
                ("shares to reconstruct a seed", format!("{} of {share_holders}", self.shamir_t)),
                ("unmasking a sum needs at least", format!("{} of {nodes} agencies", self.u_min)),
                ("maximum value of a lane", format!("{} per agency", self.max_value)),
            ]),
            Section::new("Tolerated dropouts").paragraph(format!(
                "{tolerated_dropouts} of the {cohort} agencies invited to a round may drop out at any point; one \
                 more dropout aborts the attempt, and the next attempt uses fresh noise and masks"
            )),
        ]
    }

    fn costs(&self) -> [Section; 2] {
        let Self { traffic, times, .. } = self;
        let format_traffic = |vector, control| {
            format!("{} + {} of control messages", format_bytes(vector), format_bytes(control))
        };
        [
            Section::new("Traffic per round, excluding transport overhead").facts([
                ("an agency sends", format_traffic(traffic.vector_up, traffic.control_up)),
                ("an agency receives", format_traffic(traffic.sum_down, traffic.control_down)),
                ("the aggregator transfers", format_bytes(traffic.aggregator)),
            ]),
            Section::new("Computation of a round on one core of this machine, masks only").facts([
                ("an agency masks its vector in", format_seconds(times.node_masking)),
                ("the aggregator unmasks a sum in", format_seconds(times.unmasking)),
                ("or, with expected dropouts, in", format_seconds(times.unmasking_with_dropouts)),
            ]),
        ]
    }

    /// Returns the sections on what the aggregator can and cannot learn.
    fn guarantees(&self) -> [Section; 3] {
        let Self { nodes, u_min, corrupt: c, honest_survivors: h, .. } = *self;
        let sum = format!(
            "one sum per round, over at least {u_min} agencies, even if the aggregator is malicious"
        );
        let colluding = format!(
            "with up to {c} colluding agencies: that sum minus their own vectors, which is a sum over at least {h} \
             honest agencies"
        );
        let small_sum_note = format!(
            "NOTE: only {h} honest agencies are guaranteed to be in a sum, so the sum reveals much about each. Use \
             noise, or enrol more agencies"
        );
        [
            Section::new("What the aggregator can learn")
                .list([sum].into_iter().chain((c > 0).then_some(colluding)))
                .list(["who took part, when, from where, and how many bytes were sent"]),
            Section::new("What the aggregator cannot learn").list([
                &format!("any single agency's vector, as long as no more than {c} of {nodes} agencies collude with it"),
                "anything about a finished round from a node that is compromised later, even with recorded traffic \
                 and a quantum computer",
            ]),
            Section::new("What secure aggregation alone does not promise")
                .list([format!(
                    "that a sum over {h} honest agencies reveals little about each (this needs differential \
                     privacy); that an agency sends a useful vector; that a round completes"
                )])
                .paragraphs((h < 5).then_some(small_sum_note)),
        ]
    }
}

/// Formats a byte count with a decimal unit.
pub(super) fn format_bytes(count: u64) -> String {
    let units = ["kB", "MB", "GB", "TB"];
    if count < 1000 {
        return format!("{count} B");
    }
    let (mut value, mut name) = (count as f64, "B");
    for unit in units {
        if value < 999.5 {
            break;
        }
        value /= 1000.0;
        name = unit;
    }
    if value < 10.0 { format!("{value:.1} {name}") } else { format!("{value:.0} {name}") }
}

/// Formats a duration with a suitable unit.
pub(super) fn format_seconds(s: f64) -> String {
    match s {
        s if s < 1e-3 => format!("{:.0} us", s * 1e6),
        s if s < 1.0 => format!("{:.1} ms", s * 1e3),
        s => format!("{s:.1} s"),
    }
}

#[cfg(test)]
mod tests {
    use crate::secagg::tests::settings;
    use crate::secagg::{Rates, Settings, calculate};

    use super::*;

    #[test]
    fn page_explains_what_the_aggregator_can_learn() {
        let text = calculate(&settings(10), &Rates::reference()).unwrap().to_string();
        for words in [
            "over at least 8 agencies, even if the aggregator is malicious",
            "with up to 2 colluding agencies",
            "at least 6 honest agencies",
            "7 of 10",
            "2 of the 10 agencies",
        ] {
            assert!(text.contains(words), "{words}: {text}");
        }
        assert!(!text.contains("NOTE"));
        let few = Settings { min_survivors: 4, ..settings(5) };
        assert!(calculate(&few, &Rates::reference()).unwrap().to_string().contains("NOTE"));
    }

    #[test]
    fn bytes_and_seconds_use_readable_units() {
        assert_eq!(
            [format_bytes(7), format_bytes(1500), format_bytes(40_000_000)],
            ["7 B", "1.5 kB", "40 MB"]
        );
        assert_eq!(
            [format_seconds(2e-6), format_seconds(0.0123), format_seconds(61.2)],
            ["2 us", "12.3 ms", "61.2 s"]
        );
    }
}
