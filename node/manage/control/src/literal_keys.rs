//! Finds the keys that a server's definition has as text, where a reference belongs, and replaces
//! them.

pub mod migrate;

use percent_encoding::percent_decode_str;
use zeroize::Zeroizing;

use tollbook_clients::literal_secrets;
use tollbook_policy::Detector;
use tollbook_state::command::Upstream;
use tollbook_upstream::secret::Reference;

/// What is shown and exported in place of a key.
pub const HIDDEN: &str = "<redacted>";
/// Leaves room for a suffix in the name of a credential.
const SERVER_NAME_BYTES_MAX: usize = 48;
const UNNAMED_KEY_BYTES_MIN: usize = 32;
/// The scheme, the nothing between its two slashes, and the host.
const PIECES_BEFORE_PATH: usize = 3;

/// A text of a definition that can hold a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyField {
    Url,
    Header(String),
    Variable(String),
    Command,
}

impl KeyField {
    /// Its place in a server of a configuration file.
    #[must_use]
    pub fn path(&self) -> Vec<&str> {
        match self {
            Self::Url => vec!["url"],
            Self::Header(name) => vec!["headers", name],
            Self::Variable(name) => vec!["env", name],
            Self::Command => vec!["command"],
        }
    }

    /// Why a definition with keys in these fields is refused. It quotes no value.
    #[must_use]
    pub fn refusal(fields: &[Self]) -> String {
        let names = Vec::from_iter(fields.iter().map(|it| format!("`{}`", it.path().join("."))));
        format!(
            "the server has a secret as plain text in {}; {}",
            names.join(" and "),
            fields.last().map_or("", Self::advice)
        )
    }

    /// What to write in place of the key.
    #[must_use]
    pub const fn advice(&self) -> &'static str {
        match self {
            Self::Command => {
                "store it with `tollbook credential set`, give the server a variable with the \
                 value `{stored:NAME}`, and write `{env:VARIABLE}` in its place"
            }
            Self::Url => {
                "store it with `tollbook credential set`, and write `{stored:NAME}` in its place, \
                 or for a user's password, send the header `Authorization: Basic {stored:NAME}`"
            }
            Self::Header(_) | Self::Variable(_) => {
                "store it with `tollbook credential set`, and write `{stored:NAME}` in its place"
            }
        }
    }
}

/// A key that was taken out of a definition, and the credential that must hold it.
pub struct ExtractedKey {
    pub credential: String,
    pub value: Zeroizing<String>,
}

impl std::fmt::Debug for ExtractedKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ExtractedKey({})", self.credential)
    }
}

/// The definition with [`HIDDEN`] for each key, and the fields that have one or had one.
#[must_use]
pub fn hidden(upstream: &Upstream) -> (Upstream, Vec<KeyField>) {
    let mut upstream = upstream.clone();
    let mut fields = Vec::new();
    for_each_text(&mut upstream, &mut |field, text, keys| {
        for key in keys {
            *text = text.replace(&**key, HIDDEN);
        }
        if text.contains(HIDDEN) {
            fields.push(field);
        }
    });
    fields.dedup();
    (upstream, fields)
}

/// Puts references in place of the keys, so that the server gets the same values from the
/// credential store. A key stays if no reference can stand for it.
pub fn extract(
    server: &str,
    upstream: &mut Upstream,
    is_taken: impl Fn(&str) -> bool,
) -> Vec<ExtractedKey> {
    let mut extracted: Vec<ExtractedKey> = Vec::new();
    let mut variables = Vec::new();
    let stem = server.get(..server.floor_char_boundary(SERVER_NAME_BYTES_MAX)).unwrap_or_default();
    let mut names = (1..).map(|number| format!("{stem}-key-{number}")).filter(|it| !is_taken(it));
    let mut store = |value: &str| {
        let credential = names.next().unwrap_or_default();
        let reference = format!("{{stored:{credential}}}");
        extracted.push(ExtractedKey { credential, value: Zeroizing::new(value.to_owned()) });
        reference
    };
    for_each_text(upstream, &mut |field, text, keys| match field {
        _ if keys.is_empty() => {}
        KeyField::Url => in_url(text, keys, &mut store),
        KeyField::Header(_) | KeyField::Variable(_) => in_value(text, keys, &mut store),
        KeyField::Command => replace_each(text, keys, &mut |key| {
            let name = format!("TOLLBOOK_KEY_{}", variables.len() + 1);
            let reference = format!("{{env:{name}}}");
            variables.push((name, store(key)));
            reference
        }),
    });
    if let Upstream::Stdio { environment, .. } | Upstream::Sandboxed { environment, .. } = upstream
    {
        environment.extend(variables);
    }
    extracted
}

/// Takes a key, and returns the reference to it.
type StoreKey<'a> = &'a mut dyn FnMut(&str) -> String;

fn in_url(url: &mut String, keys: &[Zeroizing<String>], store: StoreKey<'_>) {
    let host = url.find("://").map_or(0, |at| at + "://".len());
    let origin = url.get(host..).and_then(|rest| rest.find(['/', '?'])).map(|at| host + at);
    let mut rest = url.split_off(origin.unwrap_or(url.len()));
    // A reference's value is sent percent-encoded, which would join the segments of a path.
    let path = rest.split('?').next().unwrap_or_default();
    let is_movable = |key: &&Zeroizing<String>| {
        !(key.contains('/') && path.contains(key.as_str()))
            && percent_decode_str(key).decode_utf8().is_ok()
    };
    let keys = Vec::from_iter(keys.iter().filter(is_movable).cloned());
    replace_each(&mut rest, &keys, &mut |key| store(&percent_decode_str(key).decode_utf8_lossy()));
    url.push_str(&rest);
}

fn in_value(value: &mut String, keys: &[Zeroizing<String>], store: StoreKey<'_>) {
    match value.strip_prefix("text:") {
        // Beside a reference, these characters would be syntax.
        Some(text) if text.contains(['{', '}', '$']) => *value = store(text),
        Some(text) => {
            *value = text.to_owned();
            replace_each(value, keys, store);
        }
        // A reference whose name looks like a key has no value to move.
        None if Reference::parse(value).is_ok() => {}
        None => replace_each(value, keys, store),
    }
}

fn replace_each(text: &mut String, keys: &[Zeroizing<String>], store: StoreKey<'_>) {
    for key in keys {
        if text.contains(key.as_str()) {
            *text = text.replace(key.as_str(), &store(key));
        }
    }
}

/// Whether a text is a key, although nothing names it. An ID is shorter or has one letter case, and
/// a name is made of words, which have mostly small letters.
fn is_unnamed_key(text: &str) -> bool {
    let small_letters = text.bytes().filter(u8::is_ascii_lowercase).count();
    text.len() >= UNNAMED_KEY_BYTES_MIN
        && (1..text.len() * 2 / 3).contains(&small_letters)
        && text.bytes().any(|byte| byte.is_ascii_uppercase())
        && is_random(text)
}

fn is_random(text: &str) -> bool {
    let mut has_match = false;
    if text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-=".contains(&byte)) {
        Detector::Secrets.each_in_field("api_key", text, &mut |_| has_match = true);
    }
    has_match
}

/// Whether a word of a command is a key by its looks. A long flag says what its value is.
fn is_key_argument(flag: &str, word: &str) -> bool {
    match flag {
        "-k" => is_random(word),
        _ => !flag.starts_with("--") && !word.starts_with("--") && is_unnamed_key(word),
    }
}

/// Takes a text of a definition, with the keys in it. A key comes before those that it contains.
type VisitText<'a> = &'a mut dyn FnMut(KeyField, &mut String, &[Zeroizing<String>]);

fn for_each_text(upstream: &mut Upstream, visit: VisitText<'_>) {
    let mut search = |field: KeyField, name: &str, text: &mut String| {
        let mut found = literal_secrets(name, text.strip_prefix("text:").unwrap_or(text));
        if field == KeyField::Url {
            let path = text.split('?').next().unwrap_or_default().split('/');
            found.extend(path.skip(PIECES_BEFORE_PATH).filter(|segment| is_unnamed_key(segment)));
        }
        if field == KeyField::Command && is_key_argument(name, text) {
            found.push(text);
        }
        let mut keys = Vec::from_iter(found.into_iter().map(|key| Zeroizing::new(key.to_owned())));
        keys.sort_by_key(|key| std::cmp::Reverse(key.len()));
        visit(field, text, &keys);
    };
    match upstream {
        Upstream::Http { url, headers }
        | Upstream::Endpoint { url, headers, .. }
        | Upstream::Passing { url, headers, .. }
        | Upstream::Extended { url, headers, .. } => {
            search(KeyField::Url, "", url);
            for (name, value) in headers {
                search(KeyField::Header(name.clone()), name, value);
            }
        }
        Upstream::Stdio { command, environment, .. }
        | Upstream::Sandboxed { command, environment, .. } => {
            for (name, value) in environment {
                search(KeyField::Variable(name.clone()), name, value);
            }
            let mut flag = String::new();
            for word in command {
                let name = std::mem::take(&mut flag);
                if word == "-k" || (word.starts_with("--") && !word.contains('=')) {
                    flag.clone_from(word);
                } else {
                    // A flag is not the value of the preceding flag.
                    search(
                        KeyField::Command,
                        if word.starts_with("--") { "" } else { &name },
                        word,
                    );
                }
            }
        }
        Upstream::Hooks => {}
    }
}

#[cfg(test)]
mod tests {
    use tollbook_upstream::routes::Route;

    use super::*;

    const KEY: &str = "canary-91b2Xk29fjq7Lp";

    /// `PLACE TEXT`, where the place is `url`, `header NAME`, `env NAME` or `command`.
    fn definition(line: &str) -> Upstream {
        let line = line.replace("KEY!", KEY);
        let (place, rest) = line.split_once(' ').unwrap();
        let pair = || Vec::from_iter(rest.split_once(' ').map(|it| (it.0.into(), it.1.into())));
        let stdio = |command: &str, environment| Upstream::Stdio {
            command: command.split(' ').map(str::to_owned).collect(),
            environment,
            writes: Vec::new(),
        };
        match place {
            "url" => Upstream::Http { url: rest.into(), headers: Vec::new() },
            "header" => Upstream::Http { url: "https://h/mcp".into(), headers: pair() },
            "env" => stdio("s", pair()),
            _ => stdio(rest, Vec::new()),
        }
    }

    #[test]
    fn a_key_is_hidden_and_extracted_in_each_field_that_can_hold_one() {
        for (line, field, stored) in [
            ("url https://h/mcp?x=1&api_key=KEY!", "url", "KEY!"),
            ("url https://h/mcp?token=KEY!%2B%3D&x=1", "url", "KEY!+="),
            ("url https://h/s/KEY!0zQ7vT3mW8xZ==/mcp", "url", "KEY!0zQ7vT3mW8xZ=="),
            ("header Authorization text:Bearer KEY!", "headers.Authorization", "KEY!"),
            ("header Authorization Bearer KEY!", "headers.Authorization", "KEY!"),
            ("command s --pat KEY!", "command", "KEY!"),
            ("header X-Api-Key text:KEY!", "headers.X-Api-Key", "KEY!"),
            ("header X-Auth text:KEY!", "headers.X-Auth", "KEY!"),
            ("env COOKIE text:a=1; session=KEY!", "env.COOKIE", "KEY!"),
            ("header X-Two {stored:a};token=KEY!", "headers.X-Two", "KEY!"),
            ("env PGPASSWORD text:KEY!", "env.PGPASSWORD", "KEY!"),
            (r#"env ALL text:{"token":"KEY!"}"#, "env.ALL", r#"{"token":"KEY!"}"#),
            ("command s --token KEY!", "command", "KEY!"),
            ("command s -k KEY!", "command", "KEY!"),
            ("command s -t KEY!0zQ7vT3mW8xZ", "command", "KEY!0zQ7vT3mW8xZ"),
            ("command s KEY!0zQ7vT3mW8xZ", "command", "KEY!0zQ7vT3mW8xZ"),
            ("command s --api-key=KEY!", "command", "KEY!"),
            ("command s postgres://app:KEY!@db/shop", "command", "KEY!"),
        ] {
            let mut upstream = definition(line);
            let (shown, fields) = hidden(&upstream);
            assert_eq!(
                Vec::from_iter(fields.iter().map(|it| it.path().join("."))),
                [field],
                "{line}"
            );
            let keys = extract("shop", &mut upstream, |name| name == "shop-key-1");
            let [key] = &keys[..] else { panic!("{line}: {keys:?}") };
            assert_eq!(key.credential, "shop-key-2");
            assert_eq!(*key.value, stored.replace("KEY!", KEY), "{line}");
            assert!(!format!("{shown:?} {upstream:?}").contains("canary"), "{line}");
            assert_eq!(hidden(&upstream).1, [], "{upstream:?}");
            let route = Route::new(&upstream).unwrap();
            assert!(route.references().any(|it| it.name() == key.credential), "{upstream:?}");
        }
    }

    #[test]
    fn references_and_ordinary_values_are_no_keys() {
        for line in [
            "url https://h/mcp?api_key={stored:shop}&toolsets=repos,issues",
            "url https://h/v1/0192f0c1-2b3a-7cde-8f01-23456789abcd/mcp",
            "url https://h/genie/01ef3a9c7b2d4e5f8a1b2c3d4e5f6a7b/CustomerSupportKnowledgeBase2027Prod",
            "header Authorization Bearer {own:git}",
            "header X-Key stored:long-name",
            "header Authorization stored:shop-2027-a1b2c3d4e5f6",
            "env AUTH_MODE text:service-account",
            "env USE_TOKEN text:false",
            "env SSH_KEY text:/etc/ssh/deploy_key",
            "env TOKEN file:/run/token",
            "env DB_PASSWORD env:SHOP_DB_PASSWORD_2",
            "command s -k https://h/mcp -k overlays -t 0192f0c1-2b3a-7cde-8f01-23456789abcd",
            "command s --folder-id 1BxiMVs0XRA5nFMdKvBdBZjgmUUqptlb",
            "command npx -y @a/server@1.2 --key-file /etc/a.key",
            "command s --max-tokens 10000000 --no-token --port=80",
            "command docker run -e GITHUB_TOKEN ghcr.io/github/server",
        ] {
            assert_eq!(hidden(&definition(line)).1, [], "{line}");
        }
    }
}
