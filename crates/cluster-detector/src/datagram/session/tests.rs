use std::net::Ipv4Addr;

use super::*;

/// Two daemons, and a recording of all datagrams with their receivers.
struct Pair {
    daemons: [Sessions; 2],
    recorded: Vec<(usize, Vec<u8>)>,
    now: Instant,
    starts: u64,
}

fn address(daemon: usize) -> PeerAddress {
    PeerAddress::udp((Ipv4Addr::new(10, 0, 0, u8::try_from(daemon).unwrap()), 7950).into())
}

fn sessions(cluster: &str, secrets: &[&str], seed: u64) -> Sessions {
    let mut sessions = Sessions::new(cluster, 7950, seed);
    sessions.set_secrets(secrets);
    sessions
}

impl Pair {
    #[expect(clippy::disallowed_methods, reason = "the first instant has to come from a clock")]
    fn new() -> Self {
        let daemons = [0, 1].map(|seed| sessions("shop", &["s"], seed));
        Self { daemons, recorded: Vec::new(), now: Instant::now(), starts: 2 }
    }

    fn restart(&mut self, daemon: usize) {
        self.starts += 1;
        self.daemons[daemon] = sessions("shop", &["s"], self.starts);
    }

    fn send(&mut self, from: usize, text: &str) {
        self.now += RETRY_AFTER;
        self.daemons[from].send(address(1 - from), text.as_bytes(), self.now);
    }

    /// Returns the datagram of a message, which the network has not delivered.
    fn seal(&mut self, text: &str) -> Vec<u8> {
        self.send(0, text);
        self.poll(0).unwrap()
    }

    /// Returns a daemon's next datagram, as its spare socket sends it.
    fn poll(&mut self, from: usize) -> Option<Vec<u8>> {
        let transmit = self.daemons[from].poll_transmit()?;
        self.daemons[from].for_spare(transmit)
    }

    /// Passes a datagram to a daemon. It comes from a spare socket.
    fn receive(&mut self, to: usize, datagram: &[u8]) -> Result<Option<String>, Rejection> {
        let from = PeerAddress::udp((address(1 - to).address.ip(), 40_000).into());
        let Received::Message(source, message) = self.daemons[to].receive(from, datagram, self.now)? else {
            return Ok(None);
        };
        assert_eq!(source, address(1 - to));
        Ok(Some(String::from_utf8(message).unwrap()))
    }

    /// Delivers all datagrams, and returns their messages.
    fn deliver(&mut self) -> Vec<String> {
        let mut messages = Vec::new();
        while let Some((to, datagram)) = (0..2).find_map(|from| Some((1 - from, self.poll(from)?))) {
            messages.extend(self.receive(to, &datagram).ok().flatten());
            self.recorded.push((to, datagram));
        }
        messages
    }

    /// Whether messages arrive in both directions, at the latest with the second attempt.
    fn is_connected(&mut self) -> bool {
        (0..2).all(|from| {
            (0..2).any(|_| {
                self.send(from, "test");
                !self.deliver().is_empty()
            })
        })
    }
}

#[test]
fn messages_wait_for_the_handshake_and_need_one_datagram_afterwards() {
    let mut pair = Pair::new();
    pair.seal("a");
    pair.send(0, "b");
    assert_eq!(pair.deliver(), ["a", "b"], "the second message repeats the lost initiation");
    pair.recorded.clear();
    pair.send(1, "c");
    assert_eq!((pair.deliver(), pair.recorded.len()), (vec!["c".to_owned()], 1));
}

#[test]
fn two_daemons_that_begin_at_the_same_time_complete_one_handshake() {
    let mut pair = Pair::new();
    for from in 0..2 {
        pair.daemons[from].send(address(1 - from), b"hello", pair.now);
    }

    // Unlike `Pair::deliver`, this uses the daemons' own ports, by which they recognize each other's initiations.
    let mut results = Vec::new();
    while let Some((from, Transmit { datagram, .. })) =
        (0..2).find_map(|from| Some((from, pair.daemons[from].poll_transmit()?)))
    {
        results.push(pair.daemons[1 - from].receive(address(from), &datagram, pair.now).unwrap());
    }
    assert_eq!(results.iter().filter(|it| matches!(it, Received::Message(..))).count(), 2);
    assert_eq!(results.len(), 5, "two initiations, one response, and the two messages");
}

#[test]
fn recorded_datagrams_have_no_effect_also_after_a_restart_of_either_daemon() {
    let mut pair = Pair::new();
    for restarted in [&[][..], &[0], &[1], &[0, 1]] {
        for daemon in restarted {
            pair.restart(*daemon);
        }
        // Each datagram goes to its receiver, and back to its sender.
        for (to, datagram) in pair.recorded.clone().iter().flat_map(|(_, it)| [(0, it), (1, it)]) {
            assert_eq!(pair.receive(to, datagram).ok().flatten(), None);
            assert_eq!(pair.deliver(), [""; 0]);
        }
        assert!(pair.is_connected());
    }
}

#[test]
fn a_daemon_that_has_restarted_receives_again_without_sending_a_message() {
    let mut pair = Pair::new();
    assert!(pair.is_connected());
    pair.restart(1);
    let lost = pair.seal("lost");
    assert_eq!(pair.receive(1, &lost), Err(Rejection::UnknownSession));
    pair.deliver();
    assert!(pair.recorded.last().unwrap().1.len() < lost.len(), "a reset amplifies no traffic");
    pair.send(0, "next");
    assert_eq!(pair.deliver(), ["next"]);
}

#[test]
fn a_daemon_that_was_restored_from_a_snapshot_gets_a_new_session() {
    let mut pair = Pair::new();
    (0..20).for_each(|_| assert!(pair.is_connected()));
    pair.daemons[0].established.values_mut().for_each(|session| session.counter = 3);
    assert!(pair.is_connected());
}

#[test]
fn a_needless_reset_costs_one_handshake_and_no_message() {
    let mut pair = Pair::new();
    assert!(pair.is_connected());
    let id = pair.daemons[0].routes[&address(1)].current;
    assert_eq!(pair.receive(0, &header(RESET, id)), Ok(None));
    pair.recorded.clear();
    for _ in 0..5 {
        pair.daemons[0].retain([address(1)], pair.now);
        pair.deliver();
        pair.send(1, "heartbeat");
        assert_eq!(pair.deliver(), ["heartbeat"]);
    }
    assert_eq!(pair.recorded.len(), 5 + 2);
}

#[test]
fn each_of_the_last_128_datagrams_is_accepted_once_in_any_order() {
    let mut pair = Pair::new();
    assert!(pair.is_connected());
    let datagrams: Vec<_> = (0..129).map(|_| pair.seal("m")).collect();
    for datagram in datagrams[1..].iter().rev() {
        assert_eq!(pair.receive(1, datagram), Ok(Some("m".to_owned())));
    }
    assert!(datagrams.iter().all(|datagram| pair.receive(1, datagram) == Err(Rejection::Duplicate)));
}

#[test]
fn damaged_datagrams_have_no_effect_and_do_not_block_the_original() {
    let mut pair = Pair::new();
    pair.send(0, "m");
    // The initiation, the response and the message.
    for (from, expected) in [(0, None), (1, None), (0, Some("m".to_owned()))] {
        let datagram = pair.poll(from).unwrap();
        for index in 0..datagram.len() {
            assert!(pair.receive(1 - from, &datagram[..index]).is_err());
            // The highest bit is where the kind has its spare flag.
            for bit in [0x40, 0x80] {
                let mut changed = datagram.clone();
                changed[index] ^= bit;
                assert!(pair.receive(1 - from, &changed).is_err(), "byte {index} of {datagram:02x?}");
            }
        }
        pair.daemons[1 - from].transmits.clear();
        assert_eq!(pair.receive(1 - from, &datagram), Ok(expected));
    }
}

#[test]
fn another_secret_or_cluster_has_no_session() {
    for other in [sessions("shop", &["other"], 5), sessions("blog", &["s"], 5)] {
        let mut pair = Pair::new();
        pair.daemons[1] = other;
        let initiation = pair.seal("m");
        assert_eq!(pair.receive(1, &initiation), Err(Rejection::Unreadable));
        assert!(pair.daemons[1].poll_transmit().is_none());
    }
}

#[test]
fn a_secret_can_be_replaced_and_a_removed_one_ends_its_sessions() {
    let mut pair = Pair::new();
    assert!(pair.is_connected());
    for secrets in [&["s", "new"][..], &["new", "s"], &["new"]] {
        for daemon in 0..2 {
            pair.daemons[daemon].set_secrets(secrets);
            assert!(pair.is_connected(), "{secrets:?}");
        }
    }
    pair.daemons[0].set_secrets(&["third"]);
    assert!(!pair.is_connected());

    pair.daemons[1].set_secrets(&["third"]);
    pair.daemons[0].retain([address(1)], pair.now + RETRY_AFTER);
    pair.deliver();
    let datagram = pair.seal("leave");
    assert_eq!(pair.receive(1, &datagram), Ok(Some("leave".to_owned())));
}

#[test]
fn idle_sessions_stay_only_for_the_given_addresses_also_if_both_sides_began_one() {
    let mut pair = Pair::new();
    (0..2).for_each(|from| pair.send(from, "ping"));
    let initiations = [0, 1].map(|from| pair.poll(from).unwrap());
    (0..2).for_each(|from| assert_eq!(pair.receive(1 - from, &initiations[from]), Ok(None)));
    assert_eq!(pair.deliver(), ["ping", "ping"]);
    pair.now += Duration::from_hours(1);
    for daemon in 0..2 {
        pair.daemons[daemon].retain([address(1 - daemon)], pair.now);
    }
    let datagram = pair.seal("leave");
    assert_eq!(pair.receive(1, &datagram), Ok(Some("leave".to_owned())));
    pair.daemons[0].retain([], pair.now + IDLE_AFTER);
    assert!(pair.daemons[0].established.is_empty() && pair.daemons[0].routes.is_empty());
}

#[test]
#[ignore = "make test-long"]
fn long_silent_addresses_and_recorded_initiations_fill_no_memory_and_block_no_session() {
    let mut pair = Pair::new();
    assert!(pair.is_connected());
    for port in 0..u16::try_from(HANDSHAKES_MAX + 10).unwrap() {
        let absent = PeerAddress::udp((Ipv4Addr::new(10, 1, 0, 1), port).into());
        for daemon in &mut pair.daemons {
            daemon.send(absent, b"ping", pair.now);
        }
        let initiation = pair.poll(0).unwrap();
        assert_eq!(pair.receive(1, &initiation), Ok(None));
    }
    let Sessions { initiated, initiated_to, responded, responses, transmits, .. } = &mut pair.daemons[1];
    assert_eq!([initiated.len(), initiated_to.len(), responded.len(), responses.len()], [HANDSHAKES_MAX; 4]);
    transmits.clear();
    assert!(pair.is_connected());
    pair.restart(0);
    assert!(pair.is_connected());
}

#[test]
fn answers_go_to_the_source_and_count_for_the_address_that_was_dialled() {
    let mut pair = Pair::new();
    let translated = PeerAddress::udp((Ipv4Addr::new(192, 0, 2, 1), 40_000).into());
    pair.send(0, "ping");
    let mut pass = |from: usize| {
        let Transmit { to, datagram, .. } = pair.daemons[from].poll_transmit().unwrap();
        let received = pair.daemons[1 - from].receive(translated, &datagram, pair.now).unwrap();
        let Received::Message(source, message) = received else { return (to, None) };
        pair.daemons[1 - from].send(source, b"ack", pair.now);
        (to, Some((source, datagram.len() - message.len())))
    };
    assert_eq!([pass(0), pass(1)], [(address(1), None), (translated, None)]);
    assert_eq!(pass(0), (address(1), Some((translated, Sessions::OVERHEAD_BYTES))));
    assert_eq!(pass(1), (translated, Some((address(1), Sessions::OVERHEAD_BYTES))));
}

#[test]
fn answers_follow_a_daemon_that_moves_and_its_old_address_gets_a_new_handshake() {
    let mut pair = Pair::new();
    assert!(pair.is_connected());
    pair.send(1, "moved");
    let datagram = pair.poll(1).unwrap();
    let received = pair.daemons[0].receive(address(9), &datagram, pair.now);
    assert_eq!(received, Ok(Received::Message(address(9), b"moved".to_vec())));
    pair.send(0, "ping");
    let mut sent = std::iter::from_fn(|| pair.daemons[0].poll_transmit());
    assert!(sent.any(|it| it.to == address(1) && split(&it.datagram).unwrap().0 == INITIATION));
}

#[test]
fn a_copy_of_an_initiation_receives_the_same_response() {
    let mut pair = Pair::new();
    let initiation = pair.seal("m");
    let [first, second] = [(); 2].map(|()| {
        assert_eq!(pair.receive(1, &initiation), Ok(None));
        pair.poll(1).unwrap()
    });
    assert_eq!(first, second);
}

#[test]
fn daemons_need_a_common_protocol_version_and_both_name_that_of_the_other() {
    for (protocol_min, protocol_max, fits) in [(3, 3, false), (3, 4, true), (4, 6, true), (5, 6, false)] {
        let peer = Version { protocol_min, protocol_max, program: Some("9.0.0".to_owned()) };
        let mut pair = Pair::new();
        pair.daemons[1] = Sessions { version: peer.clone(), ..sessions("shop", &["s"], 5) };
        assert_eq!(pair.is_connected(), fits);
        for (daemon, other) in [(0, &peer), (1, &Version::current())] {
            let (sessions, at) = (&pair.daemons[daemon], address(1 - daemon).address);
            assert_eq!(sessions.version(at), fits.then_some(other));
            assert_eq!(sessions.unsupported().next(), (!fits).then_some((at, other)));
        }
    }
}

#[test]
fn a_handshake_may_have_further_fields() {
    // {0: 7950, 9: "x", 1: {9: true, 0: 3, 1: 4}}
    let payload = [0xa3, 0, 0x19, 0x1f, 0x0e, 9, 0x61, b'x', 1, 0xa3, 9, 0xf5, 0, 3, 1, 4];
    let (mut pair, mut message) = (Pair::new(), [0; 100]);
    let mut state = pair.daemons[0].handshake(1, &pair.daemons[0].keys[0], true).unwrap();
    let bytes = state.write_message(&payload, &mut message).unwrap();
    let signed = [&header(INITIATION, 1), &message[..bytes]].concat();
    let mac = hmac::sign(&mac_key(&pair.daemons[0].keys[0]), &signed);
    assert_eq!(pair.receive(1, &[&signed, mac.as_ref()].concat()), Ok(None));
}

#[test]
fn a_session_has_the_bytes_of_the_last_release() {
    let mut pair = Pair::new();
    let released = Version { protocol_min: 3, protocol_max: 4, program: Some("0.3.0".to_owned()) };
    assert!(Version::current().supports(&released));
    for (daemon, number) in pair.daemons.iter_mut().zip([10, 20]) {
        (daemon.ephemeral_key, daemon.next_id) = (Some([number; 32]), number.into());
        daemon.version = released.clone();
    }

    pair.send(0, "request");
    for (from, name) in [(0, "initiation"), (1, "response"), (0, "request"), (1, "answer")] {
        if name == "answer" {
            pair.send(1, "answer");
        }
        let datagram = pair.daemons[from].poll_transmit().unwrap().datagram;
        test_support::check_released_bytes(&format!("session.{name}"), &datagram);
        pair.daemons[1 - from].receive(address(from), &datagram, pair.now).unwrap();
    }

    pair.restart(1);
    pair.send(0, "lost");
    pair.deliver();
    for ((_, datagram), name) in pair.recorded.iter().zip(["spare", "reset"]) {
        test_support::check_released_bytes(&format!("session.{name}"), datagram);
    }
}
