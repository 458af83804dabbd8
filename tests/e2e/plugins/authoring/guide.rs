//! Checks the length of the example in `docs/plugins/writing-a-strategy.md`. The tests in `guide::` run its
//! commands, and the documentation tests of `cluster-sdk` run its Rust code.

use std::{fs, path::Path};

/// Maximum number of lines, without imports, comments, attributes and closing brackets.
const POLL_LINES_MAX: usize = 25;

#[test]
fn the_example_is_short() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/plugins/writing-a-strategy.md");
    let page = fs::read_to_string(page).unwrap();
    let code = page.split_once("cat > src/lib.rs <<'EOF'\n").unwrap().1;
    let code = code.split_once("\nEOF\n").unwrap().0;
    let mut importing = false;
    let logic: Vec<&str> = code
        .lines()
        .map(str::trim)
        .filter(|line| {
            let begins = line.starts_with("use ");
            let is_import = importing || begins;
            importing = is_import && !line.ends_with(';');
            let is_word = line.contains(|c: char| c.is_alphanumeric());
            !is_import
                && is_word
                && !line.starts_with("//")
                && !line.starts_with("#[")
                && !line.starts_with("mod ")
        })
        .collect();
    assert!(logic.contains(&"impl Discover for Inventory {"), "{logic:#?}");
    assert!(logic.len() <= POLL_LINES_MAX, "{} lines: {logic:#?}", logic.len());
}
