//! Runs the examples of the manual. Each page that has any is a test, named after its path.

use std::fs;
use std::process::ExitCode;

use libtest_mimic::{Arguments, Trial};

use tollbook_kit::manual::{NEEDS_NPM, pages, run_page};
use tollbook_kit::repository;

/// `tests/deploy/test_production.py` runs this page.
const NEEDS_MACHINES: &str = "docs/tutorials/production.md";

fn has_examples(page: &str) -> bool {
    let text = fs::read_to_string(repository(page));
    text.expect("each page is a file of this tree").contains("```sh run")
}

fn main() -> ExitCode {
    let mut pages = pages("docs");
    pages.push("README.md".to_owned());
    pages.retain(|page| page != NEEDS_NPM && page != NEEDS_MACHINES && has_examples(page));
    assert!(pages.iter().any(|page| page.starts_with("docs/how-to/")), "no guide has examples");
    let trial = |page: String| {
        let path = repository(&page);
        Trial::test(page, move || Ok(run_page(&path)?))
    };
    libtest_mimic::run(&Arguments::from_args(), pages.into_iter().map(trial).collect()).exit_code()
}
