//! What the console needs of real nodes. `make console` tries its pages.

mod counts;
mod everything;
pub(crate) mod openapi;
mod rehearsal;
mod second_person;
mod sessions;
