//! Checks that the links in Markdown files lead to existing files and headings.

use std::{
    collections::{BTreeSet, HashMap},
    fs,
    path::{Component, Path, PathBuf},
};

use super::{markdown_files, page, repository};

/// Returns the text without code blocks.
fn prose(text: &str) -> String {
    let mut prose = String::new();
    let mut is_code = false;
    for line in text.lines() {
        if line.starts_with("```") {
            is_code = !is_code;
        } else if !is_code {
            prose.extend([line, "\n"]);
        }
    }
    prose
}

/// Returns the targets of all links outside of code spans.
fn targets(prose: &str) -> Vec<String> {
    let shown: String = prose.split('`').step_by(2).collect();
    let behind = shown.split("](").skip(1).filter_map(|rest| rest.split_once(')'));
    behind.map(|(target, _)| target.to_owned()).collect()
}

/// Returns the anchors that GitHub creates for the headings.
fn anchors(prose: &str) -> BTreeSet<String> {
    let mut seen: HashMap<String, usize> = HashMap::new();
    let mut anchors = BTreeSet::new();
    let headings = prose.lines().filter(|line| line.starts_with('#'));
    for heading in headings.map(|line| line.trim_start_matches('#').trim().to_lowercase()) {
        let kept = heading.chars().filter(|c| c.is_alphanumeric() || [' ', '-', '_'].contains(c));
        let anchor: String = kept.map(|c| if c == ' ' { '-' } else { c }).collect();
        let count = seen.entry(anchor.clone()).or_default();
        anchors.insert(if *count == 0 { anchor } else { format!("{anchor}-{count}") });
        *count += 1;
    }
    anchors
}

/// Normalises a path: `docs/../README.md` becomes `README.md`.
fn normal(path: &Path) -> PathBuf {
    let mut normal = PathBuf::new();
    for component in path.components() {
        match component {
            Component::ParentDir => drop(normal.pop()),
            Component::CurDir => {}
            other => normal.push(other),
        }
    }
    normal
}

#[test]
fn links_lead_to_existing_files_and_headings() {
    let root = repository();
    let mut broken = Vec::new();
    for page in markdown_files("").into_iter().map(PathBuf::from) {
        let text = prose(&fs::read_to_string(root.join(&page)).unwrap());
        for target in targets(&text) {
            if target.contains("://") || target.starts_with("mailto:") {
                continue;
            }
            let (file, anchor) = target.split_once('#').unwrap_or((&target, ""));
            let path =
                if file.is_empty() { page.clone() } else { normal(&page.parent().unwrap().join(file)) };
            let place = format!("{}: {target}", page.display());
            if !root.join(&path).exists() {
                broken.push(format!("{place}: there is no {}", path.display()));
            } else if !anchor.is_empty() {
                let there = anchors(&prose(&fs::read_to_string(root.join(&path)).unwrap()));
                if !there.contains(anchor) {
                    broken.push(format!("{place}: {} has no such heading", path.display()));
                }
            }
        }
    }
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

#[test]
fn the_contents_list_every_page() {
    let contents = fs::read_to_string(repository().join("docs/SUMMARY.md")).unwrap();
    let linked: BTreeSet<String> = targets(&prose(&contents)).into_iter().collect();
    for page in markdown_files("docs") {
        let name = page.strip_prefix("docs/").unwrap();
        assert!(name == "SUMMARY.md" || linked.contains(name), "docs/SUMMARY.md has no link to {name}");
    }
}

#[test]
fn finds_anchors_and_links_outside_of_code() {
    let text = prose(
        "# ABI 1.0\n## `nodes` and `Node.list`\n## A\n## A\n```\n# no\n[x](y)\n```\n[a](b.md#c) `[d](e)`\n",
    );
    assert_eq!(
        anchors(&text),
        BTreeSet::from(["a", "a-1", "abi-10", "nodes-and-nodelist"].map(str::to_owned))
    );
    assert_eq!(targets(&text), ["b.md#c"]);
    assert_eq!(normal(Path::new("docs/../README.md")), Path::new("README.md"));
    assert_eq!(page::blocks("a.md", "").len(), 0);
}
