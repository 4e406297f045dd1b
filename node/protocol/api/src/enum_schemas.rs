//! JSON Schemas for the enums of the state and policy crates, which have no schema library.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};

use tollbook_commands::command::{
    DestinationKind, EventFormat, IssuerUse, NotificationKind, OnChange, StaffRole, TeamCapture,
    TwoPersonMode,
};
use tollbook_policy::ValueKind;

pub(crate) enum RoleWord {}

impl JsonSchema for RoleWord {
    fn schema_name() -> Cow<'static, str> {
        "StaffRole".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let roles = StaffRole::ALL.into_iter().chain([StaffRole::Member]);
        json_schema!({ "type": "string", "enum": Vec::from_iter(roles.map(StaffRole::name)) })
    }
}

macro_rules! schema_of_words {
    ($schema:ident, $words:ident) => {
        schema_of_words!($schema, $words, stringify!($words));
    };
    ($schema:ident, $words:ident, $name:expr) => {
        pub(crate) enum $schema {}

        impl JsonSchema for $schema {
            fn schema_name() -> Cow<'static, str> {
                $name.into()
            }

            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                json_schema!({ "type": "string", "enum": $words::ALL.map($words::name) })
            }
        }
    };
}

schema_of_words!(DestinationKindWord, DestinationKind);
schema_of_words!(EventFormatWord, EventFormat);
schema_of_words!(IssuerUseWord, IssuerUse);
schema_of_words!(NotificationKindWord, NotificationKind);
schema_of_words!(OnChangeWord, OnChange);

schema_of_words!(TeamCaptureWord, TeamCapture);
schema_of_words!(TwoPersonWord, TwoPersonMode, "SecondPerson");
schema_of_words!(ValueKindWord, ValueKind);
