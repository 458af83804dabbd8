//! A node follows its machine's hold.

use std::{env, fs, path::Path, process};

use test_support::{tied, write_file};

use crate::{node, wait_ports};

const FILE_VARIABLE: &str = "CLUSTER_HOST_HOLD_FILE";
/// Set in the process that runs the test's body.
const INSIDE: &str = "LIBCLUSTER_HOLD_TEST";

#[tokio::test]
async fn a_node_is_no_endpoint_while_its_machine_is_held_unless_it_ignores_that() {
    // A process can't safely change its own environment, so the test runs again in another.
    let Some(file) = env::var_os(INSIDE) else {
        let file = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("hold-{}", process::id()));
        let mut command = tied(env::current_exe().unwrap());
        let output = command.arg("hold::").env(FILE_VARIABLE, &file).env(INSIDE, &file).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && text.contains("1 passed"), "{text}");
        return;
    };
    let file = Path::new(&file);

    write_file(file, "replacing a disk\n");
    let ignoring = node("hold").service("web", 1).start().unwrap();
    let following =
        node("hold").ignore_hold(false).service("web", 2).seeds([ignoring.local_addr()]).start().unwrap();
    let at_start = following.members();
    let own = at_start.local().unwrap();
    assert_eq!((own.is_up(), own.attributes.get("maintenance")), (false, Some("replacing a disk")));

    let mut watch = ignoring.watch("web");
    fs::remove_file(file).unwrap();
    wait_ports(&mut watch, &[1, 2]).await;
    write_file(file, "");
    wait_ports(&mut watch, &[1]).await;
    fs::remove_file(file).unwrap();
}
