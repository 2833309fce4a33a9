//! Refines the description of a local table for training: it trims bounds, omits rare values, and finds identifiers
//! and columns that leak the target. A feature's type is the one that [`crate::Profile::propose`] gives it.
//!
//! The result is a codebook and hints, from which `tributary-drafting` writes the job. A card beside the table decides
//! about the columns that it describes. If it describes every column that the job uses, the table changes nothing in
//! the job, which is then the one that real agencies with that card would get.

mod bounds;
mod categories;
mod choice;
mod classes;
mod cleaning;
mod code_lists;
mod code_shape;
mod dates;
mod described;
mod follow_up;
mod identifiers;
mod label;
mod leaks;
mod list_kinds;
mod plan;
mod proposer;
mod target_bounds;
mod targets;
mod texts;

use std::collections::BTreeSet;

use tributary_catalogue::{CategoryCard, Codebook, CodesCard};
use tributary_data::mapping::Mapping;
use tributary_decisions::{JobOptions, LeftOut, Reason, TableHints};

pub use self::code_lists::CodeCounts;
pub use self::list_kinds::{TargetFacts, TargetReading, may_be_grouped_codes};
pub use self::plan::{literal, reference};
pub use self::proposer::propose_for_prediction;
pub use self::targets::{infer_classes, listed_values};
pub use self::texts::{TextSample, has_user_message};

/// What a job on a local table is meant to learn, and what is already known about the table.
#[derive(Debug, Clone, Copy)]
pub struct Request<'a> {
    /// The user's options, resolved against the table's column names.
    pub options: &'a JobOptions,
    /// The card beside the table, which may be empty. The table's columns must be named as the card spells them.
    pub card: &'a Codebook,
    /// Whether the card was itself derived from the records, as that of a data frame is. Its bounds are then not public,
    /// and its lists only say which columns hold texts, and in which order.
    pub is_card_from_records: bool,
    /// The columns that held strings in the data frame from which the table was written.
    pub strings: &'a [String],
    /// The single codes of the targets. Those of every target that holds lists are needed.
    pub code_counts: &'a [CodeCounts],
    /// The inputs that were found to hold lists of codes, which the card does not describe.
    pub code_inputs: &'a [(String, CodesCard)],
    /// The mapping with which the table was read.
    pub mapping: &'a Mapping,
    /// The job's epsilon, if it has differential privacy.
    pub epsilon: Option<f64>,
    /// Whether the model is boosted trees.
    pub is_for_trees: bool,
}

/// The description of a local table for one job.
#[derive(Debug, Default)]
pub struct TrainingProposal {
    /// An entry for every column: the card's, the proposed one, or an empty one if the column is left out. Its lists
    /// may be longer than a card file allows.
    pub codebook: Codebook,
    /// The findings that a card cannot express.
    pub hints: TableHints,
    /// Expressions that must all be true for a row to be used.
    pub conditions: Vec<String>,
    /// An expression that is false for the rows of the target's rare classes, if it has any.
    pub common_classes: Option<String>,
    /// Mapping rules by column, which make the cells fit the proposal.
    pub rules: toml::Table,
}

impl TrainingProposal {
    /// Starts from the card, with an entry for each of the table's columns.
    fn from_card(card: &Codebook, order: Vec<String>) -> Self {
        let mut codebook = card.clone();
        let absent = codebook.columns.keys().filter(|name| !order.contains(name));
        let left_out = absent.map(|name| LeftOut::new(name, Reason::NotInTable)).collect();
        for name in &order {
            codebook.columns.entry(name.clone()).or_default();
        }
        Self {
            codebook,
            hints: TableHints { order, left_out, ..TableHints::default() },
            ..Self::default()
        }
    }
}

/// Describes the labels of a folder of pictures, in the order of torchvision's `ImageFolder`. Each subfolder's name is a
/// class, even `None`.
#[must_use]
pub fn folder_classes(mut names: BTreeSet<String>) -> Option<CategoryCard> {
    names.remove("");
    (!names.is_empty()).then(|| CategoryCard::from_values(names.into_iter().collect()))
}
