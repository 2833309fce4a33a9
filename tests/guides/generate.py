"""Prints a merged model's answer, using only transformers. Usage: generate.py FOLDER QUESTION."""

import sys

import transformers

if __name__ == "__main__":
    generate = transformers.pipeline("text-generation", sys.argv[1])
    (result,) = generate([{"role": "user", "content": sys.argv[2]}], max_new_tokens=40, do_sample=False)
    print(result["generated_text"][-1]["content"])
