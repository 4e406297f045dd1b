//! Tests of the SQL check that need no database. `tests/sql` compares it with real ones.

mod decisions;
mod limits;
