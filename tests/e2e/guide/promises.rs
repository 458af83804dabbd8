//! The table of promises in `CONTRIBUTING.md` names the test of each one.

use std::{fs, path::Path};

use super::{contributing_table, repository, source_files};

/// Whether a file with this extension below a directory contains a text.
fn has_code(directory: &Path, extension: &str, text: &str) -> bool {
    source_files(directory, extension).iter().any(|file| fs::read_to_string(file).unwrap().contains(text))
}

/// Whether a name in the table stands for something in the repository. Its shape says what to look for.
fn exists(name: &str) -> bool {
    let root = repository();
    let has_rule = |text: &str| has_code(&root.join("scripts/make"), "mk", text);

    if let Some(suite) = name.strip_prefix("make lab SUITE=") {
        return has_rule(&format!("\nlab-{suite}:"));
    }
    if let Some(target) = name.strip_prefix("make ") {
        return has_rule(&format!("\n{target}:"));
    }
    if name.ends_with(".exs") {
        return root.join("elixir/test").join(name).is_file();
    }
    if let Some((_, function)) = name.rsplit_once("::") {
        return has_code(&root, "rs", &format!("fn {function}()"));
    }

    // That leaves a crate, a test in it, or a lab's scenario.
    has_code(&root, "toml", &format!("[package]\nname = \"{name}\""))
        || has_code(&root, "rs", &format!("fn {name}("))
        || has_code(&root.join("tests/lab"), "py", &format!("\ndef {name}("))
}

#[test]
fn each_promise_has_an_existing_test() {
    let rows = contributing_table("Promises and their tests");
    assert!(rows.len() >= 15, "only {} promises are in the table", rows.len());

    for cells in rows {
        let promise = &cells[0];
        let names: Vec<&str> = cells[1].split('`').skip(1).step_by(2).collect();
        assert!(!names.is_empty(), "no test is named for: {promise}");
        for name in names {
            assert!(exists(name), "there is no test {name}, for: {promise}");
        }
    }
}
