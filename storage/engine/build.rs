//! Warns when a release build would link the RocksDB that `make` compiles for debug builds.

use std::env::var;

fn main() {
    println!("cargo::rerun-if-env-changed=ROCKSDB_LIB_DIR");
    let is_release = var("PROFILE").is_ok_and(|profile| profile == "release");
    let linked = var("ROCKSDB_LIB_DIR").ok();
    if is_release && linked.is_some() && linked == var("ROCKSDB_DEBUG_LIB_DIR").ok() {
        println!(
            "cargo::warning=this build links the lightly optimised RocksDB named in \
             .cargo/rocksdb.toml; for production use `make build`, or delete that file"
        );
    }
}
