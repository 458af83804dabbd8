//! The web page with many members and many events.

use std::time::Duration;

use serde_json::{Value, json};
use test_support::{now, pause, wait_until, write_file};

use super::WebHost;
use crate::harness::{
    browser::Browser,
    host::{BASIC, Plugins, private_directory},
    lab,
};

const MEMBERS: usize = 1_000;
/// Number of members that change in each new version of the node list. With ten versions a second, this makes
/// 100 events a second.
const CHANGES: usize = 10;
const LIST_INTERVAL: Duration = Duration::from_millis(100);
const VERSIONS: usize = 60;

/// Returns a node list. Each change increments the attribute `turn` of one member.
fn nodes(from: usize, to: usize, changes: usize) -> Value {
    let node = |number: usize| {
        let turn = changes.saturating_sub(number) / MEMBERS;
        json!({
            "name": format!("app@10.1.{}.{}", number / 200, number % 200 + 1),
            "attributes": { "zone": format!("zone-{}", number % 3), "turn": (turn + usize::from(changes > number)).to_string() },
        })
    };
    (from..to).map(node).collect::<Vec<_>>().into()
}

/// With 1,000 members and 100 events a second, the page shows the current state, and its number of elements
/// does not grow. The speed is printed, but not checked.
#[test]
#[ignore = "make test-long"]
fn long_a_thousand_members() {
    lab::run(0, |_| {
        let scratch = private_directory();
        let (fleet, edge) = (scratch.path().join("fleet.json"), scratch.path().join("edge.json"));
        write_file(&fleet, &nodes(0, MEMBERS - 300, 0).to_string());
        write_file(&edge, &nodes(MEMBERS - 300, MEMBERS, 0).to_string());
        let topology = |name: &str, file: &std::path::Path| {
            format!(
                "[topologies.{name}]\nstrategy = \"file\"\nconfig = {{ path = {file:?} }}\nconnect = \"none\"\n"
            )
        };
        let config = topology("fleet", &fleet) + &topology("edge", &edge);
        let plugins = Plugins::with(&[BASIC]);
        let web_host = WebHost::start(&plugins, config);
        let browser = Browser::start();
        browser.open(&web_host.address());
        browser.wait(&format!("document.querySelectorAll('.tile').length === {MEMBERS}"));
        browser.save_screenshot("load-light");
        browser.prefer("prefers-color-scheme", "dark");
        browser.save_screenshot("load-dark");
        browser.run(
            "globalThis.tasks = []; new PerformanceObserver((list) => tasks.push(...list.getEntries().map(({ duration }) => duration))).observe({ entryTypes: ['longtask'] });
             globalThis.frames = 0; const frame = () => { frames += 1; requestAnimationFrame(frame); }; frame();",
        );
        let (begin, first) = (now(), web_host.revision());
        for version in 1..=VERSIONS {
            write_file(&fleet, &nodes(0, MEMBERS - 300, version * CHANGES).to_string());
            write_file(&edge, &nodes(MEMBERS - 300, MEMBERS, version * CHANGES).to_string());
            let next = begin + LIST_INTERVAL * u32::try_from(version).unwrap();
            while now() < next {
                pause();
            }
        }
        // The daemon may read the file later, so wait for the event of the last change.
        let last = first + (VERSIONS * CHANGES) as u64;
        wait_until("the events of all changes", || web_host.revision() >= last);
        let duration = begin.elapsed();
        web_host.wait_shown(&browser);
        let delay = begin.elapsed().saturating_sub(duration);
        let events = web_host.revision() - first;
        let rate = events as f64 / duration.as_secs_f64();
        let tasks = browser.value("tasks.map((task) => Math.round(task))");
        let frames = browser.value("frames").as_u64().unwrap() as f64 / begin.elapsed().as_secs_f64();
        println!(
            "{events} events, {rate:.0}/s, the page was up to date {delay:.0?} later, {frames:.0} frames/s, long tasks, ms: {tasks}"
        );
        assert!(browser.count("#events li") <= 200);
        assert_eq!(browser.count(".tile"), MEMBERS as u64);
        browser.press("t");
        browser.wait("document.querySelector('#table').ariaRowCount === '1001'");
        assert!(browser.count("#rows .row") < 60, "the table has elements only for visible rows");
        browser.save_screenshot("load-table");
        browser.run("document.getElementById('table').scrollTop = 1e6");
        browser.wait_text("#rows", "app@10.1.4.200");
        // The page has the current attributes of each member.
        browser.run("document.getElementById('filter').value = 'turn=1'; document.getElementById('filter').dispatchEvent(new Event('input'))");
        browser
            .wait(&format!("document.querySelector('#table').ariaRowCount === '{}'", VERSIONS * CHANGES + 1));
        assert_eq!(browser.errors(), [""; 0]);
    });
}
