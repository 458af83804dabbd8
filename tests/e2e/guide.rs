//! Tests of the guide, which is `README.md` and the pages in `docs/`. They run its commands and compare the
//! output, check its configurations, follow its links, and run its examples.
//!
//! | block | test |
//! |---|---|
//! | `sh` | runs, after the earlier blocks of the page, in the same directory and with only the loopback network |
//! | `text` | is a part of the output of the previous `sh` block |
//! | `text figure` | none: a figure or a format |
//! | `toml` | passes `cluster-host check`. `toml topology` is the content of a topology. |
//! | `json`, `yaml` | can be parsed. If YAML begins with `scrape_configs:`, Prometheus' promtool checks it. |
//! | `promql` | can be parsed by promtool |
//! | `elixir` | can be parsed by Elixir. A `config` is evaluated. |
//! | `python file: NAME`, `js file: NAME` | is saved under that name, for a later `sh` block to run |
//! | `ini` | is a valid drop-in of the service: `systemd-analyze verify` |
//! | `nginx`, `haproxy`, `dnsmasq`, `caddyfile`, `unbound`, `corefile` | runs in `proxies` |
//! | `rust` | runs as a documentation test of the crate that includes the page |
//! | `sh no-run: WHY` | none, also with `toml`, `ini` and `dockerfile`. |
//!
//! In `text`, times and long numbers may differ, and `…` stands for any text.
//!
//! Readers do not see the block from `<!-- sh` to `-->`. It creates what they already have, such as a second
//! machine, and never contains a step that they need. Each page starts after `make install`. `$GUIDE_SOURCE`
//! is the repository.

mod deploy;
mod examples;
mod libcluster;
mod links;
mod page;
mod restarts;
mod run;

use std::{
    fs,
    path::{Path, PathBuf},
    sync::Mutex,
    thread,
};

use serde_json::Value;

use self::page::{Language, Page};
use crate::harness::{host::private_directory, tools::make};

/// Number of pages whose commands run at the same time.
const CONCURRENT_PAGES: usize = 3;
/// The examples whose README is tested like a page.
const RECIPES: [&str; 5] = ["by-name", "languages", "nginx-upstream", "stable-names", "wireguard"];
/// Names of directories with build results.
const BUILT: [&str; 5] = ["target", "dist", "_build", "deps", "node_modules"];

/// Returns the root of the repository.
fn repository() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap().to_owned()
}

/// Returns the files with this extension below a directory, without hidden directories and build results.
fn source_files(directory: &Path, extension: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        let name = entry.file_name().into_string().unwrap();
        let path = entry.path();
        if path.extension().is_some_and(|it| it == extension) {
            files.push(path);
        } else if entry.file_type().unwrap().is_dir() && !name.starts_with('.') && !BUILT.contains(&&*name) {
            files.extend(source_files(&path, extension));
        }
    }
    files
}

/// Returns the paths of the Markdown files in a directory of the repository and below it, without build
/// results.
fn markdown_files(directory: &str) -> Vec<String> {
    let root = repository();
    let files = source_files(&root.join(directory), "md");
    files.iter().map(|file| file.strip_prefix(&root).unwrap().to_str().unwrap().to_owned()).collect()
}

/// Returns the pages of the guide. With `GUIDE_PAGE=docs/guides/erlang.md`, returns only this page.
fn pages() -> Vec<Page> {
    let mut names = markdown_files("docs");
    names.push("README.md".to_owned());
    names.extend(RECIPES.map(|example| format!("examples/{example}/README.md")));
    names.sort();
    if let Ok(only) = std::env::var("GUIDE_PAGE") {
        names.retain(|name| *name == only);
    }
    names.iter().map(|name| Page::read(&repository(), name)).collect()
}

/// Each command succeeds and prints the shown output, and each configuration passes `check`.
#[test]
#[ignore = "needs namespaces, ip, erlang, elixir, curl, jq, make, openssl, python3"]
fn long_commands_print_what_the_pages_show() {
    run_pages(pages().into_iter().filter(|page| !page.needs_rare_tools()).collect());
}

/// Like `long_commands_print_what_the_pages_show`, for pages that need Cargo, Prometheus or systemd.
#[test]
#[ignore = "make test-long"]
fn long_commands_of_pages_with_rare_tools_print_what_the_pages_show() {
    run_pages(pages().into_iter().filter(Page::needs_rare_tools).collect());
}

fn run_pages(pages: Vec<Page>) {
    let prefix = private_directory();
    make(&["install", &format!("PREFIX={}", prefix.path().display())]);
    let queue = Mutex::new(pages);
    let failures = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..CONCURRENT_PAGES {
            scope.spawn(|| {
                loop {
                    let next = queue.lock().unwrap().pop();
                    let Some(page) = next else { break };
                    if let Err(failure) = run::page(&page, prefix.path()) {
                        failures.lock().unwrap().push(failure);
                    }
                }
            });
        }
    });
    let failures = failures.into_inner().unwrap();
    assert!(failures.is_empty(), "{} pages fail\n\n{}", failures.len(), failures.join("\n\n"));
}

#[test]
fn blocks_with_data_can_be_parsed() {
    for page in pages() {
        for block in &page.blocks {
            let error = match block.language {
                Language::Json => {
                    serde_json::from_str::<Value>(&block.text).err().map(|error| error.to_string())
                }
                Language::Toml => block.text.parse::<toml::Table>().err().map(|error| error.to_string()),
                Language::Yaml => {
                    serde_saphyr::from_multiple::<Value>(&block.text).err().map(|error| error.to_string())
                }
                Language::Sh
                | Language::Text
                | Language::PromQl
                | Language::Elixir
                | Language::Rust
                | Language::Ini
                | Language::Dockerfile
                | Language::Script
                | Language::Proxy => None,
            };
            assert_eq!(error, None, "{}:{}", page.name, block.line);
        }
    }
}

#[test]
fn pages_with_rust_code_are_documentation_tests() {
    let included: String = ["cluster-core", "crates/cluster-sdk", "cluster-host"]
        .iter()
        .map(|name| fs::read_to_string(repository().join(name).join("src/lib.rs")).unwrap())
        .collect();
    for page in pages() {
        if let Some(block) = page.blocks.iter().find(|block| block.language == Language::Rust) {
            let inclusion = format!("../{}\")]", page.name);
            assert!(
                included.contains(&inclusion),
                "{}:{}: no crate includes this page",
                page.name,
                block.line
            );
        }
    }
}
