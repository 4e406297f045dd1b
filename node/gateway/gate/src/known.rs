//! Known values at the gateway: their keys, the lookup of a call's values, the values that an agent
//! supplies, and those that a result adds.

mod keys;
pub mod learn;
pub mod lookup;
mod new_values;
pub(crate) mod supplied;

pub use self::keys::{ValueKey, ValueKeyError, ValueKeys};
pub use self::new_values::{NewValue, RememberingSet};
