//! The table of promises in `CONTRIBUTING.md` names the test of each one, and `make test` names its smoke tests.

use std::{fs, path::Path};

use super::repository;

/// Whether a source file below a directory contains a text.
fn has_code(directory: &Path, text: &str) -> bool {
    fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).any(|path| {
        if path.is_dir() {
            return !path.ends_with("target") && has_code(&path, text);
        }
        let is_rust = path.extension().is_some_and(|extension| extension == "rs");
        is_rust && fs::read_to_string(path).unwrap().contains(text)
    })
}

#[test]
fn each_promise_has_an_existing_test() {
    let page = fs::read_to_string(repository().join("CONTRIBUTING.md")).unwrap();
    let table = page.split_once("### Promises and their tests\n").unwrap().1;
    let rows = table.lines().skip_while(|line| !line.starts_with("|---")).skip(1);
    let mut promises = 0;
    for row in rows.take_while(|line| line.starts_with('|')) {
        let (promise, tests) = row.trim_matches('|').split_once('|').unwrap();
        let names: Vec<&str> = tests.split('`').skip(1).step_by(2).collect();
        assert!(!names.is_empty(), "no test is named for: {promise}");
        for name in names {
            let Some((_, function)) = name.rsplit_once("::") else { continue };
            assert!(
                has_code(&repository(), &format!("fn {function}()")),
                "there is no test {name}, for: {promise}"
            );
        }
        promises += 1;
    }
    assert!(promises >= 15, "only {promises} promises are in the table");
}

/// Otherwise, a renamed test would move to `make test-long` without notice.
#[test]
fn each_smoke_test_exists() {
    let rules = fs::read_to_string(repository().join("scripts/make/tests.mk")).unwrap();
    let lists = rules.lines().filter(|line| line.starts_with("SMOKE_") && !line.starts_with("SMOKE_ELIXIR"));
    let filters: Vec<_> = lists.flat_map(|line| line.split(' ').skip(2)).collect();
    assert!(!filters.is_empty());
    for filter in filters {
        let text = match filter.strip_suffix("::") {
            Some(module) => format!("mod {module};"),
            None => format!("fn {}", filter.rsplit("::").next().unwrap()),
        };
        assert!(has_code(&repository(), &text), "no test matches {filter}");
    }
}
