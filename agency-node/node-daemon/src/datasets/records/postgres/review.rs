//! Finds the parts of a dataset's SQL statement through which one row can affect other rows, or make the statement fail.
//!
//! The review reads the server's plan, which also shows the contents of views, and no row. It cannot see into functions,
//! so it catches the usual mistakes and proves nothing.

use serde_json::Value;
use tributary_data::DataError;
use tributary_data::records::Records;

use super::Query;
use super::command::without_terminator;
use super::config::Config;
use super::encoding::Conversion;
use super::types::string_literal;

/// The types to which every value can be cast.
const TEXT_TYPES: [&str; 5] = ["text", "character", "bpchar", "name", "citext"];

/// The functions that parse a text, and fail if they cannot.
const PARSERS: [&str; 3] = ["to_date", "to_number", "to_timestamp"];

/// Lists the volatile functions that are written in SQL or a procedural language, and return one value.
const VOLATILE_FUNCTIONS: &str = "SELECT proname FROM pg_catalog.pg_proc JOIN pg_catalog.pg_language l ON l.oid = prolang \
                                  WHERE provolatile = 'v' AND NOT proretset AND lanname NOT IN ('c', 'internal')";

/// A way in which one row can matter beyond itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hazard {
    /// The server fails on texts that it cannot convert to UTF-8.
    Encoding,
    /// A text is cast or parsed.
    Cast,
    /// The divisor of a division comes from a row.
    Division,
    /// The statement returns a limited number of rows.
    Limit,
    /// A window function computes a row's value from other rows.
    Window,
    /// A subquery that must give one value may give several.
    Subquery,
    /// A join, a grouping or a subquery combines rows.
    Combination,
    /// A volatile function takes a new snapshot for each call.
    Volatile,
}

/// The result of reviewing a dataset's statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Review {
    /// The hazards, each once.
    pub hazards: Vec<Hazard>,
    /// Whether the connection file sets `accept_row_effects`.
    pub is_accepted: bool,
}

impl Hazard {
    /// Returns whether the hazard prevents registration. A combination does not, because a join with a list of codes is
    /// harmless and the plan does not tell it from other joins. Nor does a volatile function, which may read no table.
    pub fn is_serious(self) -> bool {
        !matches!(self, Self::Combination | Self::Volatile)
    }

    /// Describes the hazard with its remedy.
    pub fn describe(self) -> &'static str {
        match self {
            Self::Encoding => {
                "in the database's encoding, one text that has no UTF-8 form makes the query fail, which other \
                parties notice. Use a database in UTF8"
            }
            Self::Cast => {
                "the query has a cast of a text: one cell that cannot be cast makes it fail, which other parties \
                notice. Select the text, which the node parses cell by cell, or guard the cast with CASE WHEN"
            }
            Self::Division => {
                "the query divides by a column: one zero makes it fail, which other parties notice. Divide \
                by NULLIF(column, 0)"
            }
            Self::Limit => {
                "the query has LIMIT, OFFSET or FETCH: one more row displaces another, which the noise does not \
                cover. Select rows with WHERE"
            }
            Self::Window => {
                "the query has a window function: one row changes the values of others, which the noise does \
                not cover. Remove the function"
            }
            Self::Subquery => {
                "the query has a subquery that must give one value: one duplicate makes it fail, which other \
                parties notice. Add ORDER BY and LIMIT 1 to the subquery, or use an aggregate. Write IN as EXISTS, and \
                ARRAY(...) with array_agg"
            }
            Self::Combination => {
                "the query joins or groups rows, or has a subquery. The noise covers one row of its result, \
                so check that one record or person changes no other rows"
            }
            Self::Volatile => {
                "the query calls a VOLATILE function, which may see a table's old rows in one call and its new rows in \
                the next. If it reads a table, run ALTER FUNCTION ... STABLE"
            }
        }
    }
}

impl Review {
    /// Reviews the statement of a dataset.
    ///
    /// # Errors
    /// Fails if the file is invalid, or the database is unreachable or rejects the statement.
    pub fn new(records: &Records) -> Result<Self, DataError> {
        let config = Config::load_with(records.path(), &records.mapping().sql_settings())?;
        let (is_accepted, statement) =
            (config.accept_row_effects, without_terminator(config.query.trim()).to_owned());
        let mut query = Query::connect(config)?;
        let plan =
            query.first_column(format!("EXPLAIN (VERBOSE, COSTS OFF, FORMAT JSON) {statement}"))?;
        let plan: Option<Value> = plan.and_then(|plan| serde_json::from_str(&plan.concat()).ok());
        let root = plan.as_ref().and_then(|plan| plan.pointer("/0/Plan"));
        let root =
            root.ok_or_else(|| DataError::Database("PostgreSQL cannot explain the query".into()))?;
        let mut steps = Vec::new();
        collect_steps(root, false, &mut steps);
        let mut texts = Vec::new();
        for Step { node, .. } in &steps {
            let (Some(schema), Some(table)) = (field(node, "Schema"), field(node, "Relation Name"))
            else {
                continue;
            };
            let columns = format!(
                "SELECT quote_ident(attname) FROM pg_catalog.pg_attribute JOIN pg_catalog.pg_type t ON t.oid = atttypid \
                 WHERE attrelid = format('%I.%I', {}::text, {}::text)::regclass \
                 AND (typcategory = 'S' OR typname IN ('json', 'jsonb'))",
                string_literal(schema),
                string_literal(table)
            );
            texts.extend(query.first_column(columns)?.unwrap_or_default());
        }
        let mut hazards: Vec<Hazard> = steps.iter().flat_map(|step| step.hazards(&texts)).collect();
        hazards
            .extend((query.conversion == Conversion::FallibleServer).then_some(Hazard::Encoding));
        let calls = plan.as_ref().map(Value::to_string).unwrap_or_default();
        let volatile = query.first_column(VOLATILE_FUNCTIONS.to_owned())?.unwrap_or_default();
        let is_called = |name: &String| {
            ['"', ' ', '(', '.'].iter().any(|before| calls.contains(&format!("{before}{name}(")))
        };
        hazards.extend(volatile.iter().any(is_called).then_some(Hazard::Volatile));
        hazards.sort();
        hazards.dedup();
        Ok(Self { hazards, is_accepted })
    }
}

/// A node of the plan.
struct Step<'a> {
    node: &'a Value,
    /// Whether the node belongs to a subquery or to the inner side of a nested loop, where a limit applies per row.
    is_nested: bool,
}

fn field<'a>(node: &'a Value, name: &str) -> Option<&'a str> {
    node.get(name)?.as_str()
}

fn children(node: &Value) -> impl Iterator<Item = &Value> {
    node.get("Plans").and_then(Value::as_array).into_iter().flatten()
}

/// Returns a node's output expressions. The server prints those of partitions and of `UNION ALL` only for each member.
fn outputs(node: &Value) -> Vec<&str> {
    let own = node.get("Output").and_then(Value::as_array).into_iter().flatten();
    let members =
        children(node).filter(|child| field(child, "Parent Relationship") == Some("Member"));
    own.filter_map(Value::as_str).chain(members.flat_map(outputs)).collect()
}

fn collect_steps<'a>(node: &'a Value, is_nested: bool, steps: &mut Vec<Step<'a>>) {
    steps.push(Step { node, is_nested });
    for child in children(node) {
        let is_subquery = field(child, "Subplan Name").is_some_and(|name| !name.starts_with("CTE"));
        let is_per_row = field(node, "Node Type") == Some("Nested Loop")
            && field(child, "Parent Relationship") == Some("Inner");
        collect_steps(child, is_nested || is_subquery || is_per_row, steps);
    }
}

impl Step<'_> {
    /// Returns the step's hazards. `texts` are the names of the columns that hold text or JSON.
    fn hazards(&self, texts: &[String]) -> Vec<Hazard> {
        let of_step = match field(self.node, "Node Type").unwrap_or_default() {
            "WindowAgg" => Some(Hazard::Window),
            "Limit" if !self.is_nested => Some(Hazard::Limit),
            "Nested Loop" | "Hash Join" | "Merge Join" | "Aggregate" | "Group" | "Unique"
            | "SetOp" => Some(Hazard::Combination),
            _ => self.is_nested.then_some(Hazard::Combination),
        };
        let is_expression = |key: &str| {
            key == "Output" || ["Filter", "Cond", "Key"].iter().any(|end| key.ends_with(end))
        };
        let fields =
            self.node.as_object().into_iter().flatten().filter(|(key, _)| is_expression(key));
        let expressions = fields.flat_map(|(_, value)| match value {
            Value::Array(list) => list.as_slice(),
            one => std::slice::from_ref(one),
        });
        let of_expressions =
            expressions.filter_map(|text| expression_hazard(text.as_str()?, texts));
        let subquery = self.may_give_several_values().then_some(Hazard::Subquery);
        of_step.into_iter().chain(of_expressions).chain(subquery).collect()
    }

    /// Returns whether the step is a subquery that gives a column's value, with nothing to keep it to one row. A
    /// subquery in `EXISTS` has no output, and the server hashes one in `IN`.
    fn may_give_several_values(&self) -> bool {
        children(self.node).any(|child| {
            let Some(name) = field(child, "Subplan Name") else { return false };
            let is_value = outputs(self.node).iter().any(|output| uses_value(output, name));
            is_value && !outputs(child).is_empty() && !gives_one_row(child)
        })
    }
}

/// Returns whether an output expression takes a single value from the named subplan. Up to PostgreSQL 16, the value of
/// `InitPlan 1 (returns $0)` is printed as `$0`, and `ARRAY` and `IN` cannot be told from a single value.
fn uses_value(output: &str, subplan: &str) -> bool {
    let parameter = subplan.split_once("(returns ").map(|(_, rest)| rest.trim_end_matches(')'));
    let reference = parameter.map_or_else(|| format!("({subplan})"), str::to_owned);
    output.match_indices(&reference).any(|(at, _)| {
        let before = output.get(..at).unwrap_or_default();
        let after = output.get(at + reference.len()..).unwrap_or_default();
        let is_in_list = subplan.starts_with("SubPlan") && after.starts_with(".col");
        let is_longer_name = after.starts_with(|letter: char| letter.is_ascii_digit());
        !before.ends_with("ARRAY") && !is_in_list && !is_longer_name
    })
}

/// Returns whether a plan gives at most one row. The plan does not show a limit's count, so any limit is trusted.
fn gives_one_row(plan: &Value) -> bool {
    match field(plan, "Node Type") {
        Some("Limit") => true,
        Some("Aggregate") => field(plan, "Strategy") == Some("Plain"),
        Some("Result") => children(plan)
            .filter(|child| field(child, "Parent Relationship") == Some("Outer"))
            .all(gives_one_row),
        _ => false,
    }
}

/// Returns the hazard of an expression as the server prints it, with parentheses around every operation and around the
/// operand of every cast. Whatever lies between a `THEN` and its `END` counts as guarded.
fn expression_hazard(expression: &str, texts: &[String]) -> Option<Hazard> {
    // Every second part is the content of a string constant.
    let expression = expression.split('\'').step_by(2).collect::<Vec<_>>().join("''");
    let is_guarded = |at: usize| {
        let before = expression.get(..at).unwrap_or_default();
        before.matches("CASE ").count() > before.matches(" END").count()
            && before.rfind(" THEN ").max(before.rfind(" ELSE ")) > before.rfind(" WHEN ")
    };
    let has_text = |operand: &str| {
        let is_name = |letter: char| letter.is_alphanumeric() || letter == '_';
        texts.iter().any(|name| {
            operand.match_indices(name.as_str()).any(|(at, _)| {
                let (before, after) = (operand.get(..at), operand.get(at + name.len()..));
                before.is_some_and(|before| !before.ends_with(is_name) && !before.ends_with("::"))
                    && after.is_some_and(|after| {
                        !after.starts_with(is_name) && !after.starts_with(['.', '('])
                    })
            })
        })
    };
    let mut open = Vec::new();
    for (at, letter) in expression.char_indices() {
        let (before, after) = (expression.get(..at)?, expression.get(at + letter.len_utf8()..)?);
        match letter {
            '(' => open.push(at),
            ')' => {
                let start = open.pop()?;
                let (head, operand) = (before.get(..start)?, before.get(start + 1..)?);
                let target = after.strip_prefix("::");
                let is_cast =
                    target.is_some_and(|to| !TEXT_TYPES.iter().any(|text| to.starts_with(text)));
                // A comparison or a test of a text gives a boolean, and a length gives a number.
                let is_no_text = operand.contains("length(")
                    || [" = ", " <> ", " ~", " IS "]
                        .iter()
                        .any(|operator| operand.contains(operator));
                let parses = PARSERS.iter().any(|parser| head.ends_with(parser));
                if ((is_cast && !is_no_text) || parses) && has_text(operand) && !is_guarded(at) {
                    return Some(Hazard::Cast);
                }
            }
            '/' | '%' if before.ends_with(' ') && after.starts_with(' ') => {
                let divisor = after.trim_start_matches([' ', '(']);
                let is_safe = divisor
                    .starts_with(|first: char| first.is_ascii_digit() || first == '\'')
                    || divisor.starts_with("NULLIF(");
                if !is_safe && !is_guarded(at) {
                    return Some(Hazard::Division);
                }
            }
            _ => {}
        }
    }
    None
}
