//! Reads the code blocks of a page of the guide.

use std::{fs, path::Path};

/// Page of the guide.
#[derive(Debug)]
pub(super) struct Page {
    /// Path in the repository, such as `docs/guides/erlang.md`.
    pub(super) name: String,
    pub(super) blocks: Vec<Block>,
}

/// A block of code.
#[derive(Debug)]
pub(super) struct Block {
    pub(super) language: Language,
    /// Line number of the opening fence, starting at 1.
    pub(super) line: usize,
    pub(super) text: String,
    /// Reason why the block does not run.
    pub(super) no_run: Option<String>,
    /// The name under which the reader saves the block.
    pub(super) file: Option<String>,
    /// Whether the block is a `text figure` or a `toml topology`.
    pub(super) is_part: bool,
    /// Whether the block is in a comment, which readers do not see.
    pub(super) is_hidden: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Language {
    Sh,
    Text,
    Toml,
    Json,
    Yaml,
    PromQl,
    Elixir,
    Rust,
    Ini,
    Dockerfile,
    /// Python or JavaScript, which a later command runs.
    Script,
    /// Configuration of a proxy or resolver, which `proxies` runs.
    Proxy,
}

impl Page {
    /// Reads a page. Panics if no test can run one of its blocks.
    pub(super) fn read(repository: &Path, name: &str) -> Self {
        let text = fs::read_to_string(repository.join(name)).unwrap();
        let blocks = blocks(name, &text);
        Self { name: name.to_owned(), blocks }
    }

    /// Whether a block of the page needs Cargo, promtool or systemd-analyze.
    pub(super) fn needs_rare_tools(&self) -> bool {
        self.blocks.iter().filter(|block| block.no_run.is_none()).any(|block| match block.language {
            Language::Sh => {
                block.text.lines().any(|line| line.starts_with("cargo ") || line.contains("promtool"))
            }
            Language::Yaml => block.text.starts_with("scrape_configs:"),
            language => matches!(language, Language::PromQl | Language::Ini),
        })
    }
}

/// Returns the blocks of a text, in order.
pub(super) fn blocks(name: &str, text: &str) -> Vec<Block> {
    let mut blocks: Vec<Block> = Vec::new();
    let mut open: Option<(Block, &str)> = None;
    for (number, line) in text.lines().enumerate() {
        let place = format!("{name}:{}", number + 1);
        if let Some((block, end)) = &mut open {
            if line == *end {
                blocks.extend(open.take().map(|(block, _)| block));
            } else {
                block.text.extend([line, "\n"]);
            }
        } else if let Some(info) = line.strip_prefix("```") {
            open = Some((Block::begin(&place, info, number + 1, false), "```"));
        } else if let Some(info) = line.strip_prefix("<!-- ").filter(|info| *info == "sh") {
            open = Some((Block::begin(&place, info, number + 1, true), "-->"));
        } else {
            assert!(!line.trim_start().starts_with("```"), "{place}: an indented block cannot be tested");
        }
    }
    assert!(open.is_none(), "{name}: the last block is not closed");
    blocks
}

impl Block {
    fn begin(place: &str, info: &str, line: usize, is_hidden: bool) -> Self {
        let (word, rest) = info.split_once(' ').unwrap_or((info, ""));
        let language = match word {
            "sh" => Language::Sh,
            "text" => Language::Text,
            "toml" => Language::Toml,
            "json" => Language::Json,
            "yaml" => Language::Yaml,
            "promql" => Language::PromQl,
            "elixir" => Language::Elixir,
            "rust" => Language::Rust,
            "ini" => Language::Ini,
            "dockerfile" => Language::Dockerfile,
            "python" | "js" => Language::Script,
            "nginx" | "haproxy" | "dnsmasq" | "caddyfile" | "unbound" | "corefile" => Language::Proxy,
            _ => panic!("{place}: {word:?} cannot be tested"),
        };
        let no_run = rest.strip_prefix("no-run: ").map(str::to_owned);
        let is_part = matches!((language, rest), (Language::Text, "figure") | (Language::Toml, "topology"));
        let is_skipped = no_run.is_some()
            && matches!(language, Language::Sh | Language::Toml | Language::Ini | Language::Dockerfile);
        let file = rest.strip_prefix("file: ").map(str::to_owned);
        assert_eq!(
            file.is_some(),
            language == Language::Script,
            "{place}: a script needs `file: NAME`, and only a script"
        );
        let is_valid = rest.is_empty() || is_part || is_skipped || file.is_some();
        assert!(is_valid, "{place}: {rest:?} is not a valid option");
        let lacks_reason = language == Language::Dockerfile && no_run.is_none();
        assert!(!lacks_reason, "{place}: {word:?} requires no-run with a reason");
        Self { language, line, text: String::new(), no_run, file, is_part, is_hidden }
    }
}

#[test]
fn reads_visible_and_hidden_blocks() {
    let text = "# A\n```sh\na\n```\n<!-- sh\nb\n-->\n<!-- a note -->\n```sh no-run: c is missing\nc\n```\n```text figure\n<\n```\n";
    let shown: Vec<_> = blocks("a.md", text)
        .iter()
        .map(|block| (block.line, block.text.clone(), block.is_hidden, block.no_run.clone(), block.is_part))
        .collect();
    let reason = Some("c is missing".to_owned());
    assert_eq!(
        shown,
        [
            (2, "a\n".to_owned(), false, None, false),
            (5, "b\n".to_owned(), true, None, false),
            (9, "c\n".to_owned(), false, reason, false),
            (12, "<\n".to_owned(), false, None, true),
        ]
    );
}

#[test]
fn rejects_blocks_that_cannot_be_tested() {
    for (text, part) in [
        ("```ruby\n```\n", "\"ruby\" cannot be tested"),
        ("```\n```\n", "\"\" cannot be tested"),
        ("```dockerfile\n```\n", "\"dockerfile\" requires no-run with a reason"),
        ("```sh no-run\n```\n", "\"no-run\" is not a valid option"),
        ("```json no-run: no\n```\n", "is not a valid option"),
        ("- a\n  ```sh\n  ```\n", "an indented block"),
        ("```sh\n", "not closed"),
    ] {
        let panic = std::panic::catch_unwind(|| blocks("a.md", text)).unwrap_err();
        let message = panic
            .downcast_ref::<String>()
            .cloned()
            .or_else(|| panic.downcast_ref::<&str>().map(|message| (*message).to_owned()));
        assert!(message.unwrap().contains(part), "{text:?}");
    }
}
