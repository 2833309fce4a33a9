//! `/datasets`: the registered datasets and their status.

use axum::Extension;
use maud::html;
use tributary_render::{Table, Text};
use tributary_value::number::thousands;

use super::{Answer, Here, at_once};
use crate::book::Book;
use crate::commands::status::DatasetState;
use crate::desk::PageContent;
use crate::desk::gate::refused;

/// Renders the page.
pub async fn page(Extension(here): Here) -> Answer {
    at_once(async {
        let storage = here.storage().await?;
        let book = Book::replay(&storage.book().await.map_err(refused)?).map_err(refused)?;
        let datasets = DatasetState::all(&here.desk.dir, &storage, &book).await.map_err(refused)?;
        let headings = ["dataset", "declared records", "file", "read as", "budget of", "stands"];
        let table = Table::of_words("Registered datasets", headings);
        let table = table.rows(datasets.iter().map(|dataset| row(dataset, &book)));
        let main = html! {
            @if datasets.is_empty() {
                p { "No dataset is registered: " code { "agency-node dataset add" } " registers one." }
            } @else {
                (Table { numbers: 1..2, ..table })
                p.note { "File paths and formats are not shared with other parties." }
            }
        };
        Ok(PageContent::new("Datasets", main))
    })
}

fn row(dataset: &DatasetState, book: &Book) -> [Text; 6] {
    let row = &dataset.row;
    let read_as = row.records().map_or_else(|problem| problem, |records| records.description());
    let stands = match (&dataset.withdrawn, &dataset.retired, &dataset.problem) {
        (Some(since), _, _) => format!("withdrawn since {since}"),
        (None, Some(since), _) => format!("retired since {since}"),
        (None, None, Some(problem)) => problem.clone(),
        (None, None, None) => "on offer".to_owned(),
    };
    [
        Text::link(&row.name, format!("/cards/{}", row.name)),
        Text::from(thousands(row.declared_records)),
        Text::from(&row.path),
        Text::from(read_as),
        Text::from(book.account_of(&row.name).unwrap_or("no budget")),
        Text::from(stands),
    ]
}
