//! The job used by end-to-end and chaos tests: a tiny neural network over the columns of [`crate::table`].

/// The settings from which a test job file is generated.
#[derive(Debug, Clone)]
pub struct Job {
    /// The job's name.
    pub name: String,
    /// The names of the participating agencies.
    pub agencies: Vec<String>,
    /// The dataset's name at every agency.
    pub dataset: String,
    /// Number of training rounds, excluding the statistics round.
    pub rounds: u32,
    /// Epsilon of the whole job, as TOML text.
    pub epsilon: String,
    /// Name of the first numeric column.
    pub column: String,
    /// Minimum number of agencies whose vectors must be in a sum.
    pub min_survivors: usize,
    /// Widths of the hidden layers, as TOML text.
    pub hidden: String,
}

impl Job {
    /// Creates a job for these agencies on the dataset `toy`, with the lowest `min_survivors` that the protocol allows,
    /// such as 3 of 3 or 4 of 5.
    pub fn new<'a>(agencies: impl IntoIterator<Item = &'a str>, rounds: u32) -> Self {
        let agencies: Vec<String> = agencies.into_iter().map(str::to_owned).collect();
        Self {
            name: "toy".into(),
            min_survivors: min_allowed_survivors(agencies.len()),
            agencies,
            dataset: "toy".into(),
            rounds,
            epsilon: "1.0".into(),
            column: "x1".into(),
            hidden: "[4]".into(),
        }
    }

    /// The job file.
    pub fn to_toml(&self) -> String {
        let Self { name, agencies, dataset, rounds, epsilon, column, .. } = self;
        let Self { min_survivors, hidden, .. } = self;
        format!(
            r#"name = "{name}"
description = "Learn a made-up rule, for a test."
agencies = {agencies:?}
dataset = "{dataset}"

[data.label]
column = "y"
positive = "1"
negative = "0"

[[data.features]]
kind = "numeric"
column = "{column}"
min = -2.0
max = 2.0

[[data.features]]
kind = "numeric"
column = "x2"
min = -2.0
max = 2.0

[[data.features]]
kind = "category"
column = "kind"
values = ["red", "green", "blue"]

[model]
family = "mlp"
hidden = {hidden}

[training]
rounds = {rounds}
learning_rate = 0.5
momentum = 0.5
seed = 7

[privacy]
mode = "record"
epsilon = {epsilon}
delta = 1e-6
clip_norm = 1.0
sampling_rate = 0.1

[secure_aggregation]
corrupt_fraction = 0.2
dropout_fraction = 0.2
min_survivors = {min_survivors}
max_attempts = 4
spare_attempts = 10
"#
        )
    }
}

/// Returns the lowest `min_survivors` allowed when the corrupt and dropout fractions are 0.2: the larger of a quorum
/// and four fifths of the agencies.
pub fn min_allowed_survivors(agencies: usize) -> usize {
    let corrupt = agencies.div_ceil(5);
    let quorum = (agencies + corrupt) / 2 + 1;
    quorum.max((agencies * 4).div_ceil(5))
}
