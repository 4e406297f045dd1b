//! Black-box tests of the gateway: raw requests to a real node with a real data directory, in front
//! of correct and misbehaving servers.

#[cfg(test)]
mod aggregate;
#[cfg(test)]
mod answers;
#[cfg(test)]
mod bad_input;
#[cfg(test)]
mod batches;
#[cfg(test)]
mod client;
#[cfg(test)]
mod clients;
#[cfg(test)]
mod compressed;
#[cfg(test)]
mod credentials;
#[cfg(test)]
mod gateway;
#[cfg(test)]
mod listen;
#[cfg(test)]
mod ownership;
#[cfg(test)]
mod published;
#[cfg(test)]
mod refusals;
#[cfg(test)]
mod resumed;
#[cfg(test)]
mod rotation;
#[cfg(test)]
mod servers;
#[cfg(test)]
mod sessions;
#[cfg(test)]
mod sse_transport;
#[cfg(test)]
mod streams;
#[cfg(test)]
mod tasks;
#[cfg(test)]
mod unusual_responses;
#[cfg(test)]
mod wire;
