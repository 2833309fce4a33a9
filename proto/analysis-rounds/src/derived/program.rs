//! The compiled form of a query's derived variables.

use serde::{Deserialize, Serialize};

use super::compile::Compiler;
use super::step::{Step, Value};
use super::{Definition, Domain, TimeUnit, is_same_name};
use crate::AnalysisError;

/// Maximum number of derived variables.
const MAX_VARIABLES: usize = 64;

/// Maximum total length of their expressions, in bytes.
const MAX_TOTAL_BYTES: usize = 16_000;

/// The type of a column or a derived variable, with its public bounds or levels.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Type {
    /// A number.
    Number(Domain),
    /// A date, in days since 1970-01-01.
    Date(Domain),
    /// A date with its time of day, which is the fraction of a day. A date without one counts as midnight beside it.
    Timestamp(Domain),
    /// A category, beginning with its reference level. A condition has the levels `false` and `true`.
    Category(Vec<String>),
}

/// A derived variable of a [`Program`].
#[derive(Debug, Clone)]
pub struct Output {
    /// Its name.
    pub name: String,
    /// The index of its value in the results of [`Program::run`].
    pub position: usize,
    /// Its type.
    pub kind: Type,
    /// Its unit, as far as that follows from dates.
    pub unit: TimeUnit,
    /// Whether its author has left some possible values without a level, by the breaks of `cut` or the levels of `factor`.
    pub has_stated_limits: bool,
}

/// A fixed sequence of steps that computes all derived variables of a row.
#[derive(Debug, Clone, Default)]
pub struct Program {
    /// The stored columns that it reads, as the expressions spell them.
    pub inputs: Vec<String>,
    /// The variables, in the order of their definitions.
    pub outputs: Vec<Output>,
    /// Whether some levels were taken from the listed values of a number.
    pub uses_codes: bool,
    /// A sentence for each `cut` whose breaks leave out values that the bounds allow, and for each comparison that
    /// leaves out most of a day.
    pub notes: Vec<String>,
    pub(super) steps: Vec<Step>,
}

impl Program {
    /// Compiles definitions. `column` returns the type of a stored column, or the reason why it cannot be used.
    ///
    /// # Errors
    /// If an expression does not suit the types of its columns, or the definitions are too large.
    pub fn compile(
        definitions: &[Definition],
        column: &dyn Fn(&str) -> Result<Type, String>,
    ) -> Result<Self, AnalysisError> {
        let bytes: usize = definitions.iter().map(|known| known.expression.text().len()).sum();
        if definitions.len() > MAX_VARIABLES || bytes > MAX_TOTAL_BYTES {
            return Err(AnalysisError(format!(
                "use at most {MAX_VARIABLES} derived variables, with at most {MAX_TOTAL_BYTES} bytes of expressions"
            )));
        }
        let mut compiler = Compiler::new(column);
        for Definition { name, expression } in definitions {
            let fail = |problem: String| AnalysisError(format!("{name}: {problem}"));
            compiler.define(name, &expression.syntax).map_err(fail)?;
        }
        Ok(compiler.program)
    }

    /// Finds a variable by its name in any case.
    pub fn output(&self, name: &str) -> Option<&Output> {
        self.outputs.iter().find(|output| is_same_name(&output.name, name))
    }

    /// Returns the number of powers, exponentials and logarithms that one row takes.
    pub fn count_slow_calls(&self) -> usize {
        self.steps.iter().filter(|step| step.is_slow_call()).count()
    }

    /// Computes the variables from one value for each of [`Self::inputs`].
    pub fn run(&self, inputs: &[Value], results: &mut Vec<Value>) {
        results.clear();
        for step in &self.steps {
            let result = step.run(inputs, results);
            results.push(result);
        }
    }
}
