//! The table of promises in `CONTRIBUTING.md` names the test of each one, and `make test` names its smoke tests.

use std::{fs, path::Path};

use super::{BUILT, repository};

/// Whether a file with this extension below a directory contains a text.
fn has_code(directory: &Path, extension: &str, text: &str) -> bool {
    fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).any(|path| {
        if path.is_dir() {
            let is_source = !path.ends_with(".git") && !BUILT.iter().any(|name| path.ends_with(name));
            return is_source && has_code(&path, extension, text);
        }
        let has_extension = path.extension().is_some_and(|it| it == extension);
        has_extension && fs::read_to_string(path).unwrap().contains(text)
    })
}

/// Whether a name in the table stands for something in the repository. Its shape says what to look for.
fn exists(name: &str) -> bool {
    let root = repository();
    let has_rule = |text: &str| has_code(&root.join("scripts/make"), "mk", text);

    if let Some(target) = name.strip_prefix("make ") {
        return has_rule(&format!("\n{target}:"));
    }
    if let Some(suite) = name.strip_prefix("tests.lab.") {
        return has_rule(&format!("$(LAB).{suite} "));
    }
    if name.ends_with(".exs") {
        return root.join("elixir/test").join(name).is_file();
    }
    if let Some((_, function)) = name.rsplit_once("::") {
        return has_code(&root, "rs", &format!("fn {function}()"));
    }

    // That leaves a crate, a test in it, or a lab's scenario.
    has_code(&root, "toml", &format!("[package]\nname = \"{name}\""))
        || has_code(&root, "rs", &format!("fn {name}()"))
        || has_code(&root.join("tests/lab"), "py", &format!("\ndef {name}("))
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
            assert!(exists(name), "there is no test {name}, for: {promise}");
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
        assert!(has_code(&repository(), "rs", &text), "no test matches {filter}");
    }
}
