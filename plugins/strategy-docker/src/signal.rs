//! Linux's signals, which are a container's whatever system the daemon runs on.

/// The names in the order of their numbers on x86 and Arm, from signal(7).
const NAMES: &str = "HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CONT STOP TSTP TTIN \
                     TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS";
const KILL: u8 = 9;
const TERM: u8 = 15;
/// `SIGRTMIN`, as glibc and Docker count it.
const REAL_TIME_MIN: u8 = 34;

/// Whether a signal stops a container that has this `stop_signal`.
pub(crate) fn stops(signal: u8, stop_signal: &str) -> bool {
    signal == KILL || signal == number(stop_signal).unwrap_or(TERM)
}

/// Reads a signal as `3`, `QUIT`, `SIGQUIT` or `SIGRTMIN+3`.
pub(crate) fn number(written: &str) -> Option<u8> {
    let written = written.to_ascii_uppercase();
    let name = written.strip_prefix("SIG").unwrap_or(&written);
    if let Some(offset) = name.strip_prefix("RTMIN") {
        return REAL_TIME_MIN.checked_add(offset.parse().unwrap_or(0));
    }
    let named = NAMES.split(' ').zip(1..).find(|(known, _)| *known == name);
    named.map(|(_, number)| number).or_else(|| name.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signal_is_read_in_each_form_that_images_use() {
        let written = ["15", "quit", "SIGQUIT", "SIGWINCH", "SIGRTMIN+3", "SIGSYS", ""];
        assert_eq!(written.map(number), [Some(15), Some(3), Some(3), Some(28), Some(37), Some(31), None]);
    }
}
