//! Tests the transport over real UDP sockets on loopback: delivery, rejections and their errors.

mod calls;
mod certificates;
mod channels;
mod common;
mod hostile;
mod joins;
mod restart;
