//! Rewrites the tags of the Jinja extensions that transformers enables, so that plain MiniJinja renders them alike.

/// The variable that holds a pending `break` or `continue`.
const JUMP: &str = "loop_control.jump";

/// Replaces the block `generation`, whose only effect is to mark the assistant's messages, and `break` and `continue`.
pub(super) fn replace_extensions(source: &str) -> String {
    let mut has_jump = false;
    let source = rewrite_tags(source, &mut |tag| {
        has_jump |= matches!(tag, "break" | "continue");
        let tag = match tag {
            "generation" => "if true",
            "endgeneration" => "endif",
            other => other,
        };
        vec![tag.to_owned()]
    });
    if !has_jump {
        return source;
    }
    let mut guards = Vec::new();
    let source = rewrite_tags(&source, &mut |tag| guard_after_jumps(tag, &mut guards));
    format!("{{% set loop_control = namespace(jump='') +%}}{source}")
}

/// Replaces each tag by one or more others. Jinja's white space control characters (`-` and `+`) are kept.
fn rewrite_tags(source: &str, rewrite: &mut dyn FnMut(&str) -> Vec<String>) -> String {
    let replace = |piece: &str| {
        let Some((whole, rest)) = piece.split_once("%}") else { return piece.to_owned() };
        let tag = whole.trim_matches(|c: char| c.is_whitespace() || "-+".contains(c));
        format!("{}%}}{rest}", whole.replacen(tag, &rewrite(tag).join(" %}{% "), 1))
    };
    source.split("{%").map(replace).collect::<Vec<_>>().join("{%")
}

/// Turns a jump into an assignment, and makes the rest of its loop conditional on that. `blocks` has, for each open `for` and
/// `if`, the number of such conditions that are open in it, and whether it contains a jump.
fn guard_after_jumps(tag: &str, blocks: &mut Vec<(usize, bool)>) -> Vec<String> {
    let keyword = tag.split(|c: char| !c.is_ascii_alphabetic()).next().unwrap_or_default();
    let (mut tags, reset) = (Vec::new(), format!("set {JUMP} = ''"));
    if let ("elif" | "else" | "endif" | "endfor", Some((guards, _))) = (keyword, blocks.last_mut())
    {
        tags.resize(std::mem::take(guards), "endif".to_owned());
    }
    let mut may_have_jumped = matches!(keyword, "break" | "continue");
    tags.push(if may_have_jumped { format!("set {JUMP} = '{keyword}'") } else { tag.to_owned() });
    match keyword {
        "if" => blocks.push((0, false)),
        "endif" => may_have_jumped = blocks.pop().is_some_and(|(_, has_jump)| has_jump),
        "for" => {
            blocks.push((1, false));
            tags.extend([format!("if {JUMP} != 'break'"), reset]);
        }
        "endfor" => {
            blocks.pop();
            tags.push(reset);
        }
        _ => {}
    }
    if let Some((guards, has_jump)) = blocks.last_mut().filter(|_| may_have_jumped) {
        (*guards, *has_jump) = (*guards + 1, true);
        tags.push(format!("if not {JUMP}"));
    }
    tags
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_jump_skips_the_rest_of_its_own_loop() {
        let source = "{% for a in 'xy' %}{% for n in range(6) %}{% if n == 1 %} {%- continue %}!{% elif n > 1 %}\
            {% if n == 3 %}{% break %}{% endif %}+{% endif -%} {{ n }}{% endfor %}{{ a }}{% endfor %}";
        let rendered = minijinja::Environment::new().render_str(&replace_extensions(source), ());
        assert_eq!(rendered.unwrap(), "0+2x0+2y");
    }
}
