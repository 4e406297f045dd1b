//! Chooses the commit that the binary reports, and how a debug build is linked.
//!
//! Watching git's `HEAD` links the binary again after every commit, so only a release build by
//! Cargo alone does that, such as `cargo install`. Debug builds report `dev`. `make` sets
//! `TOLLBOOK_COMMIT` to `dev` too, and writes the commit into the linked binary with
//! `deploy/packages/stamp`. Set that variable yourself where there is no git history.

use std::path::Path;
use std::process::Command;

/// Runs git and returns its output. `None` if git is missing or fails, as outside a repository.
fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}

fn commit_from_git() -> Option<String> {
    // An unpacked source archive may be inside another project's repository.
    git(&["ls-files", "--error-unmatch", "build.rs"])?;
    // `logs/HEAD` changes with every commit, also where the branch's reference is packed.
    let branch = git(&["symbolic-ref", "--quiet", "HEAD"]);
    for name in ["HEAD", "logs/HEAD"].into_iter().chain(branch.as_deref()) {
        let path = git(&["rev-parse", "--git-path", name])?;
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "HEAD"])
}

/// Links a debug build at a fixed address. It has half a million relocations, which would take half
/// of the time of each command that a test runs. `TOLLBOOK_PIE=1` keeps it position-independent, as
/// every optimised build is.
fn avoid_relocations() {
    println!("cargo::rerun-if-env-changed=TOLLBOOK_PIE");
    let value = |name| std::env::var(name).unwrap_or_default();
    let is_dynamic_linux = value("TARGET").ends_with("-linux-gnu")
        && !value("CARGO_CFG_TARGET_FEATURE").contains("crt-static");
    if value("PROFILE") == "debug" && is_dynamic_linux && value("TOLLBOOK_PIE").is_empty() {
        println!("cargo::rustc-link-arg=-no-pie");
    }
}

fn main() {
    avoid_relocations();
    println!("cargo::rerun-if-env-changed=TOLLBOOK_COMMIT");
    let given = std::env::var("TOLLBOOK_COMMIT").ok();
    let commit = given.filter(|given| !given.is_empty());
    let is_release = std::env::var("PROFILE").is_ok_and(|profile| profile == "release");
    let commit = commit.or_else(|| if is_release { commit_from_git() } else { Some("dev".into()) });
    let commit = commit.as_deref().unwrap_or("unknown");
    let short = commit.chars().take_while(char::is_ascii_alphanumeric);
    let short: String = short.take(12).collect();
    // The padding leaves room for `deploy/packages/stamp`.
    println!("cargo::rustc-env=TOLLBOOK_COMMIT_STAMP=tollbook-commit={short:.<12}");
}
