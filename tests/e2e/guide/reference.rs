//! Compares `docs/reference/configuration.md` with the output of `cluster-host config-reference`.

use std::{fs, process::Command};

use expect_test::expect_file;

use super::repository;
use crate::harness::host::{BASIC, DNS, EPMD, GOSSIP, K8S, POSTGRES, Plugins, outcome};

/// If this test fails, run `make reference`.
#[test]
fn the_reference_is_up_to_date() {
    let plugins = Plugins::with(&[BASIC, DNS, EPMD, GOSSIP, K8S, POSTGRES]);
    let arguments = ["config-reference", "--plugins", plugins.path().to_str().unwrap()];
    let made = Command::new(env!("CARGO_BIN_EXE_cluster-host")).args(arguments).output().unwrap();
    let (code, page, errors) = outcome(&made);
    assert_eq!((code, errors.as_str()), (Some(0), ""), "{page}");
    expect_file![repository().join("docs/reference/configuration.md")].assert_eq(&page);
    // The comparison also passes if the generator omits a section, so check some known keys.
    for key in ["`[topologies.NAME]`", "`opts.retry.first`", "`prune.after`", "### `gossip`", "### `tcp`"] {
        assert!(
            fs::read_to_string(repository().join("docs/reference/configuration.md")).unwrap().contains(key),
            "{key}"
        );
    }
}
