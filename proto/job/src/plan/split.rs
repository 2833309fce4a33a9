//! Tells a researcher what the rule that holds out records costs a job. This module reads only public settings.

use super::Plan;
use crate::spec::JobSpec;

impl Plan {
    /// Returns what a key would save a job that has none. The arguments are those
    /// from which the plan was derived.
    #[must_use]
    pub fn describe_split(
        &self,
        spec: &JobSpec,
        declared: &[u64],
        is_continuation: bool,
    ) -> Option<String> {
        if !spec.has_two_parts()
|| spec.data.key_column.is_some()
            // A later job keeps the split of its model, whatever keys are confirmed.
            || is_continuation
        {
            return None;
        }
        let mut keyed = spec.clone();
        keyed.data.key_column =
            Some(spec.data.person_column.clone().unwrap_or_else(|| "record key".to_owned()));
        let keyed = Self::expected(&keyed, declared, is_continuation).ok()?;
        let saving = if spec.privacy.noise_multiplier.is_some() {
            format!("epsilon would be {:.3}", keyed.epsilon().ok()??.epsilon)
        } else {
            let noise = |plan: &Self| Some(plan.main().release()?.parameters.noise_multiplier);
            format!(
                "training would have {:.0} % less noise",
                100.0 * (1.0 - noise(&keyed)? / noise(self)?)
            )
        };
        Some(format!(
            "the records have no confirmed key, so each is charged both for training and for the evaluation. With a key in \
             the codebook, {saving}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use crate::WrittenJob;
    use tributary_dp::Part;

    use super::*;
    use crate::plan::tests::JOB;

    const DECLARED: [u64; 5] = [1000; 5];

    fn planned(change: impl Fn(&mut WrittenJob)) -> (Plan, Option<String>) {
        let mut spec = WrittenJob::from_toml(&format!("{JOB}[evaluation]\n")).unwrap();
        change(&mut spec);
        let spec = spec.resolve(&DECLARED);
        let plan = Plan::expected(&spec, &DECLARED, false).unwrap();
        let note = plan.describe_split(&spec, &DECLARED, false);
        (plan, note)
    }

    #[test]
    fn only_a_key_or_an_unchanged_table_lets_the_parts_be_charged_separately() {
        let is_separate = |plan: &Plan| {
            plan.privacy.as_ref().unwrap().releases().any(|series| series.part != Part::All)
        };
        let noise = |plan: &Plan| plan.main().release().unwrap().parameters.noise_multiplier;
        let (keyed, note) = planned(|spec| spec.data.key_column = Some("id".into()));
        assert!(is_separate(&keyed) && note.is_none());

        let (keyless, note) = planned(|_| ());
        assert!(!is_separate(&keyless));
        assert!(keyless.epsilon().unwrap().unwrap().epsilon <= 2.0);
        let saving = 100.0 * (1.0 - noise(&keyed) / noise(&keyless));
        assert!((3.0..20.0).contains(&saving), "{saving}");
        assert!(note.unwrap().contains(&format!("{saving:.0} % less noise")));
    }
}
