//! Builds a [`Config`] from files and the environment, and remembers where each value came from.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use tollbook_base::suggest::nearest;
use tollbook_gate::token::Token;
use tollbook_upstream::text_files;

use super::former_names::{self, Spelling};
use super::{Config, ConfigError, GivenValue, KEYS, Setting, ValueOrigin, keys};

/// A configuration whose later layers override its earlier ones.
#[derive(Clone, Debug, Default)]
pub struct ConfigLayers {
    /// The result so far.
    pub config: Config,
    /// The source of each setting that does not have its default, by current name.
    sources: BTreeMap<String, ValueOrigin>,
    /// The first file, which errors name for a missing key.
    first_file: Option<String>,
}

/// The settings that one layer has set so far, by current name, each as it was spelled.
type SetInLayer = BTreeMap<String, (Spelling, ValueOrigin)>;

impl ConfigLayers {
    /// Applies a TOML file.
    pub fn file(self, path: &Path) -> Result<Self, ConfigError> {
        let name = path.display().to_string();
        let bytes = std::fs::read(path)
            .map_err(|source| ConfigError::Read { path: name.clone(), source })?;
        let text = text_files::decode(&bytes).map_err(|error| ConfigError::Syntax {
            place: ValueOrigin::File { path: name.clone(), line: Some(error.line) },
            message: "the text is not UTF-8".to_owned(),
        })?;
        self.text(&name, &text)
    }

    /// Applies the text of a file called `name`.
    pub(crate) fn text(mut self, name: &str, text: &str) -> Result<Self, ConfigError> {
        self.first_file.get_or_insert_with(|| name.to_owned());
        let place = |at: usize| place(name, text.as_bytes(), at);
        let table = DeTable::parse(text).map_err(|error| ConfigError::Syntax {
            place: place(error.span().map_or(0, |span| span.start)),
            message: error.message().to_owned(),
        })?;
        let mut layer = SetInLayer::new();
        for (section, body) in table.get_ref() {
            let at = place(section.span().start);
            let section = section.get_ref();
            let known = former_names::in_section(section);
            let body = if known.is_empty() { None } else { body.get_ref().as_table() };
            let Some(body) = body else {
                return Err(unknown(at, "section", section, &keys::sections()));
            };
            for (name, value) in body {
                let Some(key) = known.iter().find(|(_, key)| key.name == name.get_ref()) else {
                    let at = place(name.span().start);
                    let names: Vec<&str> = known.iter().map(|(_, key)| key.name).collect();
                    return Err(unknown(at, "key", name.get_ref(), &names));
                };
                let source = place(value.span().start);
                self.set(&mut layer, *key, &given(value.get_ref()), source, shown(value))?;
            }
        }
        Ok(self)
    }

    /// Applies the variables `TOLLBOOK_<SECTION>_<KEY>`, as `variable` gives them.
    pub fn environment(
        mut self,
        variable: impl Fn(&str) -> Option<OsString>,
    ) -> Result<Self, ConfigError> {
        let mut layer = SetInLayer::new();
        let spellings =
            KEYS.iter().flat_map(|key| key.spellings().map(move |spelling| (key, spelling)));
        for (key, spelling) in spellings {
            let name = spelling.variable();
            let Some(value) = variable(&name) else {
                continue;
            };
            let text = value.to_string_lossy();
            let given = match key.value {
                keys::SettingValue::Count(_) | keys::SettingValue::Count32(_) => {
                    GivenValue::Whole(&text)
                }
                keys::SettingValue::List(..) => GivenValue::List(
                    text.split(',').map(str::trim).filter(|s| !s.is_empty()).collect(),
                ),
                keys::SettingValue::Switch(_) => match &*text {
                    "true" => GivenValue::Truth(true),
                    "false" => GivenValue::Truth(false),
                    _ => GivenValue::Odd,
                },
                keys::SettingValue::Address(_)
                | keys::SettingValue::Format(_)
                | keys::SettingValue::Mode(_)
                | keys::SettingValue::OptionAddress(_)
                | keys::SettingValue::OptionBytes(_)
                | keys::SettingValue::OptionText(..)
                | keys::SettingValue::Retention(_)
                | keys::SettingValue::Size(_)
                | keys::SettingValue::Text(..)
                | keys::SettingValue::Time(_) => GivenValue::Text(&text),
            };
            let place = ValueOrigin::Variable(name);
            self.set(&mut layer, (key, spelling), &given, place, text.to_string())?;
        }
        Ok(self)
    }

    fn set(
        &mut self,
        layer: &mut SetInLayer,
        spelled: (&Setting, Spelling),
        given: &GivenValue<'_>,
        place: ValueOrigin,
        found: String,
    ) -> Result<(), ConfigError> {
        let (key, spelling) = spelled;
        let before = key.written(&mut self.config);
        let result = self.config.set(key, given);
        let earlier = layer.insert(key.to_string(), (spelling, place.clone()));
        // Parsed values are compared, so `60s` agrees with `1m`.
        let has_changed = before != key.written(&mut self.config);
        let conflict = if has_changed { earlier } else { None };
        let wanted = match (result, conflict) {
            (Err(wanted), _) => wanted.to_owned(),
            (Ok(()), Some((other, at))) => format!(
                "the same value as `{}` ({at}), which is another name for this setting, or remove \
                 one of the two",
                other.dotted()
            ),
            (Ok(()), None) => {
                self.sources.insert(key.to_string(), place);
                return Ok(());
            }
        };
        // These settings say where a secret is, so a wrong value is likely the secret itself.
        let names_secret = ["key", "secret_file", "join_token_file"].contains(&key.name)
            || key.name.ends_with("credentials")
            // An address can have a password or a signature in it.
            || ((key.name == "proxy" || key.section == "archive") && found.contains(['@', '?']));
        let is_hidden = names_secret || Token::parse(found.trim()).is_ok();
        Err(ConfigError::Value {
            place,
            key: spelling.dotted(),
            found: if is_hidden { "…".to_owned() } else { found },
            wanted,
        })
    }

    /// Where a key, given by its current name, got its value; `None` if it has its default.
    pub fn source(&self, key: &str) -> Option<&ValueOrigin> {
        self.sources.get(key)
    }

    fn place_of(&self, key: &str) -> ValueOrigin {
        self.source(key).cloned().unwrap_or_else(|| ValueOrigin::File {
            path: self.first_file.clone().unwrap_or_else(|| "configuration".to_owned()),
            line: None,
        })
    }

    /// Checks that the configuration says which node of which cluster this is, and has the other
    /// settings that only a node needs.
    pub fn with_identity(self) -> Result<Self, ConfigError> {
        let missing = if self.config.node.id == 0 {
            "node.id"
        } else if self.config.cluster.origin.is_empty() {
            "cluster.origin"
        } else if let Some(key) = self.config.archive.missing_to_write() {
            let place = self.place_of("archive.url");
            return Err(ConfigError::Missing { place, key });
        } else {
            return Ok(self);
        };
        Err(ConfigError::Missing { place: self.place_of(missing), key: missing })
    }

    /// Checks the settings that depend on each other.
    pub fn consistent(self) -> Result<Self, ConfigError> {
        let Config { listen, bootstrap, .. } = &self.config;
        if listen.data == listen.admin && listen.data.port() != 0 {
            return Err(ConfigError::AddressTwice {
                place: self.place_of("listen.admin"),
                key: "listen.admin",
                other: "listen.data",
            });
        }
        if let Some((key, needed_by)) = self.missing() {
            let place = self.place_of(needed_by);
            return Err(ConfigError::Missing { place, key });
        }
        if let Some(entry) = bootstrap.repeated() {
            return Err(ConfigError::Value {
                place: self.place_of("bootstrap.nodes"),
                key: "bootstrap.nodes".to_owned(),
                found: entry.to_owned(),
                wanted: "each name and each address once".to_owned(),
            });
        }
        Ok(self)
    }

    /// A key that is not set, and the key that needs it.
    fn missing(&self) -> Option<(&'static str, &'static str)> {
        let Config { tls, sso, bootstrap, .. } = &self.config;
        let has_certificate = tls.certificate.is_some();
        let is_public = sso.listen.as_ref().is_some_and(|at| !at.is_loopback());
        let needs = [
            (has_certificate && tls.key.is_none(), "tls.key", "tls.certificate"),
            (tls.key.is_some() && !has_certificate, "tls.certificate", "tls.key"),
            (tls.admin && !has_certificate, "tls.certificate", "tls.admin"),
            (
                self.config.upstream.proxy_credentials.is_some()
                    && self.config.upstream.proxy.is_none(),
                "upstream.proxy",
                "upstream.proxy_credentials",
            ),
            (is_public && sso.url.is_none(), "sso.url", "sso.listen"),
            (sso.url.is_some() && sso.listen.is_none(), "sso.listen", "sso.url"),
            (
                bootstrap.nodes.len() > 1 && bootstrap.secret_file.is_none(),
                "bootstrap.secret_file",
                "bootstrap.nodes",
            ),
            (
                bootstrap.join_token_file.is_some() && bootstrap.nodes.is_empty(),
                "bootstrap.nodes",
                "bootstrap.join_token_file",
            ),
        ];
        let found = needs.into_iter().find(|(is_missing, ..)| *is_missing);
        let found = found.map(|(_, key, needed_by)| (key, needed_by));
        found.or_else(|| self.config.archive.missing())
    }
}

/// The file and the line of byte `at`.
fn place(name: &str, text: &[u8], at: usize) -> ValueOrigin {
    let line_ends = text.iter().take(at).filter(|byte| **byte == b'\n');
    ValueOrigin::File { path: name.to_owned(), line: Some(line_ends.count() + 1) }
}

fn unknown(place: ValueOrigin, what: &'static str, found: &str, known: &[&str]) -> ConfigError {
    let advice = match nearest(found, known.iter().copied()) {
        Some(near) => format!("did you mean `{near}`?"),
        None => format!("known here: {}", known.join(", ")),
    };
    ConfigError::Unknown { place, what, found: found.to_owned(), advice }
}

fn given<'a>(value: &'a DeValue<'_>) -> GivenValue<'a> {
    match value {
        DeValue::Array(items) => {
            let texts: Option<Vec<&str>> =
                items.iter().map(|item| item.get_ref().as_str()).collect();
            texts.map_or(GivenValue::Odd, GivenValue::List)
        }
        DeValue::Integer(whole) if whole.radix() == 10 => GivenValue::Whole(whole.as_str()),
        DeValue::String(text) => GivenValue::Text(text),
        DeValue::Boolean(truth) => GivenValue::Truth(*truth),
        DeValue::Datetime(_) | DeValue::Float(_) | DeValue::Integer(_) | DeValue::Table(_) => {
            GivenValue::Odd
        }
    }
}

fn shown(value: &Spanned<DeValue<'_>>) -> String {
    match value.get_ref() {
        DeValue::String(text) => text.to_string(),
        DeValue::Integer(whole) => whole.as_str().to_owned(),
        DeValue::Float(float) => float.as_str().to_owned(),
        DeValue::Boolean(flag) => flag.to_string(),
        DeValue::Datetime(time) => time.to_string(),
        DeValue::Array(_) => "a list".to_owned(),
        DeValue::Table(_) => "a table".to_owned(),
    }
}
