//! A tool's arguments with their roles. A rule can test those, so that a dangerous tool need not
//! always ask.

use serde_json::Value;

use super::declared::{DECLARED_MAX, DeclaredArgument, arguments, properties};
use super::guesses;
use super::vocabulary::list;
use crate::roles::{ArgumentRole, ToolRoles};
use crate::tools::DescribedTool;

/// A tool with more arguments is not understood well enough for a guess.
const ARGUMENTS_MAX: usize = 16;

list!(
    /// Last words of arguments that change neither what is run nor where.
    REMARKS,
    "comment database description explanation param parameter reason schema"
);

/// The argument that a tool runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RunArgument {
    pub(crate) name: String,
    pub(crate) language: ArgumentRole,
    /// The other arguments that can change what happens, such as `env` or `host`.
    pub(crate) others: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ToolSubjects {
    declared: Vec<DeclaredArgument>,
    /// Whether `declared` has every argument.
    is_whole: bool,
    /// No list is empty.
    roles: ToolRoles,
}

impl ToolSubjects {
    /// `server` is the name that the operator gave it, which can show a SQL dialect.
    pub(crate) fn of(tool: &DescribedTool, server: &str) -> Self {
        let mut declared = arguments(tool);
        let listed = tool.schema().get("properties").and_then(Value::as_object);
        let is_whole = listed.is_some_and(|all| all.len() == declared.len());
        let is_understood = is_whole && declared.len() <= ARGUMENTS_MAX;
        let roles = is_understood.then(|| guesses::roles(tool, server, &declared));
        let fields = properties(tool.schema()).flat_map(|(object, schema)| {
            properties(schema).map(move |(field, _)| DeclaredArgument {
                name: format!("{}.{}", object.name, field.name),
                is_required: object.is_required && field.is_required,
                ..field
            })
        });
        declared.extend(fields.take(DECLARED_MAX));
        let mut subjects = Self { declared, is_whole, roles: ToolRoles::new() };
        subjects.replace(&roles.unwrap_or_default());
        subjects
    }

    pub(crate) const fn roles(&self) -> &ToolRoles {
        &self.roles
    }

    pub(crate) fn named(&self, role: ArgumentRole) -> &[String] {
        self.roles.get(&role).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn retain(&mut self, mut keeps: impl FnMut(ArgumentRole) -> bool) {
        self.roles.retain(|role, _| keeps(*role));
    }

    /// Gives these roles to these arguments only. An empty list removes its role.
    pub(crate) fn replace(&mut self, roles: &ToolRoles) {
        if roles.keys().any(|role| role.is_run()) {
            self.retain(|role| !role.is_run());
        }
        self.roles.extend(roles.clone());
        let uploaded = self.named(ArgumentRole::Uploaded).to_vec();
        // A work folder would otherwise let the tool overwrite what it uploads to.
        self.roles.retain(|role, names| {
            let is_upload = names.iter().any(|name| uploaded.contains(name));
            !(names.is_empty() || (*role == ArgumentRole::Written && is_upload))
        });
    }

    /// Says why an argument cannot have a role that the facts give it.
    pub(crate) fn fault(&self, role: ArgumentRole, name: &str) -> Option<String> {
        let Some(argument) = self.declared.iter().find(|it| it.name == name) else {
            let known = Vec::from_iter(self.declared.iter().map(|it| &*it.name)).join(", ");
            return Some(format!("it has no argument `{name}`; it has: {known}"));
        };
        let is_text = argument.kind == "string";
        let is_among = |roles: &[ArgumentRole]| roles.contains(&role);
        let (fits, wanted) = if is_among(&[ArgumentRole::Money, ArgumentRole::Edited]) {
            (is_text || argument.is_number(), "a number or a string")
        } else if argument.is_field() && (role == ArgumentRole::Recipient || role.is_run()) {
            (false, "an argument at the top level")
        } else {
            (is_text || is_among(&[ArgumentRole::Recipient, ArgumentRole::Uploaded]), "a string")
        };
        (!fits).then(|| format!("the role `{}` needs {wanted}, and `{name}` is none", role.name()))
    }

    pub(crate) fn money(&self) -> Option<&DeclaredArgument> {
        let name = self.named(ArgumentRole::Money).first()?;
        self.declared.iter().find(|it| it.name == *name)
    }

    /// The names of all arguments.
    pub(crate) fn all(&self) -> Vec<String> {
        self.declared.iter().filter(|it| !it.is_field()).map(|it| it.name.clone()).collect()
    }

    /// `None` unless a condition can parse what the tool runs.
    pub(crate) fn run(&self) -> Option<RunArgument> {
        let is_parsed = |role: &ArgumentRole| role.is_run() && *role != ArgumentRole::Sql;
        let (language, names) = self.roles.iter().find(|(role, _)| is_parsed(role))?;
        let name = names.first()?;
        if !self.is_whole {
            return None;
        }
        let matters = |it: &&DeclaredArgument| {
            let is_harmless = it.is_number() || REMARKS.has_noun(it.last_word());
            it.name != *name && !it.is_field() && !is_harmless
        };
        let others = self.declared.iter().filter(matters).map(|it| it.name.clone()).collect();
        Some(RunArgument { name: name.clone(), language: *language, others })
    }
}
