//! Removes what may be a secret from a server's definition. A record can never be taken back, so
//! only what looks like an ordinary name or path is kept.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

const HIDDEN: &str = "[redacted]";
/// The prefixes of secret references. A reference says where a secret is, and is not one itself.
const SCHEMES: [&str; 6] = ["cred:", "env:", "exchange:", "file:", "own:", "stored:"];
/// Parts of the names of flags whose value is hidden, whatever it looks like.
const SECRET_FLAGS: [&str; 9] =
    ["auth", "cookie", "credential", "header", "key", "pass", "pw", "secret", "token"];
/// The longest word in an ordinary name.
const WORD_BYTES_MAX: usize = 20;
/// The longest subcommand, such as `run` or `serve`, and the longest port or version number.
const SHORT_BYTES_MAX: usize = 5;

fn is_reference(text: &str) -> bool {
    SCHEMES.iter().any(|scheme| text.starts_with(scheme))
}

/// The references in the value of a header or variable, without the literal text around them.
pub(crate) fn references(value: &str) -> String {
    if is_reference(value) {
        return value.into();
    }
    let braced = value.split('{').skip(1);
    let braced = braced.filter_map(|rest| Some(rest.split_once('}')?.0));
    let found: Vec<&str> = braced.filter(|inner| is_reference(inner)).collect();
    if found.is_empty() { HIDDEN.into() } else { found.join("+") }
}

/// A URL without its user, query and fragment, and without path segments that look random.
pub(crate) fn url(url: &str) -> String {
    let Some((scheme, rest)) = url.split_once("://").filter(|(scheme, _)| is_name(scheme)) else {
        return HIDDEN.into();
    };
    let (rest, query) = match rest.split_once(['?', '#']) {
        Some((rest, _)) => (rest, "?[redacted]"),
        None => (rest, ""),
    };
    let mut segments = rest.split('/');
    let authority = segments.next().unwrap_or_default();
    let host = authority.rsplit('@').next().unwrap_or_default();
    // In a password, an unescaped `/` or `?` would end the authority too early. After a plain host
    // name, `/@` begins a package's scope.
    let later = url.matches('@').count() > authority.matches('@').count();
    let is_scope = !authority.contains([':', '@'])
        && authority.contains('.')
        && url.matches('@').count() == rest.matches("/@").count();
    // A connection string can have its password right after the host, as in `db;password=…`.
    let is_host = |c: char| c.is_ascii_alphanumeric() || "-._:[]".contains(c);
    let has_options = authority.contains([';', ',']) && authority.contains('=');
    if (later && !is_scope) || has_options || !host.chars().all(is_host) {
        return format!("{scheme}://{HIDDEN}");
    }
    let mut shown = format!("{scheme}://{host}");
    for segment in segments {
        let inner = segment.strip_prefix('{').and_then(|s| s.strip_suffix('}'));
        let name = segment.strip_prefix('@').unwrap_or(segment);
        let is_kept = is_name(name) || inner.is_some_and(is_reference);
        shown.extend(["/", if is_kept { segment } else { HIDDEN }]);
    }
    shown.push_str(query);
    shown
}

/// The issuer, client and permissions in an OAuth client's settings. The extra parameters of the
/// authorization request are an administrator's free text, and the issuer's metadata is longer than
/// a field can be, so both are left out.
pub(crate) fn oauth_settings(json: &str) -> String {
    // A parameter can have any name, also that of a setting.
    let parameters = json_field(json, "parameters").unwrap_or("{}");
    let json = &json.replacen(&format!("\"parameters\":{parameters}"), "", 1);
    let issuer = json_field(json, "issuer").map(|issuer| url(issuer.trim_matches('"')));
    let mut shown = Vec::from_iter(issuer.map(|issuer| format!("issuer={issuer}")));
    for name in ["client_id", "client_credentials", "scopes", "networks"] {
        let value = json_field(json, name).filter(|value| !["[]", "false"].contains(value));
        shown.extend(value.map(|value| format!("{name}={}", value.replace('"', ""))));
    }
    if parameters != "{}" {
        shown.push(format!("parameters={HIDDEN}"));
    }
    shown.join(" ")
}

/// The text of the first field with this name in compact JSON.
fn json_field<'j>(json: &'j str, name: &str) -> Option<&'j str> {
    let (_, rest) = json.split_once(&format!("\"{name}\":"))?;
    let mut depth = 0_usize;
    let mut is_quoted = false;
    let mut is_escaped = false;
    for (at, byte) in rest.bytes().enumerate() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_quoted = !is_quoted,
            _ if is_quoted => {}
            b',' | b'}' if depth == 0 => return rest.get(..at),
            b'[' | b'{' => depth = depth.saturating_add(1),
            b']' | b'}' => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    None
}

/// A command line with only its executable, its flags, and the arguments that look like paths,
/// packages or URLs.
pub(crate) fn command(words: &[String]) -> String {
    let mut shown: Vec<String> = words.first().cloned().into_iter().collect();
    for (previous, word) in words.iter().zip(words.iter().skip(1)) {
        shown.push(match word.split_once('=') {
            _ if takes_secret(previous) => HIDDEN.into(),
            Some((flag, _)) if is_flag(flag) && takes_secret(flag) => format!("{flag}={HIDDEN}"),
            Some((flag, value)) if is_flag(flag) => format!("{flag}={}", argument(value)),
            None if is_flag(word) => word.clone(),
            Some(_) | None => argument(word),
        });
    }
    shown.join(" ")
}

/// Text after a one-letter flag, as in `-pVALUE`, is a value.
fn is_flag(word: &str) -> bool {
    match word.strip_prefix("--") {
        Some(name) => is_name(name),
        None => word.len() == 2 && word.starts_with('-'),
    }
}

/// A one-letter flag does not say what its value is, except the usual ones of `npx`, `python` and
/// `docker`.
fn takes_secret(word: &str) -> bool {
    if !word.starts_with('-') || word.contains('=') {
        return false;
    }
    let name = word.to_ascii_lowercase();
    let is_unknown_letter = word.len() == 2 && !["-y", "-m", "-i", "--"].contains(&word);
    is_unknown_letter || SECRET_FLAGS.iter().any(|part| name.contains(part))
}

fn argument(word: &str) -> String {
    if word.contains("://") {
        return url(word);
    }
    let is_structured = word.len() <= SHORT_BYTES_MAX || word.contains(['/', '.', '-']);
    let mut names = word.strip_prefix('@').unwrap_or(word).split(['/', '@']);
    if is_structured && !word.starts_with('-') && names.all(is_name) {
        word.into()
    } else {
        HIDDEN.into()
    }
}

/// Whether the text consists of lower-case words and short numbers, like `server-git` or `v1.2`.
fn is_name(text: &str) -> bool {
    text.split(['-', '_', '.']).all(|word| {
        let letters = word.trim_end_matches(|c: char| c.is_ascii_digit());
        if letters.is_empty() {
            return word.len() <= SHORT_BYTES_MAX;
        }
        letters.bytes().all(|byte| byte.is_ascii_lowercase())
            && letters.len() <= WORD_BYTES_MAX
            && word.len().saturating_sub(letters.len()) <= 1
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_keeps_its_host_and_ordinary_path() {
        for (given, shown) in [
            ("http://127.0.0.1:80/v1/mcp", "http://127.0.0.1:80/v1/mcp"),
            ("https://u:pw@h.example/mcp", "https://h.example/mcp"),
            ("https://u:p/w@h.example/mcp", "https://[redacted]"),
            ("https://h/mcp?key=abc#x", "https://h/mcp?[redacted]"),
            ("https://h/s/Zk9a77Qx/mcp", "https://h/s/[redacted]/mcp"),
            ("https://h/s/{stored:a}/mcp", "https://h/s/{stored:a}/mcp"),
            ("no url", "[redacted]"),
            ("http://[::1]:80/mcp", "http://[::1]:80/mcp"),
            ("https://h.example/@a/mcp", "https://h.example/@a/mcp"),
            ("https://u.v:pw/@h.example/mcp", "https://[redacted]"),
            ("https://u:p@ss/word@h/mcp", "https://[redacted]"),
            ("sqlserver://db:1433;password=Abc", "sqlserver://[redacted]"),
            ("sqlserver://db;password=p@ss", "sqlserver://[redacted]"),
            ("redis://db:6379,password=abc", "redis://[redacted]"),
        ] {
            assert_eq!(url(given), shown);
        }
    }

    #[test]
    fn oauth_settings_keep_the_client_and_hide_extra_parameters() {
        let settings = concat!(
            r#"{"metadata":{"issuer":"https://id.example","scopes_supported":["a","b","c"]},"#,
            r#""client_id":"gateway","client_credentials":false,"scopes":["a","b"],"#,
            r#""parameters":{"key":"x\"},y","networks":"canary"},"networks":["10.0.0.0/8"]}"#,
        );
        assert_eq!(
            oauth_settings(settings),
            "issuer=https://id.example client_id=gateway scopes=[a,b] networks=[10.0.0.0/8] \
             parameters=[redacted]"
        );
        assert_eq!(oauth_settings("{}"), "");
    }

    #[test]
    fn a_header_keeps_only_its_references() {
        assert_eq!(references("file:/etc/key"), "file:/etc/key");
        assert_eq!(references("Bearer {stored:a}:{own:b}"), "stored:a+own:b");
        assert_eq!(references("Bearer abc {x}"), HIDDEN);
    }

    #[test]
    fn a_command_hides_values_that_may_be_secret() {
        for (given, shown) in [
            ("npx -y @a/server-git@1.2 /srv", "npx -y @a/server-git@1.2 /srv"),
            ("s --api-key abc --port 80", "s --api-key # --port 80"),
            ("s --token=abc --dir=/a", "s --token=# --dir=/a"),
            ("s -p abc -pabc", "s -p # #"),
            ("s --db-pw red-horse", "s --db-pw #"),
            ("s sk-Ab12Cd34 password A=b", "s # # #"),
            ("s postgres://u:pw@db/shop", "s postgres://db/shop"),
        ] {
            let words: Vec<String> = given.split(' ').map(String::from).collect();
            assert_eq!(command(&words), shown.replace('#', HIDDEN));
        }
    }
}
