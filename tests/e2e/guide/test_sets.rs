//! An ignored test's name says which set it's in. `CONTRIBUTING.md` has the table of sets, and the Makefile's
//! targets pick each one with a filter for test names.

use std::fs;

use super::{contributing_table, repository, source_files};

const HEADING: &str = "Choose a set for a new test";

struct IgnoredTest {
    /// The path of its file, written like that of a module: `tests::e2e::wine::`.
    module: String,
    function: String,
}

impl IgnoredTest {
    /// Whether the test has a set's prefix, or is in its module.
    fn is_in(&self, set: &str) -> bool {
        if set.ends_with("::") { self.module.contains(set) } else { self.function.starts_with(set) }
    }

    /// Returns why the test wouldn't run in its set, and only there.
    fn problem(&self, sets: &[String]) -> Option<String> {
        let name = format!("{}{}", self.module, self.function);
        let Some(own) = sets.iter().find(|set| self.is_in(set)) else {
            return Some(format!("{name} is in no set; give it a prefix, such as `long_`"));
        };

        // Cargo's filters match any part of a name.
        if let Some(other) = sets.iter().find(|set| *set != own && name.contains(*set)) {
            return Some(format!("{name} would also run with the set `{other}`; reword it"));
        }
        if own == "sim_" && !self.module.starts_with("tests::simulation::") {
            return Some(format!("{name} wouldn't run; move it to tests/simulation, or use `long_`"));
        }
        None
    }
}

#[test]
fn each_ignored_test_is_in_exactly_one_set() {
    let sets = sets();
    let problems: Vec<_> = ignored_tests().iter().filter_map(|test| test.problem(&sets)).collect();
    assert!(problems.is_empty(), "{}\nSee \"{HEADING}\" in CONTRIBUTING.md.", problems.join("\n"));
}

/// `cargo test` succeeds if its filter matches nothing, so an empty set would look green.
#[test]
fn each_set_has_tests_and_a_target_that_runs_them() {
    let tests = ignored_tests();
    let makefiles = source_files(&repository().join("scripts/make"), "mk");
    let rules: String = makefiles.iter().map(|file| fs::read_to_string(file).unwrap()).collect();
    let words: Vec<_> = rules.split_whitespace().collect();

    for set in sets() {
        assert!(tests.iter().any(|test| test.is_in(&set)), "no ignored test is in the set {set}");

        let is_run = words.windows(2).any(|pair| pair == ["--ignored", set.as_str()]);
        assert!(is_run, "no target in scripts/make runs `--ignored {set}`");
    }
}

/// Returns each set's prefix or module, such as `long_` or `recipes::`.
fn sets() -> Vec<String> {
    let rows = contributing_table(HEADING);
    let names = rows.iter().flat_map(|cells| cells[1].split('`').skip(1).step_by(2));
    names.map(|name| name.trim_end_matches('…').to_owned()).collect()
}

/// Returns the ignored tests of the crates that the targets test.
fn ignored_tests() -> Vec<IgnoredTest> {
    let root = repository();
    let manifest: toml::Table = fs::read_to_string(root.join("Cargo.toml")).unwrap().parse().unwrap();
    let members = manifest["workspace"]["default-members"].as_array().unwrap();
    // The members include some files from these two directories.
    let directories = members.iter().map(|member| member.as_str().unwrap()).chain(["tests/e2e", "examples"]);

    let mut tests = Vec::new();
    for file in directories.flat_map(|directory| source_files(&root.join(directory), "rs")) {
        let path = file.strip_prefix(&root).unwrap().with_extension("");
        let module = format!("{}::", path.to_str().unwrap().replace('/', "::"));
        let source = fs::read_to_string(&file).unwrap();

        let mut is_ignored = false;
        for line in source.lines().map(str::trim_start) {
            is_ignored |= line.starts_with("#[") && (line.contains("#[ignore") || line.contains(", ignore"));
            if is_ignored && let Some((_, signature)) = line.split_once("fn ") {
                let function = signature.split('(').next().unwrap().to_owned();
                tests.push(IgnoredTest { module: module.clone(), function });
                is_ignored = false;
            }
        }
    }
    tests
}
