//! Compares the pictures and vectors that a job reads with those on its agencies' cards.
//!
//! Both are read as plain numbers, so a node cannot tell that they mean something else than the model expects.

use tributary_catalogue::{Codebook, ColumnCard};
use tributary_job::JobSpec;
use tributary_job::spec::{FeatureSpec, ImageShape, printable};
use tributary_messages::{Diagnostic, warning};

use super::Entry;
use super::job_cards::cards_of_job;

/// Returns a refusal for each agency whose card states another size of pictures than the job reads. Its node would read
/// a strip of each picture, or a distorted one.
pub fn picture_refusals(spec: &JobSpec, catalogue: &[Entry]) -> Vec<String> {
    let mut refusals = Vec::new();
    for (entry, card) in cards_of_job(spec, catalogue) {
        let other = other_picture_size(&spec.data.features, spec.model.image(), &card.codebook());
        refusals.extend(other.map(|ImageShape { height, width, channels }| {
            format!(
                "at {}: its pictures are {width}x{height}x{channels}, but the job reads another size: draft the job with \
                 `tributary job new`, or ask the agency to register its pictures in the job's size",
                entry.agency()
            )
        }));
    }
    refusals
}

/// Returns a warning for each description of a wide column that is new to the model which the job continues or
/// evaluates, such as that of another encoder. `earlier` has the cards with which that model was trained.
pub(crate) fn change_warnings(
    spec: &JobSpec,
    earlier: &[Codebook],
    catalogue: &[Entry],
) -> Vec<Diagnostic> {
    let cards = cards_of_job(spec, catalogue).into_iter();
    let mut warnings: Vec<String> = cards
        .flat_map(|(_, card)| changes(&spec.data.features, earlier, &card.codebook()))
        .collect();
    warnings.sort();
    warnings.dedup();
    warnings.iter().map(|text| warning!("column_changed", "{text}")).collect()
}

fn changes(features: &[FeatureSpec], earlier: &[Codebook], card: &Codebook) -> Vec<String> {
    let change = |feature: &FeatureSpec| {
        let now = wide_column(feature, card)?;
        let before: Vec<&ColumnCard> =
            earlier.iter().filter_map(|card| wide_column(feature, card)).collect();
        let is_known = before.iter().any(|then| {
            then.array == now.array && then.vector == now.vector && then.picture == now.picture
        });
        let then = before.first().filter(|_| !is_known)?;
        Some(printable(&format!(
            "{} has {}, but the model was trained on {}, so its predictions may be meaningless",
            feature.name(),
            now.describe_range(),
            then.describe_range()
        )))
    };
    features.iter().filter_map(change).collect()
}

/// Returns the size of a card's pictures if `features` reads their pixels, and their number or `image` differs.
fn other_picture_size(
    features: &[FeatureSpec],
    image: Option<ImageShape>,
    card: &Codebook,
) -> Option<ImageShape> {
    features.iter().find_map(|feature| {
        let column =
            wide_column(feature, card).filter(|column| column.holds_pictures(feature.name()))?;
        let (shape, own) = column.as_pictures(feature.name())?;
        let read = ImageShape::of_feature(feature).or(image);
        (own.width() != feature.width() || read.is_some_and(|read| read != shape)).then_some(shape)
    })
}

/// Returns a card's description of the vectors or pictures that a feature reads.
fn wide_column<'a>(feature: &FeatureSpec, card: &'a Codebook) -> Option<&'a ColumnCard> {
    let (_, column) = match feature {
        FeatureSpec::Block { prefix, .. } => card.column(&format!("{prefix}0"))?,
        FeatureSpec::Vector { column, .. } | FeatureSpec::Array { column, .. } => {
            card.column(column)?
        }
        _ => return None,
    };
    column.is_wide().then_some(column)
}

#[cfg(test)]
mod tests {
    use tributary_catalogue::{VectorCard, pixel_feature};

    use super::*;

    fn card(name: &str, column: ColumnCard) -> Codebook {
        Codebook {
            columns: [(name.to_owned(), column)].into_iter().collect(),
            ..Codebook::default()
        }
    }

    #[test]
    fn pictures_of_another_size_or_shape_are_found() {
        let shape = |height, width| ImageShape { height, width, channels: 1 };
        let card = card("p0", ColumnCard { picture: Some(shape(8, 8)), ..ColumnCard::default() });
        let differs =
            |read, image| other_picture_size(&[pixel_feature("p0", read)], image, &card).is_some();
        assert!(!differs(shape(8, 8), Some(shape(8, 8))) && !differs(shape(8, 8), None));
        assert!(differs(shape(4, 4), None) && differs(shape(4, 16), Some(shape(4, 16))));
    }

    #[test]
    fn vectors_of_another_encoder_are_warned_of() {
        let vector = |encoder: &str| VectorCard { length: 4, encoder: encoder.to_owned() };
        let card = |encoder: &str| {
            card("v", ColumnCard { vector: Some(vector(encoder)), ..ColumnCard::default() })
        };
        let features = [vector("").feature("v")];
        assert_eq!(changes(&features, &[card("one")], &card("one")), [""; 0]);
        assert_eq!(changes(&features, &[], &card("two")), [""; 0]);
        let warnings = changes(&features, &[card("one")], &card("two"));
        assert!(
            warnings[0]
                .contains("from two, but the model was trained on vectors of 4 numbers from one")
        );
    }
}
