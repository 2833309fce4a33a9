//! The `tributary node dataset unit` command, which states or changes the privacy unit of a budget.
//!
//! The unit is stated in three places that must agree: the budget ledger, the policy and the dataset's card. The
//! command brings all three into line, so running it again completes an interrupted change.

use std::path::Path;

use anyhow::{Context, ensure};
use tributary_catalogue::DatasetCard;
use tributary_data::periods::DateRule;
use tributary_job::spec::PrivacyMode;

use super::{card, fit, format_detection};
use crate::budget_ledger::{BudgetLedger, ProtectedUnit};
use crate::clock::timestamp;
use crate::commands::budget;
use crate::commands::policy::file::PolicyFile;
use crate::commands::support::context::{self, find_dataset};
use crate::data_dir::DataDir;
use crate::datasets::records::{Records, column_positions};
use crate::state::ledger_handover::lock_ledger;
use crate::state::storage::{DatasetRow, Source, Storage};

/// A dataset of the budget whose unit changes.
struct Member {
    row: DatasetRow,
    /// The column that identifies persons, if the new unit is the person.
    person: Option<String>,
}

/// Returns the policy's mode for jobs that protect a unit.
pub(crate) fn mode_of(unit: ProtectedUnit) -> PrivacyMode {
    match unit {
        ProtectedUnit::Record | ProtectedUnit::Window => PrivacyMode::Record,
        ProtectedUnit::Person => PrivacyMode::Person,
        ProtectedUnit::Silo => PrivacyMode::Silo,
    }
}

/// Returns the column that the policy names for a dataset whose budget protects persons.
pub(crate) async fn person_column(dir: &DataDir, dataset: &str) -> anyhow::Result<Option<String>> {
    if format_detection::protected_unit(dir, dataset).await? != ProtectedUnit::Person {
        return Ok(None);
    }
    let policy = dir.policy(&dir.config()?).ok();
    Ok(policy.and_then(|mut policy| policy.person_columns.remove(dataset)))
}

/// Checks that a table has a column, and that its mapping keeps different persons apart.
pub(crate) fn check_person_column(records: &Records, column: &str) -> anyhow::Result<()> {
    match records.columns()? {
        Some(names) => _ = column_positions(&names, &[column.to_owned()])?,
        None => {
            let contents = records.column_contents(&[column.to_owned()])?;
            ensure!(
                contents.iter().all(|content| content.has_values),
                "no row has a value for {column:?}"
            );
        }
    }
    Ok(records.mapping().check_person(column)?)
}

/// Sets the privacy unit of a dataset and of all datasets that share its budget.
pub(crate) async fn change(
    dir: &DataDir,
    name: &str,
    unit: ProtectedUnit,
    person: Option<&str>,
) -> anyhow::Result<()> {
    ensure!(person.is_none() || unit == ProtectedUnit::Person, "--person needs the unit `person`");
    let (storage, identity) = (dir.storage().await?, dir.identity()?);
    let rows = rows_of_budget(&storage, name).await?;
    let mut policy = PolicyFile::open_if_exists(dir)?;
    let mut ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
    let old_unit = ledger.status(name).context("the dataset has no budget")?.unit;
    let listed =
        policy.as_ref().map(|file| file.policy().person_columns.clone()).unwrap_or_default();
    // Another identifier makes other groups of rows a person, which is another unit.
    // The ledger's rule counts too, because a read-only policy is edited before this command runs.
    let dated_by = ledger.date_rule(name).and_then(|rule| rule.person.as_ref());
    let mut old_columns = listed.get(name).into_iter().chain(dated_by);
    let is_change = old_unit != unit || old_columns.any(|old| person.is_some_and(|new| old != new));
    if is_change {
        // Fail before any table is read. This entry is not stored.
        ledger.change_unit(name, unit, &timestamp(), &identity)?;
    }
    let mut members = Vec::new();
    for row in rows.iter().cloned() {
        let on_card = fit::published_card(&storage, &row.name).await?.and_then(|card| card.person);
        // The same name may identify a visit in another table, so the given column applies to no other dataset.
        let given = person.filter(|_| row.name == name).map(str::to_owned);
        let column = given.or_else(|| listed.get(&row.name).cloned()).or(on_card);
        if row.name != name && unit == ProtectedUnit::Person && column.is_none() {
            ensure!(
                !is_change,
                "dataset {0} shares the budget, so it needs a person column too: name it in the policy \
                 (person_columns.{0} = \"COLUMN\"), or as `person` on its card. Nothing was changed",
                row.name
            );
            continue;
        }
        let member = Member { row, person: column.filter(|_| unit == ProtectedUnit::Person) };
        let unchanged = || format!("dataset {}: nothing was changed", member.row.name);
        member.check(unit, old_unit).with_context(unchanged)?;
        if let Some(policy) = &mut policy {
            let allowed =
                policy.allow_unit(&member.row.name, mode_of(unit), member.person.as_deref());
            allowed.with_context(unchanged)?;
        }
        members.push(member);
    }
    policy
        .iter()
        .try_for_each(PolicyFile::check_writable)
        .context("the privacy unit was not changed")?;

    let _ledger_lock = lock_ledger(dir.path(), "dataset unit").await?;
    ensure!(
        rows_of_budget(&storage, name).await? == rows,
        "another process has just changed {name}; nothing was changed"
    );
    let names = Vec::from_iter(rows.iter().map(|row| row.name.as_str())).join(", ");
    if is_change {
        let mut ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
        let (at, by) = (timestamp(), crate::state::audit::describe_account());
        let mut entries = vec![ledger.change_unit(name, unit, &at, &identity)?];
        for Member { row, person } in &members {
            if let Some(earlier) = ledger.date_rule(&row.name) {
                let rule = DateRule { person: person.clone(), ..earlier.clone() };
                println!(
                    "{}: {rule} now dates each {unit}; check that with `tributary node dataset period`",
                    row.name
                );
                entries.push(ledger.declare_date(&row.name, rule, &by, &at, &identity)?);
            }
        }
        storage.append_all(&entries).await?;
        let mut outcome = format!("{names}: the privacy unit is the {unit}; it was the {old_unit}");
        if ledger.status(name).is_some_and(|status| status.spent_per_record) {
            outcome += &format!(". {}", budget::ledger::SPENT_PER_RECORD);
        }
        context::audit_command(&storage, "dataset unit", &outcome).await?;
        println!("{outcome}");
    } else {
        let outcome = format!("{names}: the privacy unit is the {unit}");
        if storage.unasked_units().await?.contains(name) {
            context::audit_command(&storage, "dataset unit", &outcome).await?;
        }
        println!("{outcome}");
    }
    storage.settle_unit(name).await?;
    match (policy, person) {
        (Some(policy), _) => _ = policy.save(&storage, "dataset unit").await?,
        (None, Some(column)) => {
            println!(
                "when you write the policy, allow the mode `person`, and set person_columns.{name} = {column:?}"
            );
        }
        (None, None) => {}
    }
    for member in &members {
        member.update_card(dir, &storage).await?;
    }
    Ok(())
}

/// Returns the datasets that are charged to a dataset's budget and are not withdrawn.
pub(super) async fn rows_of_budget(
    storage: &Storage,
    name: &str,
) -> anyhow::Result<Vec<DatasetRow>> {
    let (mut rows, withdrawn) = (storage.datasets().await?, storage.withdrawn().await?);
    find_dataset(&rows, name)?;
    ensure!(!withdrawn.contains_key(name), "{name} is withdrawn: no job can use it again");
    let ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
    rows.retain(|row| {
        ledger.account_name(&row.name) == ledger.account_name(name)
            && !withdrawn.contains_key(&row.name)
    });
    Ok(rows)
}

impl Member {
    /// Checks that the table can be read by person, as its registration with that unit would.
    fn check(&self, unit: ProtectedUnit, old_unit: ProtectedUnit) -> anyhow::Result<()> {
        if unit != ProtectedUnit::Person {
            return Ok(());
        }
        let person = self.person.as_deref();
        let person = person.context("give the column that identifies a person: --person COLUMN")?;
        let records = self.row.records().map_err(anyhow::Error::msg)?;
        records.mapping().check_no_versions()?;
        check_person_column(&records, person)?;
        if old_unit != unit {
            let (_, mapping) = format_detection::owner_settings(&self.row.source);
            let mut source =
                Source { mapping: Some(mapping.to_owned()), ..self.row.source.clone() };
            let path = Path::new(&self.row.path);
            format_detection::store_sql_settings(path, &mut source, Some(&self.row.source))?;
            format_detection::detect_format(unit, path, &mut source).context(
                "with this unit, the mapping needs more settings (`tributary node dataset map`)",
            )?;
        }
        Ok(())
    }

    /// Publishes the dataset's card again if it states another unit or person column.
    async fn update_card(&self, dir: &DataDir, storage: &Storage) -> anyhow::Result<()> {
        let Some(published) = fit::published_card(storage, &self.row.name).await? else {
            return Ok(());
        };
        let now = context::now(storage).await?;
        let facts = card::card_facts(dir, storage, &self.row, &now).await?;
        if (&facts.unit, &self.person) != (&published.facts.unit, &published.person) {
            let card = DatasetCard { facts, person: self.person.clone(), ..published };
            println!("{}", card::publish_card(storage, &card, &now).await?);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tributary_data::periods::DateSource;
    use tributary_job::Operation;

    use super::super::add::{BudgetSource, budget_limit, register_dataset};
    use super::*;
    use crate::commands::policy::preset::{Preset, PresetValues};
    use crate::fixtures::{charge, cost, enrolled_data_dir};

    #[tokio::test]
    async fn periods_follow_a_person_column_that_the_policy_names_already() {
        let (root, dir) = enrolled_data_dir();
        let (storage, path) = (dir.storage().await.unwrap(), root.path().join("a.csv"));
        std::fs::write(&path, "old,new,day\n1,2,2026-01-01\n").unwrap();
        let budget = BudgetSource::NewAccount(budget_limit(4.0, 1e-6).unwrap());
        register_dataset(&dir, "a", &path, &Source::default(), 10, &budget).await.unwrap();
        let load_ledger =
            async || BudgetLedger::replay(&storage.ledger_entries().await.unwrap()).unwrap();
        let (rule, identity) = (
            DateRule { date: DateSource::Column("day".into()), person: None },
            dir.identity().unwrap(),
        );
        let entry =
            load_ledger().await.declare_date("a", rule, "jane", &timestamp(), &identity).unwrap();
        storage.append_all(&[entry]).await.unwrap();
        let values = PresetValues {
            datasets: &["a".to_owned()],
            epsilon_limit: 4.0,
            ..PresetValues::default()
        };
        for column in ["old", "new"] {
            let policy =
                format!("person_columns.a = '{column}'\n{}", Preset::Standard.policy(&values));
            std::fs::write(dir.path().join("policy.toml"), policy).unwrap();
            change(&dir, "a", ProtectedUnit::Person, Some(column)).await.unwrap();
            assert_eq!(load_ledger().await.date_rule("a").unwrap().person.as_deref(), Some(column));
        }
    }

    #[tokio::test]
    async fn ledger_policy_and_cards_change_together_and_a_used_budget_keeps_its_spending() {
        let (root, dir) = enrolled_data_dir();
        let storage = dir.storage().await.unwrap();
        let own = BudgetSource::NewAccount(budget_limit(4.0, 1e-6).unwrap());
        for (name, table, budget) in
            [("a", "who,x\n1,2\n", own), ("b", "x\n3\n", BudgetSource::SharedWith("a".into()))]
        {
            let path = root.path().join(format!("{name}.csv"));
            std::fs::write(&path, table).unwrap();
            register_dataset(&dir, name, &path, &Source::default(), 10, &budget).await.unwrap();
        }
        let datasets = ["a".to_owned(), "b".to_owned()];
        let values =
            PresetValues { datasets: &datasets, epsilon_limit: 4.0, ..PresetValues::default() };
        std::fs::write(dir.path().join("policy.toml"), Preset::Standard.policy(&values)).unwrap();
        let text = "title = 't'\ndescription = 'd'\ncontact = { name = 'n', email = 'n@a.example' }\n\
                    terms = { permission = 'GRU' }\n";
        let row = storage.datasets().await.unwrap().remove(1);
        card::publish_text(&dir, &storage, &row, text, Default::default()).await.unwrap();
        let to_person = async |column| {
            change(&dir, "a", ProtectedUnit::Person, column)
                .await
                .map_err(|error| format!("{error:#}"))
        };

        assert!(to_person(None).await.unwrap_err().contains("--person COLUMN"));
        assert!(to_person(Some("who")).await.unwrap_err().contains("person_columns.b = "));
        let policy = format!("person_columns.b = 'who'\n{}", Preset::Standard.policy(&values));
        std::fs::write(dir.path().join("policy.toml"), policy).unwrap();
        let error = to_person(Some("who")).await.unwrap_err();
        assert!(
            error.contains("dataset b: nothing was changed") && error.contains("who"),
            "{error}"
        );
        assert_eq!(storage.ledger_entries().await.unwrap().len(), 2);
        std::fs::write(&row.path, "x,who\n3,1\n").unwrap();
        for _ in 0..2 {
            to_person(Some("who")).await.unwrap();
        }
        assert_eq!(storage.ledger_entries().await.unwrap().len(), 3);
        let policy = dir.policy(&dir.config().unwrap()).unwrap();
        assert_eq!(Vec::from_iter(policy.person_columns.values()), ["who", "who"]);
        assert!(policy.modes.contains(&PrivacyMode::Person));
        assert!(policy.approval.auto.unwrap().modes.contains(&PrivacyMode::Person));
        let card = fit::published_card(&storage, "b").await.unwrap().unwrap();
        assert_eq!(
            (&*card.facts.unit, card.facts.version, card.person.as_deref()),
            ("person", 2, Some("who"))
        );
        let lines = storage.audit_lines().await.unwrap();
        assert_eq!(lines.iter().filter(|line| line.contains("a, b: the privacy unit")).count(), 1);

        change(&dir, "b", ProtectedUnit::Record, None).await.unwrap();
        let mut ledger = BudgetLedger::replay(&storage.ledger_entries().await.unwrap()).unwrap();
        let (at, identity) = (timestamp(), dir.identity().unwrap());
        let job_cost = cost(&[(Operation::Training, 8.0, 1)]);
        let reserved = ledger.reserve("b", "one", &job_cost, &at, &identity).unwrap().unwrap();
        storage.append_all(&[reserved]).await.unwrap();
        assert!(to_person(None).await.unwrap_err().contains("job one has reserved"));
        let curve = tributary_dp::subsampled_gaussian(1.0, 8.0).unwrap();
        let charged = ledger.charge("b", charge("one", 0), Some(&curve), &at, &identity).unwrap();
        let closed = ledger.close("one", &at, &identity).unwrap().unwrap();
        storage.append_all(&[charged, closed]).await.unwrap();
        to_person(None).await.unwrap();
        let changed = BudgetLedger::replay(&storage.ledger_entries().await.unwrap()).unwrap();
        let (before, after) = (ledger.status("a").unwrap(), changed.status("a").unwrap());
        assert_eq!((after.unit, after.spent), (ProtectedUnit::Person, before.spent));
        let back = change(&dir, "a", ProtectedUnit::Record, None).await.unwrap_err();
        assert!(back.to_string().contains("can no longer change"), "{back}");
    }
}
