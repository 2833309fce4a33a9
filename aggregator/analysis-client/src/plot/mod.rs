//! Figures for publication, as standalone SVG: forest plots, curves of effects and survival curves.
//!
//! A figure is drawn in dark colours on its own white background and has no style sheet, so that word processors and
//! converters draw it as browsers do. For dark mode, the portal's style sheet recolours the figure through the `class`
//! attributes of its elements.

mod canvas;
mod curve;
mod forest;
mod survival;
mod ticks;

pub use canvas::Figure;
pub use curve::{CurvePlot, curve};
pub use forest::{Forest, ForestRow, forest};
pub use survival::{SurvivalPlot, SurvivalSeries, survival_curves};

#[cfg(test)]
mod tests;
