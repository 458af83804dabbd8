use std::{collections::BTreeMap, env, fs, os::unix::fs::symlink, path::Path, thread};

use rustix::process::{Pid, Signal, kill_process};
use tokio::time::{Instant, sleep};

use super::*;

const ENVIRONMENT: Environment<'_> = Environment { env: &BTreeMap::new(), pass_env: &[] };
const WAIT_MAX: Duration = Duration::from_secs(20);

fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(work)
}

fn script(text: &str) -> Command<'static> {
    Command::new(&["sh", "-c", text, "sh"].map(str::to_owned), ENVIRONMENT)
}

fn run(text: &str) -> Result<(), String> {
    block_on(script(text).arg("a@b").run()).map_err(|error| error.to_string())
}

fn output(text: &str, bytes_max: usize) -> Result<Vec<u8>, CommandFailure> {
    block_on(script(text).output(bytes_max)).map_err(|error| error.cause)
}

#[test]
fn a_failure_has_the_last_lines_of_the_output() {
    assert_eq!(run("echo problem >&2; exit 0"), Ok(()));
    for (text, reason) in [
        ("exit 3", "exit status: 3, without any output"),
        ("kill -9 $$", "signal: 9 (SIGKILL), without any output"),
        (
            "echo ignored; echo >&2; echo '  first  ' >&2; echo second >&2; exit 1",
            "exit status: 1: first | second",
        ),
        ("seq 7 >&2; exit 1", "exit status: 1: 3 | 4 | 5 | 6 | 7"),
        ("printf 'a\\033[2Jb' >&2; exit 1", "exit status: 1: ab"),
        (
            "printf '\\033[1;31mFAIL\\033[0m\\tdisk\\t97\\n\\033[0m\\n' >&2; exit 1",
            "exit status: 1: FAIL disk 97",
        ),
        ("echo \"$1 unknown\"; exit 1", "exit status: 1: a@b unknown"),
    ] {
        assert_eq!(run(text), Err(format!("\"sh\" failed with {reason}")), "{text}");
    }
}

#[test]
fn a_failure_does_not_show_the_environment() {
    let env = [("TOKEN".to_owned(), "hunter2".to_owned())].into();
    let environment = Environment { env: &env, pass_env: &[] };
    let words = ["sh", "-c", "echo \"wrong token $TOKEN\" >&2; exit 1"].map(str::to_owned);
    let error = block_on(Command::new(&words, environment).run()).unwrap_err();
    assert_eq!(error.to_string(), "\"sh\" failed with exit status: 1: wrong token ***");
}

#[test]
fn runs_the_first_executable_file_in_the_path_of_the_command() {
    let directories = [(); 4].map(|()| tempfile::tempdir().unwrap());
    let [directory, not_executable, first, second] =
        directories.each_ref().map(|parent| parent.path().join("tool"));
    fs::create_dir(directory).unwrap();
    fs::write(not_executable, "").unwrap();
    symlink("/bin/sh", first).unwrap();
    symlink("/bin/false", second).unwrap();
    let path = env::join_paths(directories.iter().map(tempfile::TempDir::path)).unwrap();
    let env = [("PATH".to_owned(), path.into_string().unwrap())].into();
    let words = ["tool", "-c", "echo $0"].map(str::to_owned);
    let command = Command::new(&words, Environment { env: &env, pass_env: &[] });
    assert_eq!(block_on(command.output(100)).unwrap(), b"tool\n");
}

#[test]
fn the_error_of_a_script_without_an_interpreter_suggests_one() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("tool").display().to_string();
    // A shell writes the file. Otherwise a process of another test could inherit the open file, and keep it
    // busy.
    block_on(script(r#"echo true > "$1"; chmod +x "$1""#).arg(&file).run()).unwrap();
    let error = block_on(Command::new(&[file], ENVIRONMENT).run()).unwrap_err();
    assert!(error.help().unwrap().contains("#!/bin/sh"), "{error}");
}

#[test]
fn a_missing_program_cannot_be_started() {
    let error = block_on(Command::new(&["/does/not/exist".to_owned()], ENVIRONMENT).run()).unwrap_err();
    assert!(matches!(error.cause, CommandFailure::Start(error) if error.kind() == io::ErrorKind::NotFound));
}

#[test]
fn passes_the_input_and_ignores_a_command_that_does_not_read_it() {
    let input = vec![b'x'; 1_000_000];
    assert!(block_on(script("cat").input(&input).output(input.len())).unwrap() == input);
    block_on(script("exit 0").input(&input).run()).unwrap();
}

#[test]
fn output_above_the_limit_is_an_error() {
    assert_eq!(output("printf a@b", 3).unwrap(), b"a@b");
    assert!(matches!(output("yes", 1000), Err(CommandFailure::TooMuchOutput(1000))));
    assert_eq!(run("head -c 1000000 /dev/zero; head -c 1000000 /dev/zero >&2"), Ok(()));
}

#[test]
fn a_command_that_does_not_end_in_time_is_killed() {
    let limit = Duration::from_millis(50);
    let error = block_on(script("sleep 1000").timeout(limit).run()).unwrap_err();
    assert!(matches!(error.cause, CommandFailure::TimedOut(time) if time == limit));
}

#[test]
fn background_processes_continue_after_run() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("pid");
    run(&format!("sleep 1000 & echo $! > {}", file.display())).unwrap();
    let sleep = pids(&file)[0];
    assert!(is_alive(sleep));
    kill_process(Pid::from_raw(sleep).unwrap(), Signal::KILL).unwrap();
}

#[test]
fn background_processes_end_after_output() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("pid");
    output(&format!("sleep 1000 & echo $! > {}", file.display()), 100).unwrap();
    wait_until(|| !is_alive(pids(&file)[0]));
}

#[test]
fn an_output_that_stays_open_is_an_error() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("started");
    // The command must not end before the background process has left its process group.
    let text = format!(
        "setsid sh -c 'touch {0}; exec sleep 3' & until [ -e {0} ]; do sleep 0.01; done",
        file.display()
    );
    let held_open = output(&text, 100);
    assert!(matches!(held_open, Err(CommandFailure::OutputHeldOpen)), "{held_open:?}");
}

#[test]
fn dropping_the_future_kills_all_processes_and_leaves_no_zombie() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("pids");
    let text = format!("sleep 1000 & echo $! > {0}; echo $$ >> {0}; echo done >> {0}; wait", file.display());
    block_on(async {
        let deadline = Instant::now() + WAIT_MAX;
        let mut running = Box::pin(script(&text).run());
        while fs::read_to_string(&file).map_or(0, |text| text.lines().count()) < 3 {
            assert!(Instant::now() < deadline, "the command did not start");
            tokio::select! {
                result = &mut running => panic!("ended: {result:?}"),
                () = sleep(Duration::from_millis(5)) => {}
            }
        }
    });
    let [child, shell] = pids(&file)[..] else { panic!("expected two process IDs") };
    wait_until(|| !is_alive(child) && !Path::new(&format!("/proc/{shell}")).exists());
}

fn pids(file: &Path) -> Vec<i32> {
    fs::read_to_string(file).unwrap().lines().map_while(|line| line.parse().ok()).collect()
}

/// Whether a process runs. An orphan stays a zombie until its new parent reaps it.
fn is_alive(pid: i32) -> bool {
    fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "))
}

fn wait_until(condition: impl Fn() -> bool) {
    let deadline = Instant::now() + WAIT_MAX;
    while !condition() {
        assert!(Instant::now() < deadline);
        thread::yield_now();
    }
}

#[test]
fn a_script_whose_interpreter_is_missing_is_not_reported_as_missing() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("script");
    let start = || block_on(Command::new(&[path.display().to_string()], ENVIRONMENT).run()).unwrap_err();
    assert!(matches!(start().cause, CommandFailure::Start(_)));

    // If this process wrote the script, a child that another test is starting could still have it open.
    for first_line in [r"#!/bin/sh\r", "#!/no/such/python"] {
        run(&format!("printf '{first_line}\\n' > {0} && chmod +x {0}", path.display())).unwrap();
        assert!(start().help().unwrap().contains("not CRLF, and install the program in its `#!` line"));
    }
}
