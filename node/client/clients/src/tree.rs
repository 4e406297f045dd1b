//! A syntax tree with source positions, shared by JSON and TOML.

use std::borrow::Cow;
use std::ops::{Deref, Range};

use zeroize::Zeroizing;

use crate::error::{FileFault, SyntaxFault};

/// A string's decoded value. If decoding needed a copy, it is wiped on drop, since it may be a
/// secret.
pub(crate) enum TreeText<'a> {
    AsWritten(&'a str),
    Unescaped(Zeroizing<String>),
}

pub(crate) enum TreeValue<'a> {
    List(Vec<TreeNode<'a>>),
    Null,
    Object(Vec<TreeMember<'a>>),
    /// A number, boolean or date, as it is written.
    Plain(&'a str),
    Text(TreeText<'a>),
}

pub(crate) struct TreeNode<'a> {
    /// The value's byte range. For a TOML table: its header, or else the first key that names it.
    pub(crate) place: Range<usize>,
    pub(crate) value: TreeValue<'a>,
}

pub(crate) struct TreeMember<'a> {
    pub(crate) name: TreeText<'a>,
    /// The byte offset of its name.
    pub(crate) start: usize,
    pub(crate) node: TreeNode<'a>,
}

impl Deref for TreeText<'_> {
    type Target = str;

    fn deref(&self) -> &str {
        match self {
            Self::AsWritten(text) => text,
            Self::Unescaped(text) => text,
        }
    }
}

impl<'a> From<Cow<'a, str>> for TreeText<'a> {
    fn from(text: Cow<'a, str>) -> Self {
        match text {
            Cow::Borrowed(text) => Self::AsWritten(text),
            Cow::Owned(text) => Self::Unescaped(Zeroizing::new(text)),
        }
    }
}

impl<'a> TreeNode<'a> {
    /// An object's fields; empty for any other value.
    pub(crate) fn members(&self) -> &[TreeMember<'a>] {
        match &self.value {
            TreeValue::Object(members) => members,
            TreeValue::List(_) | TreeValue::Null | TreeValue::Plain(_) | TreeValue::Text(_) => &[],
        }
    }

    /// The field with this name, unless it is null, which clients treat as absent.
    pub(crate) fn member(&self, name: &str) -> Option<&TreeMember<'a>> {
        let mut members = self.members().iter();
        let member = members.find(|member| &*member.name == name)?;
        (!matches!(member.node.value, TreeValue::Null)).then_some(member)
    }

    /// An array's elements; empty for any other value.
    pub(crate) fn elements(&self) -> &[Self] {
        match &self.value {
            TreeValue::List(elements) => elements,
            TreeValue::Null | TreeValue::Object(_) | TreeValue::Plain(_) | TreeValue::Text(_) => {
                &[]
            }
        }
    }

    /// The text of a string, number or boolean, which a variable or an argument can be set to.
    pub(crate) fn scalar(&self) -> Option<&str> {
        match &self.value {
            TreeValue::Plain(text) => Some(text),
            TreeValue::Text(text) => Some(text),
            TreeValue::List(_) | TreeValue::Null | TreeValue::Object(_) => None,
        }
    }
}

impl<'a> TreeMember<'a> {
    /// The value's fields, or an error unless it is an object or null.
    pub(crate) fn object(&self) -> Result<&[Self], SyntaxFault> {
        match &self.node.value {
            TreeValue::Object(members) => Ok(members),
            TreeValue::Null => Ok(&[]),
            TreeValue::List(_) | TreeValue::Plain(_) | TreeValue::Text(_) => {
                Err(self.unlike("an object"))
            }
        }
    }

    /// The value's elements, or an error unless it is an array.
    pub(crate) fn list(&self) -> Result<&[TreeNode<'a>], SyntaxFault> {
        match &self.node.value {
            TreeValue::List(elements) => Ok(elements),
            TreeValue::Null | TreeValue::Object(_) | TreeValue::Plain(_) | TreeValue::Text(_) => {
                Err(self.unlike("an array"))
            }
        }
    }

    /// The value's text, or an error unless it is a string.
    pub(crate) fn text(&self) -> Result<&str, SyntaxFault> {
        match &self.node.value {
            TreeValue::Text(text) => Ok(text),
            TreeValue::List(_) | TreeValue::Null | TreeValue::Object(_) | TreeValue::Plain(_) => {
                Err(self.unlike("a string"))
            }
        }
    }

    /// The error for a field of the wrong type.
    pub(crate) fn unlike(&self, wanted: &'static str) -> SyntaxFault {
        let name = (*self.name).to_owned();
        SyntaxFault { at: self.start, cause: FileFault::UnknownForm { name, wanted } }
    }
}
