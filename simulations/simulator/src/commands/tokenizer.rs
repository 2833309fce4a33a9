//! The `tributary model tokenizer` command, which learns a byte-level BPE tokenizer from a released model's generated
//! text.

use anyhow::Result;

use crate::progress;
use crate::tokenizer::{self, LearnedTokenizer, Options, job_snippet};

/// Learns the tokenizer, and prints the job file settings that select it.
pub fn run(args: &Options) -> Result<()> {
    let spinner = progress::steps();
    let on_progress = |tokens| spinner.set_message(format!("{tokens} of {} tokens", args.sample));
    let LearnedTokenizer { spec, bytes, tokens, excerpt } = tokenizer::run(args, &on_progress)?;
    spinner.finish_and_clear();
    println!(
        "the model generated {bytes} bytes, which the new tokenizer encodes as {tokens} tokens; for example:\n\n  \
         {excerpt}\n"
    );
    println!("{}", job_snippet(&spec, &args.out));
    Ok(())
}
