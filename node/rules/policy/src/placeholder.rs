//! Recognises the variables of shells and template engines. Tollbook expands none of them, so one
//! in a policy or a configuration is usually a mistake.

/// The names of the variables in a text: `${name}`, `$NAME`, `$(NAME)` and `{{ name }}`.
pub fn placeholders(text: &str) -> impl Iterator<Item = &str> {
    let last_brace = text.rfind('}');
    text.match_indices(['$', '{']).filter_map(move |(at, _)| {
        let (before, rest) = text.split_at_checked(at)?;
        if before.ends_with('\\') {
            return None;
        }
        if let Some(inner) = rest.strip_prefix("${").or_else(|| rest.strip_prefix("{{")) {
            return if last_brace > Some(at) {
                name(inner.trim_start_matches([' ', '.']))
            } else {
                None
            };
        }
        // `$filter` and `$ref` are ordinary names.
        let inner = rest.strip_prefix("$(").or_else(|| rest.strip_prefix('$'))?;
        let is_in_word = before.ends_with(char::is_alphanumeric);
        name(inner).filter(|it| it.len() > 1 && !it.contains(char::is_lowercase) && !is_in_word)
    })
}

fn name(text: &str) -> Option<&str> {
    let mut words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words.next().filter(|it| it.starts_with(|c: char| !c.is_ascii_digit()))
}
