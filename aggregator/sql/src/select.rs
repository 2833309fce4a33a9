//! Parses and validates the clauses of a `SELECT`.

use sqlparser::ast::{
    Distinct, Expr, GroupByExpr, LimitClause, OrderByExpr, OrderByKind, OrderBySort, Query, Select,
    SelectFlavor, SelectItem, SetExpr, Spanned, Statement, TableFactor,
};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::Location;
use tributary_job::query::{MAX_DEPTH, MAX_OUTPUTS};

use crate::ast::{GroupKey, Order, Output, ParsedQuery, Value, same_name};
use crate::condition::parse_condition;
use crate::operand::{Scope, parse_number, start_location};
use crate::refusal::{Refusal, refuse};
use crate::text::{SqlText, run_on_parser_thread};
use crate::value::{parse_group_key, parse_having, parse_value};

/// The error message for joins, which only an agency can perform, on its own tables.
const NO_JOIN: &str = "JOIN: records of two tables cannot be matched across agencies. Each agency can join its own \
                       tables before registering the dataset, for example in the SELECT that defines a PostgreSQL dataset";

const ONLY_SELECT: &str = "only SELECT is supported: nothing is ever written to an agency's table";

impl ParsedQuery {
    /// Parses a query.
    ///
    /// # Errors
    /// If the SQL is invalid or unsupported. The error has the location and a remedy.
    pub fn parse(text: &str) -> Result<Self, Refusal> {
        run_on_parser_thread(|| {
            let text = SqlText::tokenize(text)?;
            let statements = text.statements()?;
            match statements.as_slice() {
                [Statement::Query(query)] => parse_query(query, &text),
                [] => refuse(Location::empty(), "there is no query: write SELECT ... FROM ..."),
                [_] => refuse(Location::new(1, 1), ONLY_SELECT),
                [_, second, ..] => refuse(
                    second.span().start,
                    "one query at a time: leave out what follows the semicolon",
                ),
            }
        })
    }
}

fn parse_query(query: &Query, text: &SqlText<'_>) -> Result<ParsedQuery, Refusal> {
    if query.with.is_some() {
        return refuse(
            text.keyword_location(Keyword::WITH),
            "WITH: run the queries one after the other",
        );
    }
    let has_unsupported_clause = query.fetch.is_some()
        || !query.locks.is_empty()
        || query.for_clause.is_some()
        || query.settings.is_some()
        || query.format_clause.is_some()
        || !query.pipe_operators.is_empty();
    if has_unsupported_clause {
        return refuse(Location::empty(), "only LIMIT and OFFSET can follow ORDER BY");
    }
    let select = match query.body.as_ref() {
        SetExpr::Select(select) => select,
        SetExpr::SetOperation { op, right, .. } => {
            let problem = format!("{op} is not supported: run the queries one after the other");
            return refuse(right.span().start, problem);
        }
        SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_) => {
            return refuse(Location::new(1, 1), ONLY_SELECT);
        }
        _ => {
            return refuse(
                Location::new(1, 1),
                "write SELECT ... FROM ... without brackets around it",
            );
        }
    };
    let (table, table_names) = parse_table(select)?;
    let table_scope = Scope { table_names: table_names.clone(), outputs: Vec::new() };
    let outputs = parse_outputs(select, &table_scope, &text.output_texts())?;
    check_clauses(select, text)?;
    let output_indices =
        outputs.iter().enumerate().map(|(index, output)| (output.name.clone(), index));
    let output_scope = Scope { table_names, outputs: output_indices.collect() };
    let filter = select
        .selection
        .as_ref()
        .map(|filter| parse_condition(filter, &table_scope))
        .transpose()?;
    let having =
        select.having.as_ref().map(|filter| parse_having(filter, &output_scope)).transpose()?;
    let (limit, offset) = parse_limit(query)?;
    let parsed_query = ParsedQuery {
        groups: parse_group_by(select, &outputs, &output_scope)?,
        order: parse_order_by(query, &outputs, &output_scope)?,
        table,
        outputs,
        filter,
        having,
        limit,
        offset,
    };
    check_depth(&parsed_query)?;
    Ok(parsed_query)
}

/// Returns the table's name and all names that may qualify its columns.
fn parse_table(select: &Select) -> Result<(String, Vec<String>), Refusal> {
    let [from] = select.from.as_slice() else {
        let second = select.from.get(1).map(|from| from.span().start);
        return match second {
            Some(at) => refuse(at, NO_JOIN),
            None => refuse(Location::empty(), "FROM is missing: name the table to query"),
        };
    };
    if let Some(join) = from.joins.first() {
        return refuse(join.relation.span().start, NO_JOIN);
    }
    let at = from.relation.span().start;
    match &from.relation {
        TableFactor::Table { name, alias, args: None, sample: None, version: None, .. } => {
            let [part] = name.0.as_slice() else {
                return refuse(at, "a table name cannot be qualified with a schema");
            };
            let Some(ident) = part.as_ident() else {
                return refuse(at, "a table name is required");
            };
            if alias.as_ref().is_some_and(|alias| !alias.columns.is_empty()) {
                return refuse(at, "a table alias cannot rename columns");
            }
            let alias = alias.as_ref().map(|alias| alias.name.value.clone());
            let name = ident.value.clone();
            Ok((name.clone(), [name].into_iter().chain(alias).collect()))
        }
        TableFactor::Table { .. } => {
            refuse(at, "a table name is required, and only an alias may follow the name")
        }
        TableFactor::Derived { .. } => {
            refuse(at, "subqueries are not supported: run two separate queries")
        }
        _ => refuse(at, "a table name is required"),
    }
}

/// Rejects unsupported clauses of other SQL dialects.
fn check_clauses(select: &Select, text: &SqlText<'_>) -> Result<(), Refusal> {
    match &select.distinct {
        None | Some(Distinct::All) => {}
        Some(_) => {
            let problem =
                "SELECT DISTINCT: use GROUP BY, which shows each value that occurs in enough rows";
            return refuse(text.keyword_location(Keyword::DISTINCT), problem);
        }
    }
    let has_unsupported_clause = select.top.is_some()
        || select.into.is_some()
        || select.exclude.is_some()
        || select.prewhere.is_some()
        || select.qualify.is_some()
        || select.value_table_mode.is_some()
        || select.flavor != SelectFlavor::Standard
        || !select.lateral_views.is_empty()
        || !select.connect_by.is_empty()
        || !select.cluster_by.is_empty()
        || !select.distribute_by.is_empty()
        || !select.sort_by.is_empty()
        || !select.named_window.is_empty();
    if has_unsupported_clause {
        let problem = "the supported clauses are SELECT, FROM, WHERE, GROUP BY, HAVING, ORDER BY and LIMIT, in this order";
        refuse(Location::empty(), problem)
    } else {
        Ok(())
    }
}

fn parse_outputs(
    select: &Select,
    scope: &Scope,
    source_texts: &[String],
) -> Result<Vec<Output>, Refusal> {
    if select.projection.len() > MAX_OUTPUTS {
        return refuse(
            Location::empty(),
            format!("more than {MAX_OUTPUTS} columns: split the query"),
        );
    }
    let mut outputs: Vec<Output> = Vec::new();
    for (index, item) in select.projection.iter().enumerate() {
        let (expr, alias) = match item {
            SelectItem::UnnamedExpr(expr) => (expr, None),
            SelectItem::ExprWithAlias { expr, alias } => (expr, Some(alias)),
            other => {
                let problem =
                    "SELECT *: single rows are never shown. Use COUNT(*), or AVG of a column";
                return refuse(other.span().start, problem);
            }
        };
        let at = start_location(expr);
        let table_column = match expr {
            Expr::Identifier(name) => Some(name),
            _ => None,
        };
        let name = match alias.or(table_column) {
            Some(name) => name.value.clone(),
            None => {
                source_texts.get(index).cloned().unwrap_or_else(|| format!("column {}", index + 1))
            }
        };
        // CSV and JSON output add columns for the interval bounds, whose names must be unique too.
        let with_interval =
            |name: &str| [name.to_owned(), format!("{name}_low"), format!("{name}_high")];
        let taken = outputs
            .iter()
            .flat_map(|output| with_interval(&output.name))
            .any(|taken| with_interval(&name).contains(&taken));
        if taken {
            return refuse(
                at,
                format!(
                    "column {name} causes a duplicate name (each column also reserves NAME_low and NAME_high): rename \
                     it with AS"
                ),
            );
        }
        outputs.push(Output { name, value: parse_value(expr, scope)?, location: at });
    }
    Ok(outputs)
}

fn parse_group_by(
    select: &Select,
    outputs: &[Output],
    scope: &Scope,
) -> Result<Vec<GroupKey>, Refusal> {
    let group_key_of = |output: &Output| match &output.value {
        Value::GroupKey(part) => Some(part.clone()),
        _ => None,
    };
    let (exprs, modifiers) = match &select.group_by {
        GroupByExpr::All(modifiers) => (None, modifiers),
        GroupByExpr::Expressions(exprs, modifiers) => (Some(exprs), modifiers),
    };
    if !modifiers.is_empty() {
        return refuse(
            select.group_by.span().start,
            "GROUP BY takes a list of columns and nothing else",
        );
    }
    let Some(exprs) = exprs else { return Ok(outputs.iter().filter_map(group_key_of).collect()) };
    let group = |expr: &Expr| {
        let at = start_location(expr);
        if let Some(number) = parse_number(expr) {
            return match output_by_ordinal(number, outputs).and_then(group_key_of) {
                Some(part) => Ok(part),
                None => refuse(
                    at,
                    format!(
                        "GROUP BY {number}: the select list has no groupable column at this position"
                    ),
                ),
            };
        }
        let table_key = parse_group_key(expr, scope);
        // A name may be a table column or an output alias. The alias takes precedence, unless it bins or takes a date
        // part of a column with the same name. That case is rejected, because DuckDB would group by the column.
        let aliased = match expr {
            Expr::Identifier(name) => {
                outputs.iter().find(|output| same_name(&output.name, &name.value))
            }
            _ => None,
        };
        match (aliased.and_then(group_key_of), table_key) {
            (Some(aliased), Some(table_column))
                if (aliased.width.is_some() || aliased.column.part.is_some())
                    && same_name(&aliased.column.text, &table_column.column.text) =>
            {
                let problem = format!(
                    "{} is both a column and an alias: use its position, as in GROUP BY 1",
                    table_column.column.text
                );
                refuse(at, problem)
            }
            (Some(aliased), _) => Ok(aliased),
            (None, Some(table_column)) => Ok(table_column),
            (None, None) => {
                refuse(at, "group by a column, or by bins of a column, as in FLOOR(x / 15) * 15")
            }
        }
    };
    exprs.iter().map(group).collect()
}

/// Returns the output column at this 1-based position.
fn output_by_ordinal(number: f64, outputs: &[Output]) -> Option<&Output> {
    let position = (number.fract() == 0.0 && number >= 1.0).then_some(number as usize)?;
    outputs.get(position - 1)
}

fn parse_order_by(query: &Query, outputs: &[Output], scope: &Scope) -> Result<Vec<Order>, Refusal> {
    let exprs = match query.order_by.as_ref().map(|order| &order.kind) {
        None => return Ok(Vec::new()),
        Some(OrderByKind::Expressions(exprs)) => exprs,
        Some(OrderByKind::All(_)) => {
            return refuse(
                Location::empty(),
                "ORDER BY ALL is not supported: list the columns by name or position",
            );
        }
    };
    let order = |OrderByExpr { expr, options, with_fill }: &OrderByExpr| {
        let at = start_location(expr);
        if with_fill.is_some() || matches!(options.sort, Some(OrderBySort::Using(_))) {
            return refuse(at, "ORDER BY takes ASC or DESC, and NULLS FIRST or LAST");
        }
        let value = match parse_number(expr) {
            Some(number) => match output_by_ordinal(number, outputs) {
                Some(_) => Value::Output(number as usize - 1),
                None => {
                    return refuse(
                        at,
                        format!("ORDER BY {number}: give a position from 1 to {}", outputs.len()),
                    );
                }
            },
            None => parse_value(expr, scope)?,
        };
        let descending = options.sort == Some(OrderBySort::Desc);
        Ok(Order { value, descending, missing_first: options.nulls_first == Some(true) })
    };
    exprs.iter().map(order).collect()
}

/// Returns the `LIMIT`, if there is one, and the `OFFSET`, which defaults to 0.
fn parse_limit(query: &Query) -> Result<(Option<u64>, u64), Refusal> {
    let parse_whole_number =
        |expr: &Expr| match parse_number(expr).filter(|n| *n >= 0.0 && n.fract() == 0.0) {
            Some(number) => Ok(number as u64),
            None => refuse(start_location(expr), "LIMIT and OFFSET need a whole number"),
        };
    match &query.limit_clause {
        None => Ok((None, 0)),
        Some(LimitClause::LimitOffset { limit, offset, limit_by }) if limit_by.is_empty() => {
            let limit = limit.as_ref().map(parse_whole_number).transpose()?;
            let offset =
                offset.as_ref().map(|offset| parse_whole_number(&offset.value)).transpose()?;
            Ok((limit, offset.unwrap_or(0)))
        }
        Some(_) => refuse(
            Location::empty(),
            "this form of LIMIT is not supported: write it like LIMIT 10 OFFSET 20",
        ),
    }
}

/// Rejects a query that exceeds the nesting limit.
fn check_depth(parsed_query: &ParsedQuery) -> Result<(), Refusal> {
    let order_values = parsed_query.order.iter().map(|order| &order.value);
    let mut values = parsed_query.outputs.iter().map(|output| &output.value).chain(order_values);
    let is_within_depth = values.all(|value| value.depth() <= MAX_DEPTH)
        && parsed_query.filter.iter().all(|filter| filter.depth() <= MAX_DEPTH)
        && parsed_query.having.iter().all(|having| having.is_within_depth(MAX_DEPTH));
    if is_within_depth {
        Ok(())
    } else {
        refuse(
            Location::empty(),
            format!("more than {MAX_DEPTH} levels of nesting: simplify the query"),
        )
    }
}
