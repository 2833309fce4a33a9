//! The option `--device` of every command that runs a model. It is independent of the trainers' own type for a device.

use std::str::FromStr;

use clap::{Args, ValueEnum};

#[allow(missing_docs, reason = "clap would show a doc comment as the command's description")]
#[derive(Debug, Clone, Copy, Default, Args)]
pub struct DeviceOption {
    /// The device that runs a neural network. `auto` uses a GPU if PyTorch finds one, and `cuda` requires one [default:
    /// auto; at a node, `device` in node.toml].
    #[arg(long, value_enum, value_name = "DEVICE", env = Self::VARIABLE, hide_env_values = true)]
    device: Option<Choice>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Choice {
    Auto,
    Cpu,
    Cuda,
}

impl DeviceOption {
    /// The environment variable that applies without the option.
    pub const VARIABLE: &'static str = "TRIBUTARY_DEVICE";

    /// Returns the chosen device, if the user has chosen one, as its name or as a type that parses that name.
    pub fn chosen<T: FromStr>(self) -> Option<T> {
        self.device?.to_possible_value()?.get_name().parse().ok()
    }
}
