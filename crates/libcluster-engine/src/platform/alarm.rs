//! The controller's timer.
//!
//! A tokio timer wakes its thread up to three times: when it's set, when it moves down the timer wheel, and when it's
//! due. Wakeups are most of an idle daemon's CPU time, so Linux uses a `timerfd`, which takes one.

#[cfg(target_os = "linux")]
pub(crate) use self::linux::Alarm;
#[cfg(not(target_os = "linux"))]
pub(crate) use self::portable::Alarm;

#[cfg(target_os = "linux")]
mod linux {
    use std::{
        io,
        time::{Duration, Instant},
    };

    use rustix::time::{
        Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
        timerfd_settime,
    };
    use tokio::net::unix::pipe::Receiver;

    use crate::clock;

    #[derive(Debug)]
    pub(crate) struct Alarm {
        /// A `timerfd` is read like a pipe, and `AsyncFd` would need `unsafe`.
        timer: Receiver,
        /// The deadline that the timer is running for.
        set_for: Option<Instant>,
    }

    impl Alarm {
        /// Call it within the runtime that will wait for it.
        pub(crate) fn new() -> io::Result<Self> {
            let timer =
                timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK)?;
            Ok(Self { timer: Receiver::from_owned_fd_unchecked(timer)?, set_for: None })
        }

        /// Waits until a deadline, or forever if there is none. Cancel safe.
        pub(crate) async fn sleep_until(&mut self, deadline: Option<Instant>) {
            let Some(deadline) = deadline else { return std::future::pending().await };
            // This only fails if the runtime is shutting down.
            if self.wait(deadline).await.is_err() {
                std::future::pending::<()>().await;
            }
        }

        /// Even a deadline that has passed goes through the runtime, so that the sockets and other tasks get their turn.
        async fn wait(&mut self, deadline: Instant) -> io::Result<()> {
            loop {
                if self.set_for != Some(deadline) {
                    // Zero would stop the timer.
                    let left = deadline.saturating_duration_since(clock::now().instant);
                    let left = left.max(Duration::from_nanos(1));
                    let it_value = Timespec::try_from(left).map_err(io::Error::other)?;
                    let once = Itimerspec { it_interval: Timespec::default(), it_value };
                    timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &once)?;
                    self.set_for = Some(deadline);
                }

                self.timer.readable().await?;
                // Setting the timer again empties it, so there's no need to read it. Only the runtime has to be told.
                let _would_block = self.timer.try_io::<()>(|| Err(io::ErrorKind::WouldBlock.into()));
                self.set_for = None;
                // The timer may have gone off for an earlier deadline that nobody waited for.
                if clock::now().instant >= deadline {
                    return Ok(());
                }
            }
        }
    }
}

#[cfg(not(target_os = "linux"))]
mod portable {
    use std::{io, time::Instant};

    use crate::clock;

    #[derive(Debug)]
    pub(crate) struct Alarm;

    impl Alarm {
        #[expect(clippy::unnecessary_wraps, reason = "it can fail on Linux")]
        pub(crate) fn new() -> io::Result<Self> {
            Ok(Self)
        }

        #[expect(clippy::needless_pass_by_ref_mut, reason = "it has state on Linux")]
        pub(crate) async fn sleep_until(&mut self, deadline: Option<Instant>) {
            clock::sleep_until(deadline).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::{sleep, timeout};

    use super::*;
    use crate::clock;

    #[tokio::test]
    async fn an_abandoned_deadline_does_not_end_the_next_wait_early() {
        let mut alarm = Alarm::new().unwrap();
        let after = |ms| clock::now().instant + Duration::from_millis(ms);
        let _abandoned = timeout(Duration::ZERO, alarm.sleep_until(Some(after(10)))).await;
        sleep(Duration::from_millis(20)).await;

        let deadline = after(30);
        alarm.sleep_until(Some(deadline)).await;
        assert!(clock::now().instant >= deadline);
    }

    #[tokio::test]
    async fn a_deadline_that_has_passed_ends_each_wait() {
        let mut alarm = Alarm::new().unwrap();
        let passed = clock::now().instant;
        for _ in 0..2 {
            timeout(test_support::DEADLINE, alarm.sleep_until(Some(passed))).await.unwrap();
        }
    }
}
