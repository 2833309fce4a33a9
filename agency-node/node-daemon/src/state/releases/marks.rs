//! What this agency has noted about a release that has not arrived. Each note is a small file in the job's folder.

use std::fs;

use tributary_files::{create_folder, if_exists, save};

use super::{Delivery, ReleaseStore};

/// The hash of the job whose model `NAME@current` keeps until this release arrives.
pub(super) const STAND_IN: &str = "stand-in";

/// The SHA-256 of the release's model file, as another agency has confirmed it.
const TRUSTED_MODEL: &str = "trusted-model";

impl ReleaseStore {
    /// Notes which model stays in use if `job` becomes current after `earlier`, but has not arrived.
    pub(crate) fn hand_over(&self, earlier: Option<&str>, job: &str) -> anyhow::Result<()> {
        let in_use = earlier.and_then(|earlier| {
            if self.release(earlier).is_some() {
                Some(earlier.to_owned())
            } else {
                self.stand_in(earlier)
            }
        });
        self.write_mark(job, STAND_IN, in_use.filter(|_| self.release(job).is_none()).as_deref())
    }

    /// Returns the hash of the job whose model was in use when `job` became current, until the release of `job` arrives.
    pub fn stand_in(&self, job: &str) -> Option<String> {
        fs::read_to_string(self.job_folder(job).join(STAND_IN)).ok()
    }

    /// Notes the confirmed SHA-256 of a job's model file, and makes the daemon ask for the release again.
    pub fn trust_model(&self, job: &str, sha256: &str) -> anyhow::Result<()> {
        self.write_mark(job, TRUSTED_MODEL, Some(sha256))?;
        self.record(job, &Delivery::Awaited)
    }

    pub(crate) fn trusted_model(&self, job: &str) -> Option<String> {
        fs::read_to_string(self.job_folder(job).join(TRUSTED_MODEL)).ok()
    }

    fn write_mark(&self, job: &str, name: &str, text: Option<&str>) -> anyhow::Result<()> {
        let folder = self.job_folder(job);
        let Some(text) = text else {
            if_exists(fs::remove_file(folder.join(name)))?;
            return Ok(());
        };
        create_folder(&folder)?;
        Ok(save(&folder.join(name), text.as_bytes(), false)?)
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Files, Receipt};
    use super::*;
    use crate::fixtures::{Federation, JOB};

    #[test]
    fn the_last_model_in_use_stands_in_until_the_current_one_arrives() {
        let dir = tempfile::tempdir().unwrap();
        let store = ReleaseStore::in_dir(dir.path());
        let jobs =
            ["", "project = \"cardio\""].map(|line| Federation::new(&format!("{line}\n{JOB}")).job);
        let [first, third] = jobs.each_ref().map(|job| job.hash().to_string());
        let receipt = Receipt { rounds: 4, planned_rounds: 4, is_complete: true };
        let receive = |job| store.stage(job, &Files::new(), receipt).unwrap().commit().unwrap();
        receive(&jobs[0]);
        store.hand_over(Some(&first), "second").unwrap();
        store.hand_over(Some("second"), &third).unwrap();
        assert_eq!(store.stand_in(&third), Some(first));
        // Once it has been in use, its loss must not bring back an older model.
        receive(&jobs[1]);
        store.delete(&third).unwrap();
        store.hand_over(Some(&third), "second").unwrap();
        assert_eq!((store.stand_in(&third), store.stand_in("second")), (None, None));
    }
}
