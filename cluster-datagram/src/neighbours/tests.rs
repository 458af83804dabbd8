use std::net::Ipv4Addr;

use super::{Freshness::*, *};

const LIFETIME: Duration = Duration::from_secs(30);

/// Two daemons, and a recording of all headers.
struct Pair {
    daemons: [Neighbours; 2],
    recorded: Vec<Header>,
    now: Instant,
}

fn address(daemon: usize) -> SocketAddrV4 {
    SocketAddrV4::new(Ipv4Addr::new(10, 0, 0, u8::try_from(daemon).unwrap()), 45_892)
}

impl Pair {
    #[expect(clippy::disallowed_methods, reason = "the first instant has to come from a clock")]
    fn new() -> Self {
        let now = Instant::now();
        Self { daemons: [0, 1].map(|seed| Neighbours::new(seed, now)), recorded: Vec::new(), now }
    }

    fn proven() -> Self {
        let mut pair = Self::new();
        pair.send(0);
        pair.reply();
        pair
    }

    fn receive(&mut self, to: usize, header: Header) -> Freshness {
        self.recorded.push(header);
        self.daemons[to].receive(address(1 - to), &header, LIFETIME, self.now)
    }

    fn send(&mut self, from: usize) -> Freshness {
        let header = self.daemons[from].next_header();
        self.receive(1 - from, header)
    }

    fn next_reply(&mut self) -> Option<(usize, Header)> {
        (0..2).find_map(|from| Some((1 - from, self.daemons[from].poll_transmit(self.now)?.1)))
    }

    /// Delivers all challenges and answers, each at both ports. Returns the results of the first copies.
    fn reply(&mut self) -> Vec<Freshness> {
        let mut results = Vec::new();
        while let Some((to, header)) = self.next_reply() {
            results.push(self.receive(to, header));
            assert!(matches!(self.receive(to, header), Duplicate | Unproven));
        }
        results
    }
}

#[test]
fn three_replies_prove_both_daemons() {
    let mut pair = Pair::new();
    assert_eq!(pair.send(0), Unproven);
    assert_eq!(pair.reply(), [Unproven, Latest, Latest]);
    assert_eq!([pair.send(0), pair.send(1)], [Latest, Latest]);
    pair.now += LIFETIME / 2;
    assert_eq!(pair.reply(), []);
}

#[test]
fn recorded_datagrams_are_never_fresh_also_after_a_restart_of_either_daemon() {
    let mut pair = Pair::proven();
    let mut seeds = 2..;
    for (restarted, wait) in [(&[][..], 0), (&[], 2), (&[], 100), (&[0], 0), (&[1], 0), (&[0, 1], 0)] {
        pair.now += Duration::from_secs(wait);
        for daemon in restarted {
            pair.daemons[*daemon] = Neighbours::new(seeds.next().unwrap(), pair.now);
        }
        let recorded = std::mem::take(&mut pair.recorded);
        for (to, header) in recorded.iter().flat_map(|header| [(0, *header), (1, *header)]) {
            assert!(matches!(pair.receive(to, header), Duplicate | Unproven | Own), "{header:?}");
        }
        pair.recorded = recorded;
        pair.send(0);
        pair.reply();
        assert_eq!([pair.send(0), pair.send(1)], [Latest, Latest]);
    }
}

#[test]
fn a_datagram_that_was_held_back_is_not_the_latest_or_needs_a_challenge() {
    let mut pair = Pair::proven();
    let [first, second, third] = [(); 3].map(|()| pair.daemons[0].next_header());
    assert_eq!([pair.receive(1, second), pair.receive(1, first)], [Latest, Overtaken]);
    pair.now += LIFETIME * 2;
    assert_eq!(pair.receive(1, third), Unproven);
}

#[test]
fn an_answer_that_was_held_back_does_not_open_the_window_again() {
    let mut pair = Pair::proven();
    pair.now += QUIET_TIME;
    assert_eq!(pair.receive(1, pair.recorded[0]), Duplicate);
    let (_, challenge) = pair.next_reply().unwrap();
    pair.receive(0, challenge);
    let ((_, answer), later) = (pair.next_reply().unwrap(), pair.daemons[0].next_header());
    assert_eq!([later, answer, later].map(|header| pair.receive(1, header)), [Latest, Overtaken, Duplicate]);
}

#[test]
fn a_daemon_that_was_restored_from_a_snapshot_is_proven_again() {
    let mut pair = Pair::proven();
    (0..200).for_each(|_| assert_eq!(pair.send(0), Latest));
    pair.daemons[0].own.counter = 5;
    pair.now += QUIET_TIME;
    assert_eq!(pair.send(0), Duplicate);
    pair.reply();
    assert_eq!(pair.send(0), Latest);
}

#[test]
fn a_flood_of_one_recording_causes_few_challenges_and_cannot_redirect_them() {
    let mut pair = Pair::new();
    let header = pair.daemons[0].next_header();
    pair.receive(1, header);
    let mut challenges = 0;
    for _ in 0..1_000 {
        pair.daemons[1].receive(address(9), &header, LIFETIME, pair.now);
        while let Some((to, _)) = pair.daemons[1].poll_transmit(pair.now) {
            assert_eq!(to.source, address(0));
            challenges += 1;
        }
        pair.now += Duration::from_millis(1);
    }
    assert_eq!(challenges, 1 + RETRY_AFTER.len());
}

#[test]
fn a_header_has_42_bytes() {
    let header = Header { index: 1, counter: 2, recipient: 3, challenge: 4, answer: 5, private_port: 0x0607 };
    let mut bytes = Vec::new();
    header.encode(&mut bytes);
    assert_eq!((bytes.len(), bytes[7], bytes[39], &bytes[40..]), (Header::BYTES, 1, 5, &[6, 7][..]));
    assert_eq!(Header::split(&bytes), Some((header, &[][..])));
    assert_eq!(Header::split(&bytes[1..]), None);
}

#[test]
fn a_header_has_the_bytes_of_the_last_release() {
    let header = Header { index: 1, counter: 2, recipient: 3, challenge: 4, answer: 5, private_port: 6 };
    let mut bytes = Vec::new();
    header.encode(&mut bytes);
    test_support::check_released_bytes("gossip.header", &bytes);
}
