//! Puts a large future on the heap without copying it.

use std::pin::Pin;

/// Like `Box::pin(make())`, which builds the future on the stack and then copies all of it,
/// although most is not initialised yet. If the memory exists first, the compiler builds it there.
pub(crate) fn in_place<F: Future>(make: impl FnOnce() -> F) -> Pin<Box<F>> {
    let memory = Box::new_uninit();
    Box::into_pin(Box::write(memory, make()))
}
