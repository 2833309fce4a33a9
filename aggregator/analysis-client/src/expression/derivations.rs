//! The derived variables of a command. They are added to a table's columns, so that queries and analyses compile as for
//! stored columns, and then attached to the compiled query with the columns that they read.

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use tributary_analysis_rounds::derived::{Definition, Expression, Program, Type, is_same_name};
use tributary_drafting::columns::derived::describe_output;
use tributary_drafting::columns::{Columns, UnknownColumn};
use tributary_job::query::{Column, MAX_VALUES, QuerySpec};
use tributary_value::terminal::printable;

use super::cards::{input_type, query_column};
use super::inline::is_expression;
use super::text::{abbreviate, normalise};
use crate::ColumnInfo;

/// Maximum length of a chain of variables that use each other.
const MAX_CHAIN: usize = 64;

/// Maximum number of distinct values that [`ColumnKind::Number`](crate::ColumnKind::Number) lists, unless a request
/// needs long lists.
pub(crate) const MAX_LISTED_NUMBERS: usize = 100;

/// The variables that a command defines. One that the command does not use reads no column.
#[derive(Debug, Clone, Default)]
pub struct Derivations {
    dataset: String,
    definitions: Vec<Definition>,
}

/// What is needed to compute some columns.
#[derive(Default)]
struct Needs {
    /// The variables, each after those that it uses.
    variables: Vec<Definition>,
    stored: Vec<String>,
    /// The variables whose needs are being collected.
    open: Vec<String>,
}

impl Derivations {
    /// Parses the values of `--derive`.
    ///
    /// # Errors
    /// If one is malformed, or two define the same name.
    pub fn parse(dataset: &str, options: &[String]) -> Result<Self> {
        let mut derivations = Self { dataset: dataset.to_owned(), definitions: Vec::new() };
        for option in options {
            let parts = option
                .split_once('=')
                .map(|(name, text)| (name.trim().trim_matches('`').trim(), text));
            let is_definition = |(name, text): &(&str, &str)| {
                !name.is_empty()
                    && !name.ends_with(['<', '>', '!'])
                    && !name.contains('(')
                    && !text.starts_with('=')
            };
            let Some((name, text)) = parts.filter(is_definition) else {
                bail!(
                    "--derive {:?} has no name; write NAME = EXPRESSION, as in \"bmi = weight / height^2\"",
                    abbreviate(option)
                );
            };
            ensure!(
                derivations.find(name).is_none(),
                "--derive defines {name} twice; remove one definition"
            );
            let text = normalise(text);
            let expression = Expression::try_from(text.clone()).map_err(|problem| {
                anyhow!(
                    "the expression of {}, {}, is malformed: {problem}",
                    abbreviate(name),
                    abbreviate(&text)
                )
            })?;
            derivations.definitions.push(Definition { name: name.to_owned(), expression });
        }
        Ok(derivations)
    }

    /// Returns the names of the variables.
    pub(crate) fn names(&self) -> Vec<String> {
        self.definitions.iter().map(|definition| definition.name.clone()).collect()
    }

    /// Adds the variables of a stored fit.
    pub(crate) fn adopt(&mut self, stored: Vec<Definition>) -> Result<()> {
        for definition in stored {
            match self.find(&definition.name) {
                Some(own) => ensure!(
                    own.expression == definition.expression,
                    "the propensity model was fitted with {} = {}; give the other variable another name",
                    definition.name,
                    definition.expression.text()
                ),
                None => self.definitions.push(definition),
            }
        }
        Ok(())
    }

    /// Returns the stored columns behind these names. `is_stored` tells whether the table has a column.
    ///
    /// # Errors
    /// If a variable has the name of a column, or depends on itself.
    pub fn stored_columns(
        &self,
        names: &[String],
        is_stored: &dyn Fn(&str) -> bool,
    ) -> Result<Vec<String>> {
        Ok(self.needs(names, is_stored)?.stored)
    }

    /// Returns the columns with the variables among `names`, and those among `optional` that have bounds.
    ///
    /// # Errors
    /// If a variable does not suit the columns.
    pub fn extend(
        &self,
        columns: &Columns,
        names: &[String],
        optional: &[String],
    ) -> Result<Columns> {
        let needs =
            self.needs(&[names, optional].concat(), &|name| columns.find(name).is_some())?;
        let program = self.compile(&needs.variables, columns)?;
        let is_proposed = program
            .inputs
            .iter()
            .filter_map(|name| columns.find(name))
            .any(|input| input.is_proposed());
        let mut extended = columns.clone();
        for output in &program.outputs {
            let is_among =
                |names: &[String]| names.iter().any(|name| is_same_name(name, &output.name));
            match describe_output(output).map_err(anyhow::Error::msg) {
                Ok(card) if is_among(names) || is_among(optional) => {
                    extended.add_derived(&output.name, card, is_proposed)
                }
                Err(error) if is_among(names) => return Err(error),
                _ => {}
            }
        }
        Ok(extended)
    }

    /// Adds to a query the definitions of the variables that it uses, and the columns that they read. `columns` has
    /// only the stored columns.
    ///
    /// # Errors
    /// If the query and a variable would read one column differently.
    pub fn attach(&self, mut query: QuerySpec, columns: &Columns) -> Result<QuerySpec> {
        let names: Vec<String> = query.sources().into_iter().map(str::to_owned).collect();
        let variables = self.needs(&names, &|name| columns.find(name).is_some())?.variables;
        let program = self.compile(&variables, columns)?;
        for name in &program.inputs {
            let input = self.find_input(name, columns)?;
            let (name, column) = (&input.name, query_column(&input));
            let is_person =
                query.person.as_ref().is_some_and(|person| is_same_name(&person.column, name));
            ensure!(
                !is_person,
                "{name} identifies persons (--person), so no variable can be derived from it"
            );
            let listed = query.columns.entry(name.clone()).or_insert_with(|| column.clone());
            ensure!(
                std::mem::discriminant(listed) == std::mem::discriminant(&column),
                "{name} mixes numbers or dates with words, and the SQL and a derived variable would read it \
                 differently; use it in only one of them, or declare its words as missing on its card"
            );
            if let Type::Number(domain) = input_type(&input)
                && program.uses_codes
            {
                query.derived.codes.extend(domain.values.map(|codes| (name.clone(), codes)));
            }
        }
        query.derived.variables = variables;
        Ok(query)
    }

    fn find(&self, name: &str) -> Option<&Definition> {
        self.definitions.iter().find(|definition| is_same_name(&definition.name, name))
    }

    fn needs(&self, names: &[String], is_stored: &dyn Fn(&str) -> bool) -> Result<Needs> {
        let mut needs = Needs::default();
        names.iter().try_for_each(|name| self.collect(name, is_stored, &mut needs))?;
        Ok(needs)
    }

    fn collect(
        &self,
        name: &str,
        is_stored: &dyn Fn(&str) -> bool,
        needs: &mut Needs,
    ) -> Result<()> {
        let definition = match self.find(name) {
            Some(definition) => definition.clone(),
            None if !is_stored(name) && is_expression(name) => Definition {
                name: name.to_owned(),
                expression: name.to_owned().try_into().map_err(anyhow::Error::msg)?,
            },
            None => {
                if !needs.stored.iter().any(|known| known == name) {
                    needs.stored.push(name.to_owned());
                }
                return Ok(());
            }
        };
        if let Some(known) = needs.variables.iter().find(|known| is_same_name(&known.name, name)) {
            ensure!(
                *known == definition,
                "{name} and {} differ only in case; name one with --derive",
                known.name
            );
            return Ok(());
        }
        ensure!(
            !is_stored(name),
            "{} already has a column {name}; give the derived variable another name",
            self.dataset
        );
        ensure!(
            !needs.open.contains(&definition.name),
            "{name} is derived from itself; give the new variable another name"
        );
        ensure!(
            needs.open.len() < MAX_CHAIN,
            "more than {MAX_CHAIN} variables are derived from each other"
        );
        needs.open.push(definition.name.clone());
        definition
            .expression
            .columns()
            .iter()
            .try_for_each(|name| self.collect(name, is_stored, needs))?;
        needs.open.pop();
        needs.variables.push(definition);
        Ok(())
    }

    fn compile(&self, variables: &[Definition], columns: &Columns) -> Result<Program> {
        let column_type = |name: &str| {
            self.find_input(name, columns)
                .map(|input| input_type(&input))
                .map_err(|error| error.to_string())
        };
        Ok(Program::compile(variables, &column_type)?)
    }

    /// Returns a stored column as an expression or a propensity model reads it.
    pub(crate) fn find_input(&self, name: &str, columns: &Columns) -> Result<ColumnInfo> {
        let visible: Vec<&str> = columns.visible().map(|column| column.name()).collect();
        let column = columns.find(name).filter(|column| !column.card().hidden);
        let column = column
            .ok_or_else(|| UnknownColumn::new(&self.dataset, name, visible.iter().copied()))?;
        ColumnInfo::from_card(column.name(), column.card(), column.is_proposed(), MAX_LISTED_NUMBERS).with_context(|| {
            format!("{name} is empty, or has neither bounds nor a list of at most {MAX_VALUES} values, so it cannot be used")
        })
    }
}

/// Returns the note that lists a query's derived variables with their bounds, if it has any.
pub(crate) fn describe_variables(query: &QuerySpec) -> Option<String> {
    let describe = |Definition { name, expression }: &Definition| {
        let bounds = match query.columns.get(name) {
            Some(Column::Number { min, max }) => format!(" (bounds {min} to {max})"),
            _ => String::new(),
        };
        let is_inline = name == expression.text();
        let definition =
            if is_inline { name.clone() } else { format!("{name} = {}", expression.text()) };
        printable(&(definition + &bounds))
    };
    let definitions: Vec<String> = query.derived.variables.iter().map(describe).collect();
    (!definitions.is_empty()).then(|| format!("Derived from each row: {}.", definitions.join("; ")))
}
