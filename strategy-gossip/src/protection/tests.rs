use std::{collections::BTreeMap, fs, path::PathBuf};

use cluster_sdk::Node;
use expect_test::expect;
use proptest::prelude::*;

use super::*;
use crate::message::Sender;

fn fixtures() -> BTreeMap<String, Vec<u8>> {
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures/libcluster");
    let mut files = BTreeMap::new();
    for folder in ["gossip", "gossip-negative"] {
        for entry in fs::read_dir(root.join(folder)).unwrap() {
            let path = entry.unwrap().path();
            if path.extension().is_some_and(|extension| extension == "bin") {
                let name = path.file_stem().unwrap().to_str().unwrap().to_owned();
                files.insert(format!("{folder}/{name}"), fs::read(path).unwrap());
            }
        }
    }
    files
}

fn gossip(secrets: &[&str]) -> Protection {
    Protection::gossip(&secrets.iter().map(ToString::to_string).collect::<Vec<_>>())
}

fn authenticated(secrets: &[&str]) -> Protection {
    Protection::authenticated_gossip(&secrets.iter().map(ToString::to_string).collect::<Vec<_>>())
}

/// Whether the datagram is read as exactly this message.
fn reads(protection: &Protection, datagram: &[u8], message: &Message<'_>) -> bool {
    protection.open(datagram, &mut Vec::new()).is_some_and(|opened| opened.message == *message)
}

/// Returns the name that a receiver with this secret finds in a datagram of libcluster, shortened.
fn name_in(datagram: &[u8], secret: Option<&str>) -> Option<String> {
    let protection = gossip(secret.as_slice());
    let mut buffer = Vec::new();
    let opened = protection.open(datagram, &mut buffer)?;
    let name = opened.message.sender.clone();
    assert_eq!(
        opened,
        Opened { message: Message::of_libcluster(name.as_str(), false).unwrap(), timestamp: None }
    );
    let name = name.as_str();
    let shown = name.replace(&"n".repeat(200), "…").replace(&"日".repeat(245), "…");
    Some(format!("{shown} ({})", name.chars().count()))
}

/// Each datagram contains the name that its README states, for one of the five secrets. With all other
/// secrets, it cannot be read.
#[test]
fn recorded_datagrams_of_libcluster_are_read() {
    let files = fixtures();
    assert_eq!(files.len(), 32);
    let lines = files.into_iter().map(|(name, datagram)| {
        let outcomes = [None, Some("somepassword"), Some("s"), Some(""), Some("pässwörd")]
            .into_iter()
            .filter_map(|secret| Some((secret, name_in(&datagram, secret)?)))
            .map(|(secret, outcome)| match secret {
                None => outcome,
                Some(secret) => format!("{outcome} with {secret:?}"),
            })
            .collect::<Vec<_>>();
        format!("{name}: {}\n", outcomes.join(", "))
    });
    let table: String = lines.collect();
    expect![[r#"
        gossip-negative/accepted-oddity-nil-node: 
        gossip-negative/accepted-oddity-no-at-sign: 
        gossip-negative/ignored-node-is-binary: 
        gossip-negative/ignored-prefix-partial: 
        gossip-negative/ignored-secret-15-bytes: 
        gossip-negative/ignored-secret-bad-prefix: 
        gossip-negative/ignored-secret-iv-only: 
        gossip-negative/ignored-secret-truncated-by-1: 
        gossip-negative/ignored-secret-truncated-by-16: 
        gossip-negative/ignored-string-key: 
        gossip-negative/ignored-tuple-payload: 
        gossip-negative/ignored-wrong-secret: 
        gossip/derived-compressed: 
        gossip/derived-extra-keys: 
        gossip/derived-otp25-cjk: n1@日本.local (11)
        gossip/derived-otp26-atom-utf8-ext-118: …@127.0.0.1 (255)
        gossip/derived-otp26-plain-a@127.0.0.1: a@127.0.0.1 (11)
        gossip/derived-otp26-secret-fixed-iv: a@127.0.0.1 (11) with "somepassword"
        gossip/derived-otp26-utf8-cjk: n1@日本.local (11)
        gossip/derived-otp26-utf8-latin1: n1@höst.local (13)
        gossip/derived-trailing-bytes: 
        gossip/real-plain-210char: …@127.0.0.1 (210)
        gossip/real-plain-255char: …nnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnn@127.0.0.1 (255)
        gossip/real-plain-a@127.0.0.1: a@127.0.0.1 (11)
        gossip/real-plain-a@b.c: a@b.c (5)
        gossip/real-plain-latin1-host: n1@höst.local (13)
        gossip/real-plain-nonode@nohost: nonode@nohost (13)
        gossip/real-secret-empty: a@127.0.0.1 (11) with ""
        gossip/real-secret-s-fullpadblock: a@b.c (5) with "s"
        gossip/real-secret-somepassword-1: a@127.0.0.1 (11) with "somepassword"
        gossip/real-secret-somepassword-2: a@127.0.0.1 (11) with "somepassword"
        gossip/real-secret-utf8: a@127.0.0.1 (11) with "pässwörd"
    "#]]
    .assert_eq(&table);
}

#[test]
fn datagrams_have_the_bytes_of_the_last_release() {
    let node = Node::try_new("a@h").unwrap().address("10.0.0.1:80").attribute("zone", "eu");
    let node = node.with_leaving().with_failure("status 500");
    let sender =
        Sender { interval_ms: 5_000, is_monitored: true, is_alone: false, detector: Some((7950, "lan")) };
    for (kind, content) in [
        ("alive", Content::Heartbeat(node, Some(sender))),
        ("leaving", Content::Leave),
        ("listening", Content::Listening(sender)),
    ] {
        let sender = "a@h".parse().unwrap();
        let message = Message { sender, cluster: Some("shop"), incarnation: Some(7), content };
        for (name, protection) in [
            ("plain", gossip(&[])),
            ("encrypted", gossip(&["secret"])),
            ("authenticated", authenticated(&["secret"])),
        ] {
            let datagram = protection.seal(&message, 1);
            test_support::check_released_bytes(&format!("gossip.{name}.{kind}"), &datagram);
            assert!(reads(&protection, &datagram, &message), "{name} {kind}");
        }
    }
}

fn heartbeat(zone: &str) -> Message<'static> {
    let node = Node::try_new("a@10.0.0.2").unwrap().attribute("zone", zone);
    let content = Content::Heartbeat(node, Some(Sender::default()));
    Message { sender: "a@10.0.0.2".parse().unwrap(), cluster: Some("blue"), incarnation: Some(5), content }
}

/// All other datagrams give the same result.
#[test]
fn only_a_complete_message_with_a_correct_padding_is_read() {
    const BLOCK_BYTES: usize = 16;
    let plain = gossip(&[]).seal(&heartbeat("eu"), 0);
    let missing = BLOCK_BYTES - plain.len() % BLOCK_BYTES;
    assert!((2..BLOCK_BYTES).contains(&missing), "{missing}");
    let protection = gossip(&["s"]);
    let padding = |byte: u8, length: usize| [&*plain, &vec![byte; length]].concat();
    let right = u8::try_from(missing).unwrap();
    let read = |blocks: &[u8]| {
        assert!(blocks.len().is_multiple_of(BLOCK_BYTES));
        let mut encrypted = Cipher::new("s").encrypt(blocks, 0);
        // Remove the padding that `encrypt` adds.
        encrypted.truncate(BLOCK_BYTES + blocks.len());
        protection.open(&encrypted, &mut Vec::new()).is_some()
    };

    assert!(read(&padding(right, missing)));
    for byte in (0..=255).filter(|byte| *byte != right) {
        assert!(!read(&padding(byte, missing)), "a padding of bytes {byte}");
        let mut last_byte = padding(right, missing);
        *last_byte.last_mut().unwrap() = byte;
        assert!(!read(&last_byte), "a padding that ends with {byte}");
    }
    assert!(!read(&padding(right, missing + BLOCK_BYTES)), "more padding than a block");
    // A correct padding, but a wrong content.
    let mut trailing = padding(0, missing - 1);
    trailing.push(1);
    assert!(!read(&trailing), "a byte after the message");
    let mut other_prefix = padding(right, missing);
    other_prefix[0] ^= 1;
    assert!(!read(&other_prefix), "another prefix");
}

#[test]
fn a_datagram_is_read_only_at_its_own_length() {
    for protection in [gossip(&[]), gossip(&["s"]), authenticated(&["s"])] {
        let datagram = protection.seal(&heartbeat("eu"), 0);
        for length in 0..datagram.len() * 2 {
            let resized: Vec<_> = datagram.iter().copied().cycle().take(length).collect();
            assert_eq!(protection.open(&resized, &mut Vec::new()).is_some(), length == datagram.len());
        }
    }
}

#[test]
fn no_message_is_larger_than_a_datagram() {
    let read = |length: usize| {
        let plain = gossip(&[]);
        let datagram = plain.seal(&heartbeat(&"x".repeat(length)), 0);
        (datagram.len(), reads(&plain, &datagram, &heartbeat(&"x".repeat(length))))
    };
    let fits = 1_000 + DATAGRAM_BYTES_MAX - read(1_000).0;
    assert_eq!(read(fits), (DATAGRAM_BYTES_MAX, true));
    assert_eq!(read(fits + 1), (DATAGRAM_BYTES_MAX + 1, false));

    // `term_to_binary(#{node => 'a@127.0.0.1', …}, [compressed])` could be larger after decompression.
    let compressed = &fixtures()["gossip/derived-compressed"];
    assert_eq!(compressed[LIBCLUSTER_PREFIX.len()..][..2], [131, 80]);
    assert!(gossip(&[]).open(compressed, &mut Vec::new()).is_none());
}

/// While a secret is being replaced, nodes with the old secret, with both and with the new one can read each
/// other's messages.
#[test]
fn all_secrets_are_read_and_the_first_one_is_used() {
    let message = heartbeat("eu");
    for new in [gossip, authenticated] {
        let steps = [new(&["old"]), new(&["old", "new"]), new(&["new", "old"]), new(&["new"])];
        for (sender, receivers) in [(0, 0..=2), (1, 0..=2), (2, 1..=3), (3, 1..=3)] {
            let datagram = steps[sender].seal(&message, 1);
            for (at, receiver) in steps.iter().enumerate() {
                assert_eq!(reads(receiver, &datagram, &message), receivers.contains(&at), "{sender} to {at}");
            }
        }
    }
}

#[test]
fn libcluster_accepts_the_copy_of_a_heartbeat_and_daemons_ignore_it() {
    let (protection, mut buffer) = (authenticated(&["s"]), Vec::new());
    let copy = Message::of_libcluster("a@10.0.0.2", true).unwrap();
    let datagram = protection.seal(&copy, 1_797_487_500_000);
    assert_eq!(Format::of(&datagram), Format::Authenticated);
    AuthenticatedCipher::new("s").of(Prefix::Libcluster).open(&datagram, &mut buffer).unwrap();
    assert_eq!(buffer, [&1_797_487_500_000_u64.to_be_bytes(), &b"a@10.0.0.2"[..]].concat());
    assert!(reads(&protection, &datagram, &copy));
}

proptest! {
    #[test]
    fn only_the_same_protection_reads_a_message(zone in "\\PC{0,200}", secret in ".{0,20}", timestamp: u64) {
        let (message, other) = (heartbeat(&zone), secret.clone() + "x");
        let protections = [
            gossip(&[]),
            gossip(&[&secret]),
            gossip(&[&other]),
            authenticated(&[&secret]),
            authenticated(&[&other]),
        ];
        for (at, sender) in protections.iter().enumerate() {
            let datagram = sender.seal(&message, timestamp);
            for (to, receiver) in protections.iter().enumerate() {
                prop_assert_eq!(reads(receiver, &datagram, &message), at == to);
            }
        }
    }

    #[test]
    fn random_bytes_are_not_read(junk in prop::collection::vec(any::<u8>(), 0..300), is_prefixed: bool) {
        let prefix = if is_prefixed { LIBCLUSTER_PREFIX } else { &[] };
        let plain = [prefix, &junk].concat();
        let prefix = if is_prefixed { &b"CHAG\x03"[..] } else { b"LCAG\x01" };
        for protection in [gossip(&[]), gossip(&["s"]), authenticated(&["s"])] {
            for datagram in [&plain, &Cipher::new("s").encrypt(&plain, 0), &[prefix, &junk].concat()] {
                prop_assert!(protection.open(datagram, &mut Vec::new()).is_none());
            }
        }
    }
}
