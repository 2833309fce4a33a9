//! Drafts a job from the user's options and the table's profile (its per-column statistics).

use std::collections::HashSet;

use tributary_drafting::{
    Ask, DEFAULT_FAMILY, Decision, Draft, FAMILIES, Kind, Target, Topic, default_delta,
    intervals_from_events,
};
use tributary_federation::error::SimulationError;
use tributary_federation::tables::user_tables::TableFile;
use tributary_job::spec::{BoundsFrom, FeatureSpec};

use super::options::{ColumnOverride, Options, Roles};
use super::plan::Plan;
use super::split::{agencies, site_decisions};
use crate::decide::categories::{self, Threshold};
use crate::decide::choice::{self, Context, LeftOut};
use crate::decide::follow_up::{FollowUp, exposure_hint};
use crate::decide::label::{self, Request};
use crate::decide::times;
use crate::detect::leaks::Outcomes;
use crate::profile::columns::Columns;

/// With `--keep-all`, the job lists every category value if the table has fewer rows than this and no person column. In
/// such a table, hardly any value would occur often enough to be listed otherwise.
const TINY_TABLE_ROWS: u64 = 100;

/// The name of a column that is left out, and why.
type ColumnAndReason = (String, String);

/// The inputs of a draft.
pub(super) struct Drafting<'a> {
    pub options: &'a Options,
    pub file: &'a TableFile,
    pub roles: &'a Roles,
    pub columns: Columns,
    pub plan: Plan<'a>,
}

impl Drafting<'_> {
    /// Makes all decisions and records them in `self.plan`. `origin` is a sentence that states how the job file was
    /// produced.
    ///
    /// # Errors
    /// If the table has no usable target or feature, or the user does not answer a prompt.
    pub fn draft(
        &mut self,
        origin: String,
        dataset: String,
        ask: Ask<'_>,
    ) -> Result<Draft, SimulationError> {
        let (options, roles, rows) = (self.options, self.roles, self.columns.rows);
        let (target, outcomes) = self.target(ask)?;
        let site = roles.site.map(|index| &self.columns.all[index]);
        let agencies = agencies(site, rows).map_err(|problem| self.table_error(&problem))?;
        self.plan
            .decisions
            .extend(site.iter().flat_map(|site| site_decisions(site, agencies.len())));
        let person = roles.person.map(|index| &self.columns.all[index]);
        person.into_iter().for_each(|person| self.plan.require_value(person));
        let person = person.map(|person| person.name.clone());
        let delta = default_delta(rows);
        let family = options.family.clone().unwrap_or_else(|| DEFAULT_FAMILY.to_owned());
        let mut threshold = self.threshold();
        if options.keep_all && rows < TINY_TABLE_ROWS && roles.person.is_none() {
            threshold.min_persons = 1;
        }
        // The first model family is boosted trees.
        let is_for_trees = family == FAMILIES[0];
        let context = Context { outcomes: &outcomes, threshold, is_for_trees, keeps_leaks: false };
        let (features, left_out) = self.features(context)?;
        // A job with differential privacy gets a note that its bounds were taken from the table.
        if let Some(text) = options.epsilon.0.and(BoundsFrom::Table.warning_with_remedy()) {
            let decision = Decision {
                topic: Topic::Privacy,
                column: None,
                text,
                option: None,
                warning: false,
            };
            self.plan.decisions.push(decision);
        }
        Ok(Draft {
            origin,
            dataset,
            agencies,
            column: self.columns.all[roles.target].name.clone(),
            target,
            features,
            bounds_from: BoundsFrom::Table,
            left_out,
            person,
            epsilon: options.epsilon.0,
            delta,
            records: rows,
            family,
        })
    }

    /// Returns a data error that consists of the table's path and `problem`.
    pub fn table_error(&self, problem: &str) -> SimulationError {
        SimulationError::Data(format!("{}: {problem}", self.options.table.display()))
    }

    fn threshold(&self) -> Threshold {
        Threshold::new(
            self.columns.rows,
            self.options.epsilon.0.is_some(),
            self.roles.person.is_some(),
        )
    }

    fn target(&mut self, ask: Ask<'_>) -> Result<(Target, Outcomes), SimulationError> {
        let (options, roles) = (self.options, self.roles);
        let exposure = roles.exposure.map(|index| self.columns.all[index].name.clone());
        // `roles.kept` lists the columns that `--keep` names.
        let is_kept = roles.kept.contains(&roles.target);
        let request = Request {
            kind: options.kind.or(match roles.readings[roles.target] {
                ColumnOverride::Category => Some(Kind::Classes),
                ColumnOverride::Number if exposure.is_none() => Some(Kind::Number),
                _ => None,
            }),
            positive: options.event.as_deref().or(options.positive.as_deref()),
            is_event: roles.duration.is_some(),
            exposure: exposure.as_deref(),
            keeps_classes: is_kept || options.keep_all,
            keeps_sentinels: is_kept,
            epsilon: options.epsilon.0,
            threshold: self.threshold(),
        };
        let target_result =
            label::target(&mut self.columns.all[roles.target], request, &mut self.plan, ask);
        let (mut target, outcomes) = target_result.map_err(|problem| self.table_error(&problem))?;
        for (role, index) in
            [(FollowUp::Duration, roles.duration), (FollowUp::Exposure, roles.exposure)]
        {
            let Some(index) = index else { continue };
            let prepared = role.prepare(
                &mut self.columns.all[index],
                roles.kept.contains(&index),
                &mut self.plan,
            );
            let max_duration = prepared.map_err(|problem| self.table_error(&problem))?.max;
            if role == FollowUp::Duration {
                let [label, duration] =
                    [roles.target, index].map(|index| self.columns.all[index].name.as_str());
                let mut times = times::read_event_times(self.file, (label, &target), duration)?;
                times.retain(|time| *time <= max_duration);
                let survival_target = target.with_duration(duration, intervals_from_events(times));
                target = survival_target
                    .map_err(|cause| self.table_error(&format!("column {label:?} {cause}")))?;
            }
        }
        let column = &self.columns.all[roles.target];
        let mut target_decisions =
            target.decisions(&column.name, label::other_kind(column, &target));
        target_decisions.extend(label::details(&column.name, &target));
        self.plan.decisions.splice(..0, target_decisions);
        if matches!(target, Target::Count { exposure: None, .. }) {
            let others = self.columns.all.iter().filter(|other| other.name != column.name);
            self.plan.decisions.extend(others.filter_map(exposure_hint));
        }
        Ok((target, outcomes))
    }

    /// The features, and the other columns with the reason why they are left out.
    fn features(
        &mut self,
        context: Context<'_>,
    ) -> Result<(Vec<FeatureSpec>, Vec<ColumnAndReason>), SimulationError> {
        let roles = self.roles;
        let mut chosen: Vec<(usize, Result<FeatureSpec, LeftOut>)> = Vec::new();
        for index in (0..self.columns.all.len()).filter(|index| *index != roles.target) {
            chosen.push((index, self.feature(index, context)));
        }
        if chosen.iter().all(|(_, feature)| feature.is_err()) {
            // No feature remains, so use the columns that were left out for target leakage as features. A model with a
            // warning is more useful than no model.
            for (index, feature) in &mut chosen {
                if feature.as_ref().is_err_and(|left_out| left_out.is_leak) {
                    *feature = self.feature(*index, Context { keeps_leaks: true, ..context });
                }
            }
        }
        let (mut features, mut left_out) = (Vec::new(), Vec::new());
        for (index, feature) in chosen {
            let column = &self.columns.all[index];
            match feature {
                Ok(feature) => features.push((column, feature)),
                Err(cause) => {
                    self.plan.decisions.push(cause.decision(&column.name));
                    left_out.push((column.name.clone(), cause.reason));
                }
            }
        }
        for name in self.unreadable_columns() {
            let reason =
                "has the same name as another column, or a type that is neither number nor text";
            let text = format!(
                "Column {name:?} is left out: it {reason}. Rename or convert it in the table."
            );
            self.plan.decisions.push(Decision::new(Topic::LeftOut, &name, text).warn_if(true));
            left_out.push((name, reason.to_owned()));
        }
        if features.is_empty() {
            let reasons: String =
                left_out.iter().map(|(name, reason)| format!("\n  {name:?} {reason}")).collect();
            return Err(self.table_error(&format!(
                "no usable feature columns (use --keep COLUMN to include an excluded column):{reasons}"
            )));
        }
        self.plan.decisions.extend(categories::finish(&mut features, context.threshold));
        Ok((features.into_iter().map(|(_, feature)| feature).collect(), left_out))
    }

    fn feature(&mut self, index: usize, context: Context<'_>) -> Result<FeatureSpec, LeftOut> {
        if let Some(role) = self.roles.other_role(index) {
            return Err(LeftOut::on_request(role));
        }
        let column_override = match self.roles.readings[index] {
            ColumnOverride::Automatic if self.options.keep_all => ColumnOverride::Keep,
            column_override => column_override,
        };
        choice::feature(&mut self.columns.all[index], column_override, context, &mut self.plan)
    }

    /// Returns the distinct header names that the reader cannot select, because they are duplicated or have an
    /// unsupported type.
    fn unreadable_columns(&self) -> Vec<String> {
        let mut names = self.file.open().ok().and_then(|table| table.names()).unwrap_or_default();
        let mut known: HashSet<String> =
            self.columns.all.iter().map(|column| column.name.clone()).collect();
        names.retain(|name| known.insert(name.clone()));
        names
    }
}
