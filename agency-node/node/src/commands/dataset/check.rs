//! The `tributary node dataset check` and `dataset map` commands, which show and change how a job would read a table.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, bail, ensure};
use tributary_catalogue::{Codebook, DatasetCard};
use tributary_data::Assets;
use tributary_data::mapping::Mapping;
use tributary_data::periods::PeriodFilter;
use tributary_data::records::{Records, RegistrationError};
use tributary_data::source::column_format::ColumnFormat;
use tributary_data::source::column_key;
use tributary_job::WrittenJob;
use tributary_job::spec::{DataSpec, PLACEHOLDER_RECORDS};
use tributary_messages::warning;
use tributary_profile::conformance::{compare_code_targets, list_code_targets};

use super::new_version::NewReading;
use super::table_location::inherit_table_location;
use crate::budget_ledger::{BudgetLedger, ProtectedUnit};
use crate::commands::support::context;
use crate::commands::support::context::find_dataset;
use crate::data_dir::DataDir;
use crate::datasets::{duplicates, format_changes};
use crate::problems::describe_target_remedy;
use crate::state::storage::{Change, DatasetRow, Source};

/// The options of a dataset check.
pub(super) struct CheckOptions<'a> {
    pub(super) job: &'a Path,
    /// The person column whose identifiers the pass has checked.
    pub(super) person: Option<&'a str>,
    /// Whether to show cell values that match no category, label or code table.
    pub(super) codes: bool,
    /// The node's store of tokenizers and base models.
    pub(super) assets: Assets,
    /// The dataset's open periods.
    pub(super) periods: Option<PeriodFilter>,
    /// The columns of the dataset's card.
    pub(super) codebook: Codebook,
}

/// Reads the table as the job specifies and prints a report. Returns the sentence that says that the table fits.
pub(super) fn check_dataset(row: &DatasetRow, check: &CheckOptions<'_>) -> anyhow::Result<String> {
    let name = row.name.as_str();
    let text = std::fs::read_to_string(check.job)
        .with_context(|| format!("reading the job file {}", check.job.display()))?;
    let written = WrittenJob::from_toml(&text)?;
    let mut spec = written.outline();
    // The aggregator would choose this on submission, and it decides which rows of a person are used.
    spec.data.row_account = written.resolve(&[PLACEHOLDER_RECORDS]).data.row_account;
    if spec.dataset != name {
        bail!("job {} asks for dataset {}, not {name}", spec.name, spec.dataset);
    }
    let path = row.path.clone();
    let error_context = || format!("{path}, read as job {} describes it", spec.name);
    let records = row.records().map_err(anyhow::Error::msg).with_context(error_context)?;
    let files = records.inventory().with_context(error_context)?;
    super::folder::print_inventory(&files);
    let records = records.without_unusable(&files);
    let mut filter = check.periods.clone();
    if let Some(filter) = &mut filter {
        filter
            .periods
            .retain(|open| tributary_job::period::may_share_records(&spec.periods, &[*open]));
    }
    // The check covers both sides of the split, so it needs no secret.
    let records = records.for_job(filter.as_ref(), &[]).with_context(error_context)?;
    let person = spec.query.as_ref().and_then(|query| Some(query.person.as_ref()?.column.as_str()));
    let person = person.or(spec.data.person_column.as_deref());
    super::identifiers::warn_of_person_variants(row, person.filter(|_| person != check.person));
    if let Some(query) = &spec.query {
        let report = records.report_for_query(query).with_context(error_context)?;
        report.remarks().iter().for_each(|remark| println!("warning: {remark}"));
        if report.non_records > 0 {
            println!("rows skipped as totals, notes or headers: {}", report.non_records);
        }
        return Ok(format!("{name} has the columns that query {} reads", spec.name));
    }
    if let Some(warning) = spec.data.bounds_from.warning_with_remedy() {
        warning!("dataset_check", "{warning}").emit();
    }
    let start = Instant::now();
    if spec.data.text.is_some() && !spec.data.has_text_and_features() {
        let data = records.load_strict(&spec.data, &check.assets).with_context(error_context)?;
        for (attribute_index, groups) in spec.data.groups.iter().enumerate() {
            // A group index equal to the number of groups means that the row is in none of them.
            let is_ungrouped =
                |row: &u32| data.groups(*row).get(attribute_index) == Some(&(groups.count() as u8));
            let ungrouped = (0..data.len() as u32).filter(is_ungrouped).count();
            println!("{}: {ungrouped} windows are in none of the job's groups", groups.column);
        }
        println!("{}", describe_usage(start.elapsed().as_secs_f64()));
        return Ok(format!("{name} fits job {}: {} windows of text", spec.name, data.len()));
    }
    let report = records.report(&spec.data).with_context(error_context)?.with_job_targets(&spec);
    println!("{name} ({}), read as job {} describes it", records.description(), spec.name);
    println!("This report is about your records: it is for you alone and was sent nowhere.\n");
    print!("{}", report.display(check.codes));
    println!("{}", describe_usage(start.elapsed().as_secs_f64()));
    if spec.privacy.mode.is_private() {
        let warnings =
            super::extremes::bound_warnings(&spec.data, &records).with_context(error_context)?;
        warnings.iter().for_each(|warning| warning!("dataset_check", "{warning}").emit());
    }
    let used_rows = report.used;
    report.verdict().with_context(error_context)?;
    check_code_targets(name, &records, &spec.data, &check.codebook).with_context(error_context)?;
    Ok(format!("\n{name} fits job {}: {used_rows} rows", spec.name))
}

/// Warns of targets whose lists are unreadable or have almost none of the job's codes, and fails if that is serious.
fn check_code_targets(
    name: &str,
    records: &Records,
    data: &DataSpec,
    codebook: &Codebook,
) -> anyhow::Result<()> {
    let mut unfit = Vec::new();
    for finding in compare_code_targets(records, codebook, &list_code_targets(data))? {
        let remedy = describe_target_remedy(name, &finding);
        warning!("dataset_check", "{}. Remedy: {remedy}", finding.text).emit();
        unfit.extend(finding.column.filter(|_| finding.is_serious));
    }
    unfit.dedup();
    ensure!(
        unfit.is_empty(),
        "the codes in {} do not fit the job; the warnings above give the remedy",
        unfit.join(", ")
    );
    Ok(())
}

/// Gives `row` the mapping in `file` with the detected file format, as `dataset map` would. Nothing is stored.
pub(super) fn try_mapping(
    row: &mut DatasetRow,
    file: &Path,
    unit: ProtectedUnit,
) -> anyhow::Result<()> {
    let before = row.source.clone();
    row.source.mapping =
        inherit_table_location(Some(read_mapping(file)?), before.mapping.as_deref())?;
    super::format_detection::store_sql_settings(
        Path::new(&row.path),
        &mut row.source,
        Some(&before),
    )?;
    super::format_detection::detect_format(unit, Path::new(&row.path), &mut row.source).map(drop)
}

/// Reads a mapping from `file` and stores it for a registered dataset, together with an audit event, if the mapping
/// fits the dataset's table. `None` removes the mapping that the owner wrote.
pub(super) async fn replace_mapping(
    dir: &DataDir,
    name: &str,
    file: Option<&Path>,
) -> anyhow::Result<()> {
    let storage = dir.storage().await?;
    let before = find_dataset(&storage.datasets().await?, name)?.clone();
    let mapping = file.map(read_mapping).transpose()?;
    store_mapping(dir, &before, mapping.clone()).await?;
    if let Some(remark) = mapping.and_then(|new| dropped_rules_warning(&before.source, &new)) {
        warning!("dataset_check", "{remark}").emit();
    }
    if let Some(remark) = removed_mapping_warning(name, &before.source).filter(|_| file.is_none()) {
        warning!("dataset_check", "{remark}").emit();
    }
    Ok(())
}

/// Detects a registered dataset's file format again, keeping the part of the mapping that the dataset's owner wrote.
pub(super) async fn redetect(dir: &DataDir, name: &str) -> anyhow::Result<()> {
    let before = find_dataset(&dir.storage().await?.datasets().await?, name)?.clone();
    let (_, owner_mapping) = super::format_detection::owner_settings(&before.source);
    let stored =
        store_mapping(dir, &before, (!owner_mapping.is_empty()).then(|| owner_mapping.to_owned()))
            .await;
    let needs_settings = |error: &anyhow::Error| {
        matches!(
            error.downcast_ref(),
            Some(RegistrationError::NeedsSettings { .. } | RegistrationError::NonRecords(_))
        )
    };
    if stored.as_ref().is_err_and(needs_settings) {
        if !owner_mapping.trim().is_empty() {
            println!("the mapping of {name} is:\n{owner_mapping}");
        }
        println!(
            "add the settings from the error below to the mapping and run `tributary node dataset map {name} --mapping \
             FILE`, without --redetect"
        );
    }
    stored
}

/// Stores the mapping that the owner wrote, with the detected format and an audit event, if it fits the table.
pub(super) async fn store_mapping(
    dir: &DataDir,
    before: &DatasetRow,
    mapping: Option<String>,
) -> anyhow::Result<()> {
    let (storage, name) = (dir.storage().await?, before.name.as_str());
    let mut row = before.clone();
    row.source.mapping = inherit_table_location(mapping, before.source.mapping.as_deref())?;
    let unchanged_context = || format!("the mapping of {name} was not changed");
    let unit = super::format_detection::protected_unit(dir, name).await?;
    super::format_detection::store_sql_settings(
        Path::new(&row.path),
        &mut row.source,
        Some(&before.source),
    )
    .with_context(unchanged_context)?;
    let detected_rows =
        super::format_detection::detect_format(unit, Path::new(&row.path), &mut row.source);
    let detected_rows = detected_rows.with_context(unchanged_context)?;
    let records = row.records().map_err(anyhow::Error::msg)?;
    let rows = records
        .check_with_row_count(detected_rows, row.declared_records)
        .with_context(unchanged_context)?;
    if row.source != before.source {
        let ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
        super::identifiers::check_rule(dir.path(), &row, &ledger)
            .with_context(unchanged_context)?;
        crate::datasets::sql_settings::check_change(
            before,
            &records,
            ledger.open_filter(name).as_ref(),
        )
        .with_context(unchanged_context)?;
        if let Some((filter, old)) = ledger.open_filter(name).zip(before.records().ok()) {
            super::confirmed_key::check_identifiers(before, (&old, &records), &filter)
                .with_context(unchanged_context)?;
            let moved = old.count_moved_rows(&records, &filter).with_context(unchanged_context)?;
            ensure!(
                moved == 0,
                "the new mapping would move {moved} rows out of their period, and give them a second budget: read {} as before",
                filter.rule
            );
        }
        let content = duplicates::content_hash(Path::new(&row.path));
        let content = content.with_context(|| row.path.clone()).with_context(unchanged_context)?;
        let _ledger_lock =
            crate::state::ledger_handover::lock_ledger(dir.path(), "dataset map").await?;
        if *find_dataset(&storage.datasets().await?, name)? != *before {
            anyhow::bail!("another process has just changed {name}; nothing was changed");
        }
        super::confirmed_key::check_mapping(&storage, before, &records)
            .await
            .with_context(unchanged_context)?;
        let at = context::now(&storage).await?.0;
        let change = Change::Map { dataset: name, mapping: row.source.mapping.as_deref() };
        let reading = NewReading { before, source: &row.source, content: &content };
        reading.record(&storage, &at, change).await?;
        super::identifiers::audit_rule(&storage, Some(before), &row).await?;
    }
    println!("{name}: {}, {rows} rows", records.description());
    let earlier = before.records().ok();
    if let Some(warning) =
        earlier.and_then(|earlier| format_changes::appearance_change(&earlier, &records))
    {
        warning!("dataset_check", "{warning}").emit();
    }
    if let Some(text) = storage.cards().await?.get(name) {
        let warnings =
            super::exposure::exposure_warnings(&DatasetCard::from_canonical(text)?, &records)?;
        warnings.iter().for_each(|warning| warning!("dataset_check", "{warning}").emit());
    }
    Ok(())
}

/// Prints the part of a dataset's mapping that its owner wrote or accepted.
pub(super) async fn show_mapping(dir: &DataDir, name: &str) -> anyhow::Result<()> {
    let datasets = dir.storage_unchecked().await?.datasets().await?;
    let (_, mapping) =
        super::format_detection::owner_settings(&find_dataset(&datasets, name)?.source);
    println!("{}", mapping.trim_end());
    Ok(())
}

/// Returns a warning if the `new` mapping lacks a column's rule or format, or the row filter, of the earlier one.
fn dropped_rules_warning(before: &Source, new: &str) -> Option<String> {
    let (_, text) = super::format_detection::owner_settings(before);
    let (old, new) = (Mapping::parse(text).ok()?, Mapping::parse(new).ok()?);
    let rules = old.columns().filter(|column| new.mapped_name(column).is_none());
    let new_formats = new.column_formats().iter().map(|(name, format)| (column_key(name), format));
    let new_formats = BTreeMap::from_iter(new_formats);
    let formats = old.column_formats().iter().filter(|(name, format)| {
        let is_stated = |format: &ColumnFormat| *format != ColumnFormat::default();
        match new_formats.get(&column_key(name)) {
            Some(new_format) => is_stated(format) && !is_stated(new_format),
            // The column's rule or `[file]` may now state the format.
            None if is_stated(format) => {
                new.mapped_name(name).is_none() && new.stated_format() != *format
            }
            None => true,
        }
    });
    let mut dropped = Vec::from_iter(rules.map(str::to_owned));
    dropped.extend(formats.map(|(name, _)| format!("the format of {name}")));
    if old.has_row_filter() && !new.has_row_filter() {
        dropped.push("the choice of rows".to_owned());
    }
    (!dropped.is_empty()).then(|| {
        format!(
            "the new mapping replaces the old one, and has no rule for {}. To keep these rules, copy them from the old \
             mapping below and run the command again:\n{text}",
            dropped.join(", ")
        )
    })
}

/// Returns a warning that a mapping was removed, or `None` if the owner had written none.
fn removed_mapping_warning(name: &str, before: &Source) -> Option<String> {
    let (_, mapping) = super::format_detection::owner_settings(before);
    (!mapping.trim().is_empty()).then(|| {
        format!(
            "no --mapping was given, so the mapping of {name} was removed: column names, codes and units are no \
             longer translated. To restore it, save the lines below as FILE and run `tributary node dataset map {name} \
             --mapping FILE`\n\
             {mapping}"
        )
    })
}

/// The text of a mapping file.
pub(crate) fn read_mapping(file: &Path) -> anyhow::Result<String> {
    std::fs::read_to_string(file).with_context(|| format!("reading the mapping {}", file.display()))
}

/// Describes the reading time and, if the system reports it, this process's peak memory.
fn describe_usage(seconds: f64) -> String {
    let status = std::fs::read_to_string(PathBuf::from("/proc/self/status")).unwrap_or_default();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let peak = peak.and_then(|line| line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok());
    match peak {
        Some(kib) => {
            format!("read in {seconds:.1} s; peak memory {} MiB", kib.div_ceil(1024))
        }
        None => format!("read in {seconds:.1} s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::datasets::version::VersionTracker;
    use crate::state::audit::{self, Event};
    use tributary_ledger::Entry;

    fn registered(path: &Path, source: Source) -> [DatasetRow; 1] {
        let path = path.to_str().unwrap().into();
        [DatasetRow { name: "d".into(), path, declared_records: 10, content: None, source }]
    }

    fn options_for(job: &Path) -> CheckOptions<'_> {
        let (assets, codebook) = (Assets::none(), Codebook::default());
        CheckOptions { job, person: None, codes: true, assets, periods: None, codebook }
    }

    #[test]
    fn check_reports_line_and_column_of_unusable_cells() {
        let dir = tempfile::tempdir().unwrap();
        let (table, job) = (dir.path().join("t.csv"), dir.path().join("job.toml"));
        std::fs::write(&job, crate::fixtures::JOB).unwrap();
        let rows = registered(&table, Source::default());
        let options = options_for(&job);
        let verdict = |text: &str| {
            std::fs::write(&table, text).unwrap();
            check_dataset(&rows[0], &options).map_err(|e| format!("{e:#}"))
        };
        verdict("x,y\n1,0\n2,1\n").unwrap();
        for (text, expected_parts) in [
            ("x,y\n1,0\nlots,1\n", ["line 3", "\"x\""]),
            ("x,y\n1,0\n2,maybe\n", ["line 3", "\"y\""]),
            ("x,y\n1,0\n2\n", ["line 3", "1 cell,"]),
            ("z,y\n1,0\n", ["no column", "\"x\""]),
        ] {
            let error = verdict(text).unwrap_err();
            assert!(expected_parts.iter().all(|w| error.contains(w)), "{error}");
        }
        verdict("x,y\n1,0\n2,1\n").unwrap();
        assert!(
            check_dataset(&DatasetRow { name: "e".into(), ..rows[0].clone() }, &options).is_err()
        );
    }

    #[test]
    fn another_mapping_can_be_tried_before_it_is_stored() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        std::fs::write(path("job.toml"), crate::fixtures::JOB).unwrap();
        std::fs::write(path("t.csv"), "wert,krank\n1,ja\n2,nein\n").unwrap();
        let mapping = "[columns.x]\nfrom = \"wert\"\n[columns.y]\nfrom = \"krank\"\n\
                       values = { ja = \"1\", nein = \"0\" }";
        std::fs::write(path("m.toml"), mapping).unwrap();
        let rows = registered(&path("t.csv"), Source::default());
        let (job, file) = (path("job.toml"), path("m.toml"));
        let check_with_mapping = || {
            let mut row = rows[0].clone();
            try_mapping(&mut row, &file, ProtectedUnit::Record)?;
            check_dataset(&row, &options_for(&job))
        };
        assert!(check_dataset(&rows[0], &options_for(&job)).is_err());
        check_with_mapping().unwrap();
        std::fs::write(path("m.toml"), mapping.replace("wert", "wirt")).unwrap();
        let error = format!("{:#}", check_with_mapping().unwrap_err());
        assert!(error.contains("columns.x") && error.contains("did you mean \"wert\"?"), "{error}");
        // The mapping does not declare the number format, so it is detected as it would be when storing the mapping.
        std::fs::write(path("m.toml"), mapping).unwrap();
        std::fs::write(path("t.csv"), "wert;krank\n2,5;ja\n1,0;nein\n").unwrap();
        check_with_mapping().unwrap();
    }

    #[tokio::test]
    async fn a_mapping_is_stored_if_it_fits_the_file() {
        let (root, dir) = crate::fixtures::enrolled_data_dir();
        let (table, file) = (root.path().join("t.csv"), root.path().join("m.toml"));
        std::fs::write(&table, "wert,y\n1,0\n").unwrap();
        let [row] = registered(&table, Source::default());
        dir.storage().await.unwrap().add_dataset(&row, None).await.unwrap();
        std::fs::write(&file, "[columns.x]\nfrom = \"wert\"").unwrap();
        // The second call changes nothing, so it must add no audit event.
        for _ in 0..2 {
            replace_mapping(&dir, "d", Some(&file)).await.unwrap();
        }
        let stored = || async { dir.storage().await.unwrap().datasets().await.unwrap().remove(0) };
        assert!(stored().await.source.mapping.unwrap().contains("wert"));
        std::fs::write(&file, "[columns.x]\nfrom = \"nichts\"").unwrap();
        let error = format!("{:#}", replace_mapping(&dir, "d", Some(&file)).await.unwrap_err());
        assert!(error.contains("was not changed") && error.contains("columns.x"), "{error}");
        let remark = removed_mapping_warning("d", &stored().await.source).unwrap();
        assert!(remark.ends_with("\n[columns.x]\nfrom = \"wert\""), "{remark}");
        let before = stored().await.source;
        let remark = dropped_rules_warning(&before, "[columns.y]").unwrap();
        assert!(remark.contains("no rule for x.") && remark.contains("wert"), "{remark}");
        assert_eq!(dropped_rules_warning(&before, "[columns.X]"), None);
        let mapping = Some("rows = 'wert > 0'\n[written.zip]".to_owned());
        let filtered = Source { mapping, ..before };
        let remark = dropped_rules_warning(&filtered, "").unwrap();
        assert!(remark.contains("no rule for the format of zip, the choice of rows."), "{remark}");
        assert_eq!(dropped_rules_warning(&filtered, "rows = 'wert > 1'\n[written.ZIP]"), None);
        let date = "date = 'D/M/YYYY'";
        let dated = Source { mapping: Some(format!("[written.seen]\n{date}")), ..filtered };
        assert!(dropped_rules_warning(&dated, "[written.seen]").is_some());
        for section in ["[file]", "[columns.seen]"] {
            assert_eq!(dropped_rules_warning(&dated, &format!("{section}\n{date}")), None);
        }
        replace_mapping(&dir, "d", None).await.unwrap();
        let row = stored().await;
        assert_eq!(removed_mapping_warning("d", &row.source), None);
        assert_eq!(super::super::format_detection::owner_settings(&row.source), ("", ""));
        let storage = dir.storage().await.unwrap();
        let lines = storage.audit_lines().await.unwrap();
        assert_eq!(lines.len(), 2, "expected one audit event per change: {lines:?}");
        let mapped = lines.iter().filter(|line| line.contains("\"event\":\"dataset-mapped\""));
        assert_eq!(mapped.count(), 2, "{lines:?}");
        // The last dataset version in the audit log is the current one, so the daemon reports no change when it starts.
        let current_version =
            VersionTracker::for_dataset(&row, &storage.salt().await.unwrap()).current().unwrap();
        assert_eq!(audit::dataset_versions(&lines).unwrap()["d"], current_version);
        assert!(replace_mapping(&dir, "e", None).await.is_err());
    }

    #[tokio::test]
    async fn changed_file_format_is_reported_until_redetect() {
        let (root, dir) = crate::fixtures::enrolled_data_dir();
        let (table, file) = (root.path().join("t.csv"), root.path().join("m.toml"));
        std::fs::write(&table, "wert;y\n1.5;0\n").unwrap();
        let [row] = registered(&table, Source::default());
        dir.storage().await.unwrap().add_dataset(&row, None).await.unwrap();
        std::fs::write(&file, "[columns.x]\nfrom = \"wert\"").unwrap();
        replace_mapping(&dir, "d", Some(&file)).await.unwrap();
        let range_and_warning = || async {
            let row = dir.storage().await.unwrap().datasets().await.unwrap().remove(0);
            let records = row.records().unwrap();
            let range = records.column_contents(&["x".to_owned()]).unwrap()[0].range;
            let list = crate::problems::OpenProblems::load(&dir.storage().await.unwrap()).await;
            (range, list.unwrap().problems.iter().map(ToString::to_string).collect::<String>())
        };
        // The file changes to decimal commas. `1.234` is read as 1234 only after the format is detected again.
        std::fs::write(&table, "wert;y\n1,5;0\n2,5;0\n1.234;0\n").unwrap();
        let (range, warning) = range_and_warning().await;
        assert_eq!(range, Some((1.234, 2.5)));
        assert!(warning.contains("`tributary node dataset map d --redetect`"), "{warning}");
        redetect(&dir, "d").await.unwrap();
        assert_eq!(range_and_warning().await, (Some((1.5, 1234.0)), String::new()));
        // `1,234` alone is ambiguous: the comma may be a decimal mark or a thousands separator.
        std::fs::write(&table, "wert;y\n1,234;0\n").unwrap();
        let error = format!("{:#}", redetect(&dir, "d").await.unwrap_err());
        assert!(
            error.contains("was not changed") && error.contains("[written.\"wert\"]"),
            "{error}"
        );
    }

    #[tokio::test]
    async fn replaced_file_is_audited_separately_from_a_new_mapping() {
        let (root, dir) = crate::fixtures::enrolled_data_dir();
        let (table, file) = (root.path().join("t.csv"), root.path().join("m.toml"));
        std::fs::write(&table, "wert,y\n1,0\n").unwrap();
        let [row] = registered(&table, Source::default());
        dir.storage().await.unwrap().add_dataset(&row, None).await.unwrap();
        std::fs::write(&file, "[columns.x]\nfrom = \"wert\"").unwrap();
        replace_mapping(&dir, "d", Some(&file)).await.unwrap();
        std::fs::write(&table, "wert,y\n2,0\n").unwrap();
        replace_mapping(&dir, "d", None).await.unwrap();
        let lines = dir.storage().await.unwrap().audit_lines().await.unwrap();
        let event = |line: &String| {
            let entry: Entry = serde_json::from_str(line).unwrap();
            Event::from_body(&entry.body).unwrap()
        };
        let events: Vec<Event> = lines.iter().map(event).collect();
        let [
            Event::DatasetMapped { is: first, .. },
            Event::DatasetChanged { was: old_version, is: new_version, .. },
            Event::DatasetMapped { was: before, is: last, .. },
        ] = &events[..]
        else {
            panic!("{events:?}")
        };
        // Each event starts from the dataset version with which the previous event ended.
        assert!((old_version, new_version) == (first, before) && last != before, "{events:?}");
    }
}
