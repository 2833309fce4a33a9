//! One regression for each of several disjoint groups of rows, in the same rounds and at the privacy cost of one.
//!
//! A round's vector has one block for each group, which holds the vector of that group's own regression.
//!
//! **Sensitivity.** A record writes one block, so its norm is at most 1, and its group gets the same noise as in a fit
//! of its own. A person writes the blocks of all groups in which they have rows. Their total is clipped to a norm of 1,
//! whatever the earlier sums were, and `overlap` scales the blocks so that this rarely takes effect.

mod overlap;
mod round;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

pub use overlap::Overlap;
use overlap::OverlapRound;
use round::{Block, GroupRound};

use crate::account::{Fate, Finding, RowCheck};
use crate::descriptive::{Factor, GroupReader, describe_groups};
use crate::regression::Regression;
use crate::{AnalysisError, Context, Method, PublishedSum, RoundProgram, Shape};

/// A regression that is fitted separately in each group.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Subgroups {
    /// The model of every group.
    pub model: Regression,
    /// Each combination of these factors' levels is a group.
    pub by: Vec<Factor>,
}

/// One group's part of the published sums.
#[derive(Debug, Clone, PartialEq)]
pub struct GroupSums {
    /// The group's regression, which knows how many groups share the rounds.
    pub model: Regression,
    /// The sums for its [`Regression::fit`].
    pub sums: Vec<PublishedSum>,
    /// In how many groups its persons have rows.
    pub overlap: Overlap,
}

/// The arrangement of the rounds and of their vectors.
struct Layout<'a> {
    groups: GroupReader<'a>,
    model: Regression,
    /// The rounds of one regression, and the length of a block.
    block: Shape,
    /// Whether a first round measures the overlap of the groups' persons.
    measures_overlap: bool,
    /// The model's first rounds, which place the knots of its splines. They sum all groups into the first block, so that
    /// the groups have the same knots and their coefficients can be compared.
    shared_rounds: usize,
}

impl Subgroups {
    /// Divides the sums of the rounds so far among the groups. The last factor's level varies fastest.
    ///
    /// # Errors
    /// If the model or the factors do not suit the context.
    pub fn split(
        &self,
        context: &Context,
        sums: &[PublishedSum],
    ) -> Result<Vec<GroupSums>, AnalysisError> {
        Ok(self.layout(context)?.split(context, sums))
    }

    fn layout(&self, context: &Context) -> Result<Layout<'_>, AnalysisError> {
        let fail = |problem: &str| Err(AnalysisError(problem.to_owned()));
        if self.by.is_empty() {
            return fail("subgroups need at least one grouping column");
        }
        let (groups, mut model) = (GroupReader::new(&self.by, context)?, self.model.clone());
        model.cox.other_subgroups = groups.count.saturating_sub(1);
        Ok(Layout {
            groups,
            block: model.shape(context)?,
            model,
            measures_overlap: context.records_per_person > Some(1),
            shared_rounds: self.model.knot_rounds(context),
        })
    }
}

impl Layout<'_> {
    fn split(&self, context: &Context, sums: &[PublishedSum]) -> Vec<GroupSums> {
        let (overlaps, sums) = match sums.split_first().filter(|_| self.measures_overlap) {
            Some((first, rest)) => (Overlap::decode(first, self.groups.count), rest),
            None => (vec![Overlap::NONE; self.groups.count], sums),
        };
        let of_group = |(group, overlap): (usize, Overlap)| {
            let sums = sums.iter().enumerate().map(|(round, sum)| {
                let (block, scale) = if round < self.shared_rounds {
                    (0, 1.0)
                } else {
                    (group, scale(overlap, context))
                };
                let own = sum.values.chunks(self.block.length.max(1)).nth(block);
                let mut values = own.unwrap_or_default().to_vec();
                for value in &mut values {
                    *value /= scale;
                }
                PublishedSum { values, noise: sum.noise / scale }
            });
            GroupSums { model: self.model.clone(), sums: sums.collect(), overlap }
        };
        overlaps.into_iter().enumerate().map(of_group).collect()
    }
}

/// Returns the factor of a group's block. Sums without noise are not clipped, and need none.
fn scale(overlap: Overlap, context: &Context) -> f64 {
    if context.is_exact { 1.0 } else { 1.0 / (overlap.limit as f64).sqrt() }
}

impl Method for Subgroups {
    fn columns(&self) -> Vec<String> {
        let mut names = self.model.columns();
        let mut seen: std::collections::BTreeSet<String> = names.iter().cloned().collect();
        let grouping = self.by.iter().map(|factor| factor.column.clone());
        names.extend(grouping.filter(|name| seen.insert(name.clone())));
        names
    }

    fn shape(&self, context: &Context) -> Result<Shape, AnalysisError> {
        let Layout { groups, block, measures_overlap, .. } = self.layout(context)?;
        let counts = if measures_overlap { overlap::length(groups.count) } else { 0 };
        Ok(Shape {
            rounds: block.rounds + u32::from(measures_overlap),
            length: block.length.saturating_mul(groups.count).max(counts),
        })
    }

    fn round<'a>(
        &'a self,
        context: &'a Context,
        earlier: &[PublishedSum],
    ) -> Box<dyn RoundProgram + 'a> {
        let Ok(layout) = self.layout(context) else {
            return Box::new(crate::regression::EmptyRound);
        };
        let Some(round) = earlier.len().checked_sub(usize::from(layout.measures_overlap)) else {
            return Box::new(OverlapRound(layout.groups));
        };
        if self.model.has_ended(context, &earlier[earlier.len() - round..]) {
            return Box::new(crate::regression::EmptyRound);
        }
        let is_shared = round < layout.shared_rounds;
        let groups = layout.split(context, earlier);
        let blocks =
            groups.iter().take(if is_shared { 1 } else { groups.len() }).map(|group| Block {
                program: group.model.program(context, &group.sums),
                scale: if is_shared { 1.0 } else { scale(group.overlap, context) },
            });
        Box::new(GroupRound::new(layout.groups, blocks.collect(), layout.block.length, context))
    }

    fn row_check<'a>(&'a self, context: &'a Context) -> RowCheck<'a> {
        let (mut check_model, groups) =
            (self.model.row_check(context), GroupReader::new(&self.by, context).ok());
        Box::new(move |row, findings| {
            check_model(row, findings);
            let omission = groups.as_ref().and_then(|groups| groups.omission(row));
            let is_omitted = |finding: &Finding| matches!(finding.fate, Fate::LeftOut(_));
            if !findings.iter().any(is_omitted) {
                findings.extend(omission);
            }
        })
    }

    fn title(&self) -> String {
        let labels: Vec<String> = self.by.iter().map(Factor::label).collect();
        format!("{}, by {}", self.model.title(), labels.join(" and "))
    }

    fn describe(&self, context: &Context) -> Vec<String> {
        let mut sentences = self.model.describe(context);
        let Ok(layout) = self.layout(context) else { return sentences };
        // The groups come directly after the model, ahead of the method.
        sentences.insert(sentences.len().min(1), format!(
            "The model is fitted separately{}, and all sums are released for each of the {} groups.",
            describe_groups(&self.by),
            layout.groups.count
        ));
        if layout.measures_overlap {
            sentences.push(
                "One more round counts each group's persons by the number of groups in which they have rows."
                    .to_owned(),
            );
        }
        if layout.measures_overlap && !context.is_exact {
            sentences.push(
                "The limit on a person's contribution applies to their total over all groups."
                    .to_owned(),
            );
        }
        sentences
    }

    fn singles_out_agencies(&self) -> bool {
        self.model.singles_out_agencies()
    }
}
