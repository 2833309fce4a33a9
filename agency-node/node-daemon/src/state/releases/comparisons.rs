//! The latest results of `model compare` for each release, which the desk shows.
//!
//! They have no noise, so they are as confidential as the records. They lie beside the release, and not among its files, so
//! no export, backup or message contains them.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use tributary_files::{if_exists, replace};
use tributary_inference::compare::Outcome;

use super::ReleaseStore;

/// With what a model was compared.
#[derive(Debug, Clone, Copy)]
pub enum Against {
    /// The model that the agency can train alone.
    Alone,
    /// Another version.
    Version,
}

/// The latest comparisons of a model.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Comparisons {
    /// With training alone.
    pub with_alone: Option<Kept>,
    /// With another version.
    pub with_version: Option<Kept>,
}

/// The result of one comparison.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Kept {
    /// Its date, as `YYYY-MM-DD`.
    pub date: String,
    /// The dataset whose records were scored, which need not be the model's. Only its stewards may see the result.
    pub dataset: String,
    /// The scores.
    pub outcome: Outcome,
}

impl ReleaseStore {
    /// Returns the latest comparisons of the model of the job with this hex hash. One that cannot be read counts as absent.
    pub fn comparisons(&self, job: &str) -> Comparisons {
        let read = |against| read_kept(&self.comparison_path(job, against));
        Comparisons { with_alone: read(Against::Alone), with_version: read(Against::Version) }
    }

    /// Replaces the latest comparison of a release that the agency holds. Only the node's user can read the file.
    pub fn keep_comparison(&self, job: &str, against: Against, kept: &Kept) -> anyhow::Result<()> {
        let path = self.comparison_path(job, against);
        replace(&path, &serde_json::to_vec(kept)?, Some(tributary_files::PRIVATE))
            .with_context(|| format!("writing {}", path.display()))
    }

    /// Deletes the comparisons of a job's model.
    pub fn delete_comparisons(&self, job: &str) -> anyhow::Result<()> {
        for path in [Against::Alone, Against::Version].map(|one| self.comparison_path(job, one)) {
            if_exists(fs::remove_file(&path))
                .with_context(|| format!("deleting {}", path.display()))?;
        }
        Ok(())
    }

    /// Deletes the comparisons that have scored the records of one of these datasets.
    pub(super) fn delete_comparisons_on(&self, datasets: &BTreeSet<String>) -> anyhow::Result<()> {
        for (job, _) in self.manifests()? {
            for path in
                [Against::Alone, Against::Version].map(|one| self.comparison_path(&job, one))
            {
                if read_kept(&path).is_some_and(|kept| datasets.contains(&kept.dataset)) {
                    if_exists(fs::remove_file(&path))
                        .with_context(|| format!("deleting {}", path.display()))?;
                }
            }
        }
        Ok(())
    }

    fn comparison_path(&self, job: &str, against: Against) -> PathBuf {
        self.job_folder(job).join(match against {
            Against::Alone => "compared-with-alone.json",
            Against::Version => "compared-with-version.json",
        })
    }
}

fn read_kept(path: &Path) -> Option<Kept> {
    serde_json::from_slice(&fs::read(path).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use tributary_training::scoring::gain::Gain;

    use super::*;
    use crate::state::releases::Delivery;

    #[test]
    fn the_latest_result_is_private_and_goes_with_the_release() {
        let dir = tempfile::tempdir().unwrap();
        let store = ReleaseStore::in_dir(dir.path());
        store.record("ab", &Delivery::Awaited).unwrap();
        let kept = |score| Kept {
            date: "2026-01-02".into(),
            dataset: "stays".into(),
            outcome: Outcome {
                against: "training alone".into(),
                metric: "AUC".into(),
                score,
                other_score: 0.5,
                gain: Gain::new(score - 0.5, None),
                records: 9,
                origin: "of a separate table".into(),
            },
        };
        for score in [0.625, 0.75] {
            store.keep_comparison("ab", Against::Alone, &kept(score)).unwrap();
        }
        let expected = Comparisons { with_alone: Some(kept(0.75)), with_version: None };
        assert_eq!(store.comparisons("ab"), expected);
        let file = fs::metadata(store.comparison_path("ab", Against::Alone)).unwrap();
        assert_eq!(file.permissions().mode() & 0o777, 0o600);
        store.delete("ab").unwrap();
        assert_eq!(store.comparisons("ab"), Comparisons::default());
    }
}
