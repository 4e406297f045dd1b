//! Serializes times as plain integers, because `tollbook-audit` does not use serde.

/// `Micros` as a plain integer.
pub(crate) mod micros {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use tollbook_audit::Micros;

    #[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it so")]
    pub(crate) fn serialize<S: Serializer>(t: &Micros, to: S) -> Result<S::Ok, S::Error> {
        t.0.serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Micros, D::Error> {
        u64::deserialize(from).map(Micros)
    }
}

/// `Option<Micros>` as an optional plain integer.
pub(crate) mod micros_option {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use tollbook_audit::Micros;

    pub(crate) fn serialize<S: Serializer>(t: &Option<Micros>, to: S) -> Result<S::Ok, S::Error> {
        t.map(|t| t.0).serialize(to)
    }

    pub(crate) fn deserialize<'de, D>(from: D) -> Result<Option<Micros>, D::Error>
    where
        D: Deserializer<'de>,
    {
        Ok(Option::<u64>::deserialize(from)?.map(Micros))
    }
}
