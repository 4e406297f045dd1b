//! Tests of the policy language from outside: data files with their runners, and a naive oracle.

#[cfg(test)]
mod auto_locks;
#[cfg(test)]
mod capture;
#[cfg(test)]
mod common;
#[cfg(test)]
mod control;
#[cfg(test)]
mod corpus;
#[cfg(test)]
mod counters;
#[cfg(test)]
mod definitions;
mod determinism;
#[cfg(test)]
mod diffs;
#[cfg(test)]
mod digests;
#[cfg(test)]
mod documents;
#[cfg(test)]
mod fast;
#[cfg(test)]
mod finding_locations;
#[cfg(test)]
mod fit;
#[cfg(test)]
mod goregex;
#[cfg(test)]
mod inputs;
#[cfg(test)]
mod known;
#[cfg(test)]
mod layouts;
#[cfg(test)]
mod lints;
#[cfg(test)]
mod mutants;
#[cfg(test)]
mod oracle;
#[cfg(test)]
mod parsed;
#[cfg(test)]
mod payments;
mod places;
#[cfg(test)]
mod published;
#[cfg(test)]
mod results;
#[cfg(test)]
mod schemas;
#[cfg(test)]
mod shell;
#[cfg(test)]
mod sizes;
#[cfg(test)]
mod spellings;
#[cfg(test)]
mod sql;
#[cfg(test)]
mod stacks;
#[cfg(test)]
mod strategies;
#[cfg(test)]
mod traces;
#[cfg(test)]
mod widening;
