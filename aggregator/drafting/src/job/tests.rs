//! Tests of jobs that are drafted from cards alone, as for real agencies.

use tributary_catalogue::Codebook;
use tributary_decisions::{Kind, TuningOptions};
use tributary_job::JobSpec;
use tributary_job::spec::LabelValues;

use super::*;

const TARGET: &str =
    "y = { number = { min = 0, max = 1 } }\nx = { number = { min = 0, max = 9 } }\n";

/// Drafts a job from three agencies' lists of columns.
fn draft(cards: [&str; 3], options: &JobOptions) -> Result<DraftedJob, String> {
    let codebooks = cards.map(|card| Codebook::from_toml(&format!("[columns]\n{card}")).unwrap());
    let agencies = ["a", "b", "c"];
    let settings = JobSettings {
        origin: "From a test.".into(),
        dataset: "test".into(),
        agencies: agencies.map(str::to_owned).into(),
        records: 9000,
        epsilon: Some(1.0),
        delta: 1e-6,
        family: DEFAULT_FAMILY.into(),
    };
    let columns = Columns::merge(agencies.into_iter().zip(&codebooks));
    draft_job(&columns, &TableHints::default(), options, settings, &mut |_| None)
}

fn predict() -> JobOptions {
    JobOptions { target: Some("y".into()), ..JobOptions::default() }
}

fn spec(job: &DraftedJob) -> JobSpec {
    JobSpec::from_toml(&job.to_toml().unwrap()).unwrap()
}

fn left_out(job: &DraftedJob) -> Vec<Decision> {
    job.decisions().into_iter().filter(|decision| decision.topic == Topic::LeftOut).collect()
}

fn tuning(target: Option<&str>) -> JobOptions {
    let tuning = TuningOptions { base: Some("maker/model".into()), ..TuningOptions::default() };
    JobOptions { target: target.map(str::to_owned), tuning, ..JobOptions::default() }
}

/// Drafts a tuning job from columns whose names are separated by blanks. A name that ends in `*` holds messages.
fn tune(names: &str, options: &JobOptions) -> Result<DraftedJob, String> {
    let line = |name: &str| match name.strip_suffix('*') {
        Some(name) => format!("{name} = {{ messages = true }}\n"),
        None => format!("{name} = {{ about = \"Text.\" }}\n"),
    };
    draft([names.split(' ').map(line).collect::<String>().as_str(); 3], options)
}

fn texts(job: &DraftedJob) -> &Texts {
    let Task::Tuning(draft) = &job.task else { panic!("{job:?}") };
    &draft.texts
}

fn answers(prompt: &str, answer: &str) -> Texts {
    Texts::Answers { prompt: prompt.into(), answer: answer.into() }
}

#[test]
fn usual_layouts_are_read_and_every_other_column_is_named() {
    let continuations = |completion: &str| Texts::Continuations {
        prompt: "prompt".into(),
        completion: completion.into(),
    };
    for (names, target, expected, unused) in [
        ("file label text", None, Texts::Plain("text".into()), "file label"),
        ("label text", Some("label"), answers("{text}", "label"), ""),
        ("question answer", None, answers("{question}", "answer"), ""),
        ("question answer", Some("Question"), Texts::Plain("question".into()), "answer"),
        ("prompt completion", None, answers("{prompt}", "completion"), ""),
        ("prompt* completion*", None, continuations("completion"), ""),
        ("prompt* chosen* rejected*", Some("chosen"), continuations("chosen"), "rejected"),
        ("id Messages prompt", None, Texts::Conversations("Messages".into()), "id prompt"),
        ("id dialog*", None, Texts::Conversations("dialog".into()), "id"),
        (
            "input instruction output text",
            None,
            answers("{instruction}\n\n{input}", "output"),
            "text",
        ),
        (
            "instruction context response category",
            None,
            answers("{instruction}\n\n{context}", "response"),
            "category",
        ),
    ] {
        let job = tune(names, &tuning(target)).unwrap();
        let named: Vec<String> =
            left_out(&job).into_iter().filter_map(|each| each.column).collect();
        assert_eq!((texts(&job), named.join(" ").as_str()), (&expected, unused), "{names}");
    }
    let error = tune("kind note", &tuning(None)).unwrap_err();
    assert!(error.contains("--target") && error.contains("\"kind\", \"note\""), "{error}");
    assert!(tune("prompt* completion", &tuning(None)).unwrap_err().contains("both as lists"));
}

#[test]
fn answers_that_a_label_may_reject_are_not_learned_by_default() {
    for (label, is_refused) in [
        ("category.values = ['false', 'true']", true),
        ("number = { min = 0, max = 1 }", true),
        ("about = 'A label.'", true),
        ("category.values = ['true']", false),
        ("category.values = ['birds', 'weather']", false),
    ] {
        let card = format!("chat.messages = true\nlabel.{label}");
        assert_eq!(draft([card.as_str(); 3], &tuning(None)).is_err(), is_refused, "{label}");
    }
    let names = "prompt completion label";
    assert!(tune(names, &tuning(Some("completion"))).unwrap_err().contains("--ignore \"label\""));
    tune(names, &JobOptions { ignore: vec!["label".into()], ..tuning(None) }).unwrap();
    tune(names, &JobOptions { keep: vec!["label".into()], ..tuning(None) }).unwrap();
    let mut evaluation = tuning(None);
    evaluation.tuning.is_evaluation = true;
    tune(names, &evaluation).unwrap();
}

#[test]
fn options_change_the_prompt() {
    let with_prompt = |prompt: &str| {
        let mut options = tuning(None);
        options.tuning.prompt = Some(prompt.into());
        tune("question topic answer", &options).unwrap()
    };
    assert_eq!(*texts(&with_prompt("")), Texts::Plain("answer".into()));
    let job = with_prompt("{{question}} on {Topic}: ");
    assert_eq!(left_out(&job)[0].option.as_deref(), Some("--keep question"));
    let changed =
        JobOptions { keep: vec!["topic".into()], ignore: vec!["context".into()], ..tuning(None) };
    let job = tune("question context topic answer", &changed).unwrap();
    assert_eq!(*texts(&job), answers("{question}\n\n{topic}", "answer"));
    let mut lists = tuning(None);
    lists.tuning.conversations = true;
    assert!(matches!(
        texts(&tune("prompt completion", &lists).unwrap()),
        Texts::Continuations { .. }
    ));
}

#[test]
fn lists_of_messages_are_used_once_they_are_the_target() {
    let card = format!("{TARGET}chat = {{ messages = true }}\n");
    let advice = left_out(&draft([card.as_str(); 3], &predict()).unwrap());
    assert!(advice[0].text.contains("make it the target"), "{advice:?}");
    let job = draft([card.as_str(); 3], &tuning(Some("chat"))).unwrap();
    assert_eq!(*texts(&job), Texts::Conversations("chat".into()));
    assert!(left_out(&job)[0].text.contains("put its text into the messages"));
}

#[test]
fn column_is_used_once_all_cards_describe_it_alike() {
    let good = format!("{TARGET}w = {{ number = {{ min = 0, max = 5 }} }}\n");
    for (odd, reason) in [
        ("", "not on the card of c"),
        ("w = { hidden = true }", "hidden by c"),
        ("w = { about = \"Weight.\" }", "neither bounds nor values"),
        ("w = { category = { values = [\"low\", \"high\"] } }", "its type at c differs"),
    ] {
        let job = draft([&good, &good, &format!("{TARGET}{odd}")], &predict()).unwrap();
        let text = &left_out(&job)[0].text;
        assert!(
            text.contains(reason) && text.contains("all cards must describe it alike"),
            "{text}"
        );
        assert_eq!(spec(&job).data.features.len(), 1);
    }
    assert_eq!(spec(&draft([good.as_str(); 3], &predict()).unwrap()).data.features.len(), 2);
}

#[test]
fn dates_become_features_with_the_offered_option() {
    let card =
        format!("{TARGET}seen = {{ date = {{ min = \"2020-01-01\", max = \"2021-12-31\" }} }}\n");
    let job = draft([card.as_str(); 3], &predict()).unwrap();
    assert_eq!(left_out(&job)[0].option.as_deref(), Some("--keep seen"));
    let kept = JobOptions { keep: vec!["seen".into()], ..predict() };
    let data = spec(&draft([card.as_str(); 3], &kept).unwrap()).data;
    assert_eq!((data.dates, data.features.len()), (vec!["seen".to_owned()], 4));
}

#[test]
fn whole_numbers_can_be_classes_and_categories() {
    let card = "y = { number = { min = 1, max = 3, whole = true } }\nx = { number = { min = 0, max = 9, values = [0, 9] } }\n";
    let options = JobOptions { kind: Some(Kind::Classes), category: vec!["x".into()], ..predict() };
    let data = spec(&draft([card; 3], &options).unwrap()).data;
    assert_eq!(data.label.values, LabelValues::Classes(["1", "2", "3"].map(str::to_owned).into()));
    assert_eq!(data.features[0].width(), 2);
    assert!(draft([TARGET; 3], &options).unwrap_err().contains("--category needs a list"));
}

#[test]
fn class_order_and_cards_that_disagree_cause_warnings() {
    let card = |sexes: &str| {
        format!(
            "y = {{ category = {{ values = ['A', 'B'] }} }}\nsex = {{ category = {{ values = [{sexes}] }} }}\n"
        )
    };
    let [words, letters] = ["'female', 'male'", "'F', 'M'"].map(card);
    let decisions = draft([&words, &words, &letters], &predict()).unwrap().decisions();
    let warned =
        decisions.iter().filter(|decision| decision.warning).map(|decision| decision.topic);
    assert_eq!(Vec::from_iter(warned), [Topic::Positive, Topic::Cards], "{decisions:?}");
}

const LABEL: &str = "label = { category = { values = ['a', 'b', 'c'] } }\n";

fn classify(columns: &str, keep: &[&str]) -> Result<DraftedJob, String> {
    let mut options =
        JobOptions { keep: keep.iter().map(|name| (*name).to_owned()).collect(), ..tuning(None) };
    options.tuning.is_encoder = true;
    draft([format!("{LABEL}{columns}").as_str(); 3], &options)
}

#[test]
fn an_encoder_reads_one_column_and_every_other_is_named() {
    let input = |job: &DraftedJob| match &job.task {
        Task::Classifier(draft) => draft.input.clone(),
        other => panic!("{other:?}"),
    };
    let job = classify("title = {}\ntext = {}", &[]).unwrap();
    assert_eq!(input(&job), EncoderInput::Texts("text".into()));
    assert!(
        matches!(&left_out(&job)[..], [title] if title.warning && title.text.contains("title"))
    );
    let text = job.to_toml().unwrap().parse::<toml::Table>().unwrap();
    assert_eq!(text["data"]["label"]["classes"], toml::Value::from(vec!["a", "b", "c"]));

    let ambiguous = "title = {}\nbody = {}";
    assert!(classify(ambiguous, &[]).unwrap_err().contains("name one with --keep"));
    assert_eq!(input(&classify(ambiguous, &["body"]).unwrap()), EncoderInput::Texts("body".into()));

    let job = classify("file = {}\np0 = { picture = { height = 2, width = 3 } }", &[]).unwrap();
    let text = job.to_toml().unwrap();
    assert!(
        text.contains("prefix = \"p\", count = 6") && text.contains("height = 2, width = 3"),
        "{text}"
    );
    assert!(
        classify("v = { vector = { length = 8 } }", &[]).unwrap_err().contains("remove --base")
    );
}

#[test]
fn no_hint_replaces_the_text_that_an_encoder_reads() {
    let card =
        format!("{LABEL}story = {{}}\nsite = {{}}\nfatal = {{ number = {{ min = 0, max = 1 }} }}");
    let mut options = JobOptions { site: Some("site".into()), ..tuning(Some("label")) };
    options.tuning.is_encoder = true;
    let draft_with = |options: &JobOptions| draft([card.as_str(); 3], options);
    assert!(left_out(&draft_with(&options).unwrap()).iter().all(|each| each.option.is_none()));
    let kept = JobOptions { keep: vec!["site".into()], ..options.clone() };
    assert!(draft_with(&kept).unwrap_err().contains("would replace the texts"));

    (options.text, options.more_targets) = (vec!["story".into()], vec!["fatal".into()]);
    let job = draft_with(&options).unwrap().to_toml().unwrap().parse::<toml::Table>().unwrap();
    assert_eq!(job["data"]["text"]["column"].as_str(), Some("story"));
    assert_eq!(job["data"]["label"]["targets"].as_array().map(Vec::len), Some(2));
    assert!(job["model"].get("text_features").is_some());
    options.tuning.is_encoder = false;
    assert!(draft_with(&options).unwrap_err().contains("--text is for classifiers"));
}

#[test]
fn a_head_reads_other_columns_only_if_its_texts_are_named() {
    let card = format!(
        "{LABEL}text = {{}}\nnote = {{}}\nage = {{ number = {{ min = 0, max = 99 }} }}\nv = {{ vector = {{ length = 8 }} }}"
    );
    let features = |texts: &[&str]| {
        let mut options = tuning(Some("label"));
        options.tuning.is_encoder = true;
        options.text = texts.iter().map(|name| (*name).to_owned()).collect();
        let job = draft([card.as_str(); 3], &options).unwrap().to_toml().unwrap();
        let job = job.parse::<toml::Table>().unwrap();
        let listed =
            job["data"].get("features").and_then(toml::Value::as_array).into_iter().flatten();
        Vec::from_iter(listed.map(|feature| feature["column"].as_str().unwrap().to_owned()))
    };
    assert_eq!(features(&[]), [""; 0]);
    assert_eq!(features(&["text"]), ["age"]);
    assert_eq!(features(&["note", "text"]), ["note", "text", "age"]);
}

#[test]
fn vectors_are_read_by_a_regression_if_all_cards_describe_them_alike() {
    let card = |vector: &str| format!("{TARGET}v = {{ vector = {{ {vector} }} }}");
    let usual = card("length = 8, encoder = 'one'");
    let job = spec(&draft([usual.as_str(); 3], &predict()).unwrap());
    assert_eq!((job.model.parameters(9, 1), job.data.input_width()), (Some(10), 9));
    for other in [card("length = 9, encoder = 'one'"), card("length = 8, encoder = 'two'")] {
        let job = draft([&usual, &usual, &other], &predict()).unwrap();
        assert!(!spec(&job).data.has_vectors());
        assert!(
            left_out(&job)[0]
                .text
                .contains("card of c does not describe vectors of 8 numbers from one")
        );
    }
}

#[test]
fn a_network_reads_its_columns_in_its_own_order_within_all_agencies_bounds() {
    let network = r#"[model]
        family = "graph"
        inputs = [{ shape = [1, 2], column = "scan" }, { shape = [1], column = "class", target = true }]
        steps = [{ op = "linear", x = 0, weight = "w" }]
        tensors = [{ name = "w", shape = [1, 2], initial = { fill = 0.0 } }]
        loss = { value = 2, prediction = 2, min = 0.0, max = 1.0 }
    "#;
    let options = JobOptions { network: Some(network.into()), ..JobOptions::default() };
    let card = |max: u32, classes: &str| {
        format!(
            "class = {{ category = {{ values = {classes} }} }}\n\
             scan = {{ array = {{ shape = [2], min = 0, max = {max} }} }}\n"
        )
    };
    let (narrow, wide) = (card(255, "['0', '2']"), card(4095, "['0', '2']"));
    let job = spec(&draft([&narrow, &wide, &narrow], &options).unwrap());
    let array = |column: &str, shape: &[u32], max| tributary_job::spec::FeatureSpec::Array {
        column: column.into(),
        shape: shape.into(),
        min: 0.0,
        max,
    };
    assert_eq!(job.data.features, [array("scan", &[2], 4095.0), array("class", &[], 2.0)]);

    let words = card(255, "['cat', 'dog']");
    let job = spec(&draft([words.as_str(); 3], &options).unwrap());
    assert_eq!(job.data.class_names["class"], ["cat", "dog"]);
    assert_eq!(job.data.features[1], array("class", &[], 1.0));
    let numbered = format!("{network}\n[data.class_names]\nclass = ['dog', 'ant', 'cat']\n");
    let stage = JobOptions { network: Some(numbered), ..JobOptions::default() };
    let job = spec(&draft([words.as_str(); 3], &stage).unwrap());
    assert_eq!(job.data.class_names["class"], ["dog", "ant", "cat"]);
    assert!(draft([&narrow, &narrow, TARGET], &options).unwrap_err().contains("card of c"));
    assert!(network_columns("[model]\nfamily = 'trees'").unwrap_err().contains("--network"));
}

#[test]
fn a_draft_adds_up_the_longest_lengths_and_says_what_it_assumes() {
    let drafted = |cards: [&str; 3]| {
        let job = draft(cards, &tuning(None)).unwrap();
        let file: toml::Table = job.to_toml().unwrap().parse().unwrap();
        assert!(file["data"].get("bounds_from").is_none());
        let note = job.decisions().into_iter().find(|each| each.topic == Topic::Bounds).unwrap();
        (file["data"]["text"].get("characters").and_then(toml::Value::as_integer), note.text)
    };
    let none = "question = {}\nanswer = {}";
    let one = "question.characters = 9000\nanswer = {}";
    let both = "question.characters = 5000\nanswer.characters = 4000";
    // The template "{question}" has ten characters.
    for (cards, expected, words) in [
        ([none, one, both], Some(13_010), "13,010 characters, according to the cards"),
        ([one; 3], Some(10_034), "[\"answer\"], so the default assumes up to 1,024"),
        ([none; 3], None, "Longer records are cut"),
    ] {
        let (characters, note) = drafted(cards);
        assert!(characters == expected && note.contains(words), "{characters:?} {note}");
    }
}

#[test]
fn a_chosen_context_replaces_the_length_except_for_plain_texts() {
    let mut options = tuning(None);
    options.tuning.context = Some(256);
    for (columns, asks) in [("text", true), ("question answer", false)] {
        let decisions = tune(columns, &options).unwrap().decisions();
        assert_eq!(decisions.iter().any(|each| each.topic == Topic::Bounds), asks, "{columns}");
    }
}
