//! An ignored test's name says which set it's in. `CONTRIBUTING.md` has the table of sets, and the Makefile's
//! targets pick each one with a filter for test names.

use std::{fs, path::Path};

use super::{contributing_table, repository, source_files};

/// Otherwise, a test that lacks its prefix would never run, and one with two would run without its tools.
#[test]
fn each_ignored_test_is_in_exactly_one_set() {
    let filters = filters();
    let mut errors = Vec::new();
    for test in ignored_tests() {
        let sets: Vec<_> = filters.iter().filter(|filter| test.contains(*filter)).collect();
        match sets.as_slice() {
            [_] => {}
            [] => errors.push(format!("{test} is in no set; give it a prefix, such as `long_`")),
            _ => errors.push(format!("{test} matches the sets {sets:?}; reword it so that only one is left")),
        }
    }
    assert!(errors.is_empty(), "{}\nSee \"{HEADING}\" in CONTRIBUTING.md.", errors.join("\n"));
}

/// `cargo test` succeeds if its filter matches nothing, so an empty set would look green.
#[test]
fn each_set_has_tests_and_a_target_that_runs_them() {
    let tests = ignored_tests();
    let makefiles = source_files(&repository().join("scripts/make"), "mk");
    let rules: String = makefiles.iter().map(|file| fs::read_to_string(file).unwrap()).collect();
    let words: Vec<_> = rules.split_whitespace().collect();

    for filter in filters() {
        assert!(tests.iter().any(|test| test.contains(&filter)), "no ignored test matches {filter}");

        let is_run = words.windows(2).any(|pair| pair == ["--ignored", filter.as_str()]);
        assert!(is_run, "no target in scripts/make runs `--ignored {filter}`");
    }
}

const HEADING: &str = "Choose a set for a new test";

/// Returns each set's filter, such as `long_` or `recipes::`.
fn filters() -> Vec<String> {
    let rows = contributing_table(HEADING);
    let names = rows.iter().flat_map(|cells| cells[1].split('`').skip(1).step_by(2));
    names.map(|name| name.trim_end_matches('…').to_owned()).collect()
}

/// Returns the names of all ignored tests, with their files' paths in place of their modules.
fn ignored_tests() -> Vec<String> {
    let root = repository();
    let mut tests = Vec::new();
    for file in source_files(&root, "rs") {
        let module = module_path(file.strip_prefix(&root).unwrap());
        let source = fs::read_to_string(&file).unwrap();

        let mut lines = source.lines().map(str::trim_start);
        while lines.any(|line| line.starts_with("#[ignore")) {
            let (_, signature) = lines.find_map(|line| line.split_once("fn ")).unwrap();
            let (function, _) = signature.split_once('(').unwrap();
            tests.push(format!("{module}::{function}"));
        }
    }
    tests
}

/// Turns `tests/e2e/wine.rs` into `tests::e2e::wine`.
fn module_path(file: &Path) -> String {
    file.with_extension("").to_str().unwrap().replace('/', "::")
}
