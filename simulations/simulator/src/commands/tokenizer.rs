//! The `simulate tokenizer` command, which learns a byte-level BPE tokenizer from a released model's generated text.

use anyhow::Result;
use tributary_inference::tokenizer::{self, Options, Written, lines};

use crate::progress;

/// Learns the tokenizer, and prints the lines with which a job uses it.
pub fn run(args: &Options) -> Result<()> {
    let spinner = progress::steps();
    let said = |tokens| spinner.set_message(format!("{tokens} of {} tokens", args.sample));
    let Written { spec, bytes, tokens, excerpt } = tokenizer::run(args, &said)?;
    spinner.finish_and_clear();
    println!("the model wrote {bytes} bytes, now {tokens} tokens; for example:\n\n  {excerpt}\n");
    println!("{}", lines(&spec, &args.out));
    Ok(())
}
