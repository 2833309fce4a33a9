//! Checks that a job does not read the person identifier column under another spelling.
//!
//! Column names are case-insensitive, so a feature "Person_ID" with `person_column = "person_id"` would put identifiers
//! into the model. Only new jobs are checked, so that the manifests of existing jobs can still be loaded.

use super::{ColumnRead, JobSpec, SpecError};

impl JobSpec {
    /// Checks that a new job reads the person identifier column under no other name. `key` normalises a column name.
    ///
    /// # Errors
    /// If another column name in the job refers to the person identifier column. The message gives both names.
    pub fn check_person_column(&self, key: impl Fn(&str) -> String) -> Result<(), SpecError> {
        let Some(person) = &self.data.person_column else { return Ok(()) };
        let others = self.columns_read().into_iter().filter(|read| !read.is_person_id);
        let mut columns = others.flat_map(ColumnRead::names);
        let wanted = key(person);
        match columns.find(|column| key(column) == wanted) {
            Some(column) => {
                let problem = format!(
                    "{person} identifies persons, and {column} is read from the same column, because names are \
                     case-insensitive: leave {column} out, or rename it if it is a different column"
                );
                Err(SpecError::new("data.person_column", problem))
            }
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::JOB;
    use crate::spec::{FeatureSpec, GroupSpec, LabelSpec};

    #[test]
    fn person_column_cannot_be_read_under_another_case() {
        let mut spec = JobSpec::from_toml(JOB).unwrap();
        let check = |spec: &JobSpec| spec.check_person_column(str::to_lowercase);
        assert_eq!(check(&spec), Ok(()));
        spec.data.person_column = Some("who".into());
        assert_eq!(check(&spec), Ok(()));
        let refused = |change: &dyn Fn(&mut JobSpec)| {
            let mut spec = spec.clone();
            change(&mut spec);
            let error = check(&spec).unwrap_err().to_string();
            assert!(error.contains("who identifies persons, and W"), "{error}");
        };
        refused(&|spec| {
            let values = vec!["ada".to_owned()];
            spec.data.features.push(FeatureSpec::Category { column: "Who".into(), values });
        });
        refused(&|spec| spec.data.label = LabelSpec::binary("WHO", "1", "0"));
        refused(&|spec| spec.data.label.duration = Some("Who".into()));
        refused(&|spec| {
            let (values, edges) = (vec!["ada".to_owned(), "bob".to_owned()], Vec::new());
            spec.data.groups.push(GroupSpec { column: "Who".into(), values, edges });
        });
        spec.data.person_column = Some("wh1".into());
        // This block reads the columns `WH0` and `WH1`.
        let block = FeatureSpec::Block { prefix: "WH".into(), count: 2, min: 0.0, max: 1.0 };
        spec.data.features.push(block);
        let error = check(&spec).unwrap_err().to_string();
        assert!(error.contains("wh1 identifies persons, and WH1 is read"), "{error}");
    }
}
