//! The tree checks itself: who may use whom, how long files are, whether pages and sources agree.
//! Nothing here ships.
//!
//! A check is a function from files to findings. One test hands it the tree, another a file with
//! the fault that it is there to find.

#[cfg(test)]
mod comments;
#[cfg(test)]
mod crates;
#[cfg(test)]
mod files;
#[cfg(test)]
mod imports;
#[cfg(test)]
mod names;
#[cfg(test)]
mod pages;
#[cfg(test)]
mod structs;
#[cfg(test)]
mod tokens;
#[cfg(test)]
mod tree;
