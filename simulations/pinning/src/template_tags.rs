//! Rewrites the Jinja tag that transformers adds, so that MiniJinja renders it alike.

/// Replaces the block `generation`, whose only effect is to mark the assistant's messages. Jinja's white space control
/// characters (`-` and `+`) are kept.
pub(super) fn replace_extensions(source: &str) -> String {
    let replace = |piece: &str| {
        let (tag, _) = piece.split_once("%}").unwrap_or_default();
        match tag.trim_matches(|c: char| c.is_whitespace() || "-+".contains(c)) {
            "generation" => piece.replacen("generation", "if true", 1),
            "endgeneration" => piece.replacen("endgeneration", "endif", 1),
            _ => piece.to_owned(),
        }
    };
    source.split("{%").map(replace).collect::<Vec<_>>().join("{%")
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
