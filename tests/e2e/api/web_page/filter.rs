//! The web page's filter.

use serde_json::{Value, json};

use super::NodeList;
use crate::harness::{browser::key, lab};

/// Groups of members: their name, their number, their attributes, and whether they're ready.
fn groups() -> [(&'static str, usize, Value, bool); 5] {
    [
        ("web", 41, json!({ "zone": "eu-1" }), true),
        (
            "api",
            123,
            json!({ "zone": "eu-10", "rack": "row 4", "tags": "traefik.enable=true,env=prod" }),
            true,
        ),
        (
            "db",
            300,
            json!({ "zone": "us-1", "subzone": "eu-1", "rack": "row 40", "tags": "env=production,zone=eu-12" }),
            true,
        ),
        ("backup", 30, json!({ "zone": "" }), false),
        ("cron", 6, json!({ "note": "doesn't sleep (c++)" }), true),
    ]
}

/// Filters, and the groups that they show.
const CASES: [(&str, &str); 28] = [
    ("zone=eu-1", "web"),
    ("ZONE=EU-1", "web"),
    ("zone=eu", ""),
    ("-zone=eu-1", "api backup cron db"),
    ("zone!=eu-1", "api backup cron db"),
    (r#""zone=eu-1""#, "web"),
    (r#"zone="eu-1""#, "web"),
    ("zone='eu-1'", "web"),
    ("zone=“eu-1”", "web"),
    ("zone=", "api backup db web"),
    (r#"zone="""#, "backup"),
    (r#"rack="row 4""#, "api"),
    (r#""row 4""#, "api"),
    (r#"-"row 4" row"#, "db"),
    (r#""row 4"#, "api db"),
    ("traefik.enable=true", "api"),
    (r#""env=prod""#, "api"),
    ("env=", "api db"),
    ("env!=prod", "backup cron db web"),
    ("rack=row", ""),
    ("eu-1", "api db web"),
    (r#""eu-1""#, "db web"),
    ("up", "api cron db web"),
    ("-up", "backup"),
    ("state=up -rack=", "cron web"),
    ("doesn't sleep", "cron"),
    (r#""(c++)""#, "cron"),
    (r#"- """#, "api backup cron db web"),
];

#[test]
#[ignore = "make test-long"]
fn long_the_filter_compares_whole_pairs_and_understands_quotes_and_negation() {
    lab::run(0, |_| {
        let mut nodes = Vec::new();
        for (name, count, attributes, is_ready) in groups() {
            let node = |host| json!({ "name": format!("{name}@h{host}"), "attributes": attributes, "ready": is_ready });
            nodes.extend((0..count).map(node));
        }
        let list = NodeList::new(&nodes.into());
        let web_host = list.watch();
        let browser = web_host.open("30 of 500 members not up");

        for (filter, expected) in CASES {
            let shown = browser.run(&format!(
                "const input = document.getElementById('filter');
                 input.value = {};
                 input.dispatchEvent(new Event('input'));
                 const names = () => [...document.querySelectorAll('.tile')].map((tile) => tile.dataset.name.split('@')[0]);
                 return new Promise(requestAnimationFrame).then(() => [[...new Set(names())].join(' '), names().length]);",
                json!(filter)
            ));
            let counts = groups().into_iter().filter(|(name, ..)| expected.split(' ').any(|it| it == *name));
            let count: usize = counts.map(|(_, count, ..)| count).sum();
            assert_eq!(shown, json!([expected, count]), "{filter}");
        }

        browser.click("#filter");
        browser.press(key::ESCAPE);
        browser.wait("document.getElementById('members-count').textContent === '500'");
        browser.press("db@h299");
        browser.wait("document.getElementById('members-count').textContent === '1 of 500'");
        browser.wait("document.getElementById('map').innerText.includes('db@h299')");
        browser.save_screenshot("filter-one");
    });
}
