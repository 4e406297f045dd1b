//! The HTTP code that all resources share: routes, authentication, responses and errors.

pub(crate) mod guard;
pub(crate) mod named_change;
pub(crate) mod openapi;
pub(crate) mod paging;
pub(crate) mod problem;
pub(crate) mod respond;
pub(crate) mod route;
pub(crate) mod team_choice;
pub(crate) mod turns;
