//! Keeps an agency's own reading rules when a codebook is applied, and names the rules that a new card no longer has.
//!
//! A rule is the agency's own unless it came from the codebook that the node had before.

use anyhow::ensure;
use tributary_catalogue::{Codebook, ColumnCard, DatasetCard, ReadingRule};
use tributary_data::source::column_key;

use crate::datasets::records::Records;

/// Returns the `shared` codebook with the reading rules that the agency's `own` card has added to the `earlier` one. A
/// column that `records` reads under a new name keeps the rules of its old name.
///
/// # Errors
/// If the codebook contradicts a rule, because the same cells would then be read as something else.
pub(crate) fn carry_over(
    (own, earlier): (&Codebook, &Codebook),
    shared: &Codebook,
    records: &Records,
) -> anyhow::Result<Codebook> {
    let sources =
        |name: &str| Vec::from_iter(records.source_columns(name).iter().map(|at| column_key(at)));
    let (mut fitted, mut contradicted) = (shared.clone(), Vec::new());
    for (name, column) in &mut fitted.columns {
        let renamed = || {
            let mut others = own.columns.keys().filter(|other| shared.column(other).is_none());
            own.column(others.find(|other| sources(other) == sources(name))?)
        };
        let Some((listed, described)) = own.column(name).or_else(renamed) else { continue };
        let refused = column.add_rules(further_rules(described, earlier.column(listed)));
        // A hidden column has no codes. `dropped_warning` names them.
        if !refused.is_empty() && !column.hidden && !described.hidden {
            contradicted.push(describe(listed, &refused));
        }
    }
    ensure!(
        contradicted.is_empty(),
        "the codebook contradicts these reading rules of your card: {}. Move each into the dataset's mapping if your table \
         still needs it (`tributary node dataset map`), remove it from the card (`tributary node dataset card` with --show \
         and --set), and apply the codebook again; nothing was changed",
        contradicted.join("; ")
    );
    Ok(fitted)
}

/// Returns a warning about the reading rules that the previous card (canonical text) had and `card` lacks.
pub(crate) fn dropped_warning(before: &str, card: &DatasetCard) -> Option<String> {
    let (before, now) = (DatasetCard::from_canonical(before).ok()?, card.codebook());
    let describe_dropped = |(name, column): (&String, &ColumnCard)| {
        let dropped = further_rules(column, now.column(name));
        (!dropped.is_empty()).then(|| describe(name, &dropped))
    };
    let dropped = Vec::from_iter(before.columns.iter().filter_map(describe_dropped));
    (!dropped.is_empty()).then(|| {
        format!(
            "the card no longer has these reading rules, so jobs read such cells differently: {}. If your table still \
             needs one, add it to the card or the mapping",
            dropped.join("; ")
        )
    })
}

/// Returns the rules of `column` that `other` lacks.
fn further_rules(column: &ColumnCard, other: Option<(&str, &ColumnCard)>) -> Vec<ReadingRule> {
    let known = other.map(|(_, other)| other.reading_rules()).unwrap_or_default();
    let mut rules = column.reading_rules();
    rules.retain(|rule| !known.contains(rule));
    rules
}

fn describe(column: &str, rules: &[ReadingRule]) -> String {
    format!("in {column}, {}", Vec::from_iter(rules.iter().map(ToString::to_string)).join(", "))
}

#[cfg(test)]
mod tests {
    use super::super::{codebook, publish_text};
    use super::*;
    use crate::commands::dataset::add::AddArgs;
    use crate::commands::dataset::fit::published_card;

    const CARD: &str = "title = 't'\ndescription = 'd'\ncontact = { name = 'n', email = 'n@a.example' }\n\
        terms.permission = 'GRU'\ncolumns.patient = { hidden = true, missing = ['0'] }\n\
        columns.age = { missing = ['-1', '99'], number = { min = 0, max = 110, coded = { '90+' = 90 } } }\n\
        columns.ward.category = { values = ['heart', 'lung'], codes = ['H', 'L'] }\n";
    const FIRST: &str = "columns.patient.hidden = true\ncolumns.ward.category.values = ['heart', 'lung']\n\
        columns.age = { missing = ['-1'], number = { min = 0, max = 110 } }\n";

    #[tokio::test]
    async fn a_new_codebook_keeps_the_agencys_rules_or_is_refused() {
        let (root, dir) = crate::fixtures::enrolled_data_dir();
        let (table, file) = (root.path().join("t.csv"), root.path().join("d.card.toml"));
        std::fs::write(&table, "patient,age,ward\np,99,H\n0,90+,L\nq,40,L\n").unwrap();
        AddArgs::new(&dir, "d", table, 4.0).run().await.unwrap();
        let storage = dir.storage().await.unwrap();
        let row = async || storage.datasets().await.unwrap().remove(0);
        let card = async || published_card(&storage, "d").await.unwrap().unwrap();
        let apply = async |text: &str| {
            std::fs::write(&file, text).unwrap();
            codebook::adopt(&dir, &row().await, &file, true, Default::default()).await
        };
        publish_text(&dir, &storage, &row().await, CARD, Default::default()).await.unwrap();
        let own = card().await;
        apply(FIRST).await.unwrap();
        assert_eq!(card().await.columns, own.columns);

        // The central team adds a ward, and withdraws its own marker.
        let second = FIRST.replace("'lung'", "'lung', 'eye'").replace("missing = ['-1'], ", "");
        apply(&second).await.unwrap();
        let kept = card().await;
        assert_eq!(codebook::describe(&kept.codebook()).matches(" is ").count(), 5);
        assert_eq!(kept.columns["age"].missing, ["99"]);
        assert_eq!(kept.columns["ward"].category.as_ref().unwrap().codes, ["H", "L", "eye"]);
        assert!(
            kept.codebook().differing_columns(&Codebook::from_toml(&second).unwrap()).is_empty()
        );
        let warning = dropped_warning(&own.to_canonical().unwrap(), &kept).unwrap();
        assert!(warning.contains("differently: in age, -1 is missing. If"), "{warning}");

        let error = apply(&second.replace("110", "85")).await.unwrap_err().to_string();
        assert!(error.contains("in age, 90+ is 90"), "{error}");
        assert_eq!(card().await, kept);

        apply(&second.replace("columns.age", "columns.age_years")).await.unwrap();
        assert_eq!(card().await.columns["age_years"], kept.columns["age"]);
    }
}
