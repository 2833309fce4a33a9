//! Projects, their members and their jobs.
//!
//! This module neither parses project definitions nor enforces project isolation.

use std::collections::{BTreeMap, HashMap};

use crate::Store;
use crate::model::StoreError;
use crate::sql::{Transaction, query, query_as, query_scalar};

const INSERT_MEMBER: &str =
    "INSERT INTO project_member (project, member) VALUES ($1, $2) ON CONFLICT DO NOTHING";

/// A project.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredProject {
    /// The project's name.
    pub name: String,
    /// The project's definition, which never changes.
    pub text: String,
    /// The member users and groups, sorted.
    pub members: Vec<String>,
    /// Time of closure in Unix seconds, if the project is closed.
    pub closed_at: Option<i64>,
}

impl Store {
    /// Stores a project with its initial members. Returns false and changes nothing if the name is taken.
    pub async fn put_project(
        &self,
        name: &str,
        text: &str,
        members: &[String],
    ) -> Result<bool, StoreError> {
        let mut tx = self.pool.begin().await?;
        let insert = "INSERT INTO project (name, text) VALUES ($1, $2) ON CONFLICT DO NOTHING";
        let is_new =
            query(insert).bind(name).bind(text).execute(&mut tx).await?.rows_affected() > 0;
        for member in members.iter().filter(|_| is_new) {
            query(INSERT_MEMBER).bind(name).bind(member).execute(&mut tx).await?;
        }
        tx.commit().await?;
        Ok(is_new)
    }

    /// Adds and removes project members.
    pub async fn change_members(
        &self,
        project: &str,
        add: &[String],
        remove: &[String],
    ) -> Result<(), StoreError> {
        let mut tx = self.pool.begin().await?;
        let delete = "DELETE FROM project_member WHERE project = $1 AND member = $2";
        for (statement, members) in [(INSERT_MEMBER, add), (delete, remove)] {
            for member in members {
                query(statement).bind(project).bind(member).execute(&mut tx).await?;
            }
        }
        tx.commit().await?;
        Ok(())
    }

    /// Closes a project. Returns false if it does not exist or is already closed.
    pub async fn close_project(&self, name: &str, at: i64) -> Result<bool, StoreError> {
        let update = "UPDATE project SET closed_at = $1 WHERE name = $2 AND closed_at IS NULL";
        Ok(query(update).bind(at).bind(name).execute(&self.pool).await?.rows_affected() > 0)
    }

    /// Returns all projects, ordered by name.
    pub async fn projects(&self) -> Result<Vec<StoredProject>, StoreError> {
        let select = "SELECT name, text, closed_at FROM project";
        let rows: Vec<(String, String, Option<i64>)> =
            query_as(select).fetch_all(&self.pool).await?;
        if rows.is_empty() {
            return Ok(Vec::new());
        }
        let project = |(name, text, closed_at): (String, String, Option<i64>)| {
            (name.clone(), StoredProject { name, text, members: Vec::new(), closed_at })
        };
        let mut projects_by_name: BTreeMap<String, StoredProject> =
            rows.into_iter().map(project).collect();
        let select = "SELECT project, member FROM project_member";
        let mut members: Vec<(String, String)> = query_as(select).fetch_all(&self.pool).await?;
        members.sort();
        for (project, member) in members {
            if let Some(project) = projects_by_name.get_mut(&project) {
                project.members.push(member);
            }
        }
        Ok(projects_by_name.into_values().collect())
    }

    /// Assigns a job to a project, before the job is submitted.
    pub async fn put_in_project(&self, job: &str, project: &str) -> Result<(), StoreError> {
        let insert = "INSERT INTO project_job (job, project) VALUES ($1, $2)";
        query(insert).bind(job).bind(project).execute(&self.pool).await?;
        Ok(())
    }

    /// The project of a job, if it has one.
    pub async fn project_of(&self, job: &str) -> Result<Option<String>, StoreError> {
        let select = query_scalar("SELECT project FROM project_job WHERE job = $1").bind(job);
        select.fetch_optional(&self.pool).await
    }

    /// Returns the project of every job that has one.
    pub async fn project_jobs(&self) -> Result<HashMap<String, String>, StoreError> {
        let select = query_as("SELECT job, project FROM project_job");
        let rows: Vec<(String, String)> = select.fetch_all(&self.pool).await?;
        Ok(rows.into_iter().collect())
    }
}

/// Removes a member from all projects, so that a later holder of the name inherits no membership.
pub(crate) async fn remove_from_all_projects(
    tx: &mut Transaction,
    member: &str,
) -> Result<(), StoreError> {
    query("DELETE FROM project_member WHERE member = $1").bind(member).execute(tx).await?;
    Ok(())
}
