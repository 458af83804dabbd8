//! Runs a health check in virtual time.

use super::*;
use crate::clock;

/// Runs a check whose attempts end as the letters say: `p`ass, `r`efused, `t`imeout or `s`hortage.
///
/// Returns the second in which each attempt began, and the results that the engine has after each: `+`, `-` or none yet.
fn run(options: &str, has_passed: bool, attempts: &str) -> (Vec<f64>, String) {
    let config: CheckConfig = toml::from_str(options).unwrap();
    let start = clock::now().instant;
    let application = Application { has_passed, draining: None, sockets: [].into(), is_list_stale: false };
    let mut health = Health::new(&config, application, Schedule::new(start, 0, config.interval.get(), start));

    let (mut times, mut results, mut current) = (Vec::new(), String::new(), '?');
    for letter in attempts.chars() {
        let failure = |kind| Err(AttemptFailure::new(kind, letter));
        let result = match letter {
            'p' => Ok(()),
            'r' => failure(FailureKind::Refused),
            't' => failure(FailureKind::Timeout),
            _ => failure(FailureKind::Shortage),
        };
        let began = health.poll_timeout();
        times.push((began - start).as_secs_f64());
        health.handle_attempt(Attempt { began, result }, Occasion::Regular);

        while let Some(event) = health.poll_event() {
            if let CheckEvent::Result(result) = event {
                current = if result.is_ok() { '+' } else { '-' };
            }
        }
        results.push(current);
    }
    (times, results)
}

#[test]
fn until_the_first_pass_a_check_is_retried_after_a_second_doubling_up_to_its_interval() {
    let (times, _) = run("interval = '60s'", false, "rrtrrrrrr");
    assert_eq!(times, [0.0, 1.0, 3.0, 7.0, 15.0, 31.0, 60.0, 120.0, 180.0]);

    let (times, results) = run("interval = '5m'", false, "rspp");
    assert_eq!((times, results.as_str()), (vec![0.0, 1.0, 3.0, 300.0], "--++"));
}

#[test]
fn an_application_that_has_exited_is_retried_in_the_same_way_but_a_sick_one_is_not() {
    assert_eq!(run("interval = '60s'", false, "prrp").0, [0.0, 60.0, 61.0, 63.0]);
    assert_eq!(run("interval = '60s'", false, "ptttp").0, [0.0, 60.0, 120.0, 180.0, 240.0]);
}

#[test]
fn retries_do_not_shorten_the_time_that_the_failure_threshold_allows() {
    let (times, results) = run("interval = '60s'\nfailure_threshold = 3", false, "prrrp");
    assert_eq!((times, results.as_str()), (vec![0.0, 60.0, 120.0, 180.0, 181.0], "+++-+"));
}

#[test]
fn a_node_that_is_down_needs_as_many_passes_in_a_row_as_its_success_threshold() {
    assert_eq!(run("", false, "ttpttpttp").1, "--++-++-+");
    assert_eq!(run("success_threshold = 2", false, "ttpttpttp").1, "---------");
    assert_eq!(run("success_threshold = 3", false, "ppptpttpptppp").1, "??++++------+");
}

#[test]
fn a_node_that_was_up_before_a_restart_needs_only_one_pass() {
    assert_eq!(run("success_threshold = 3", true, "p").1, "+");
    assert_eq!(run("success_threshold = 3", true, "tp"), (vec![0.0, 0.2], "?+".to_owned()));
    assert_eq!(run("success_threshold = 3", true, "ttppp").1, "?---+");
}

#[test]
fn the_daemons_own_shortage_changes_no_result() {
    assert_eq!(run("", false, "psssstsst").1, "++++++++-");
}
