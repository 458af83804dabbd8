use proptest::prelude::*;

use super::*;

#[path = "../../tests/libcluster/wire_format.rs"]
mod libcluster;

fn message(name: &str, content: Content<'static>) -> Message<'static> {
    Message { sender: name.parse().unwrap(), cluster: Some("shop"), incarnation: Some(1), content }
}

/// libcluster would otherwise connect to a leaving node.
#[test]
fn libcluster_reads_only_its_copy_of_a_heartbeat() {
    let longest = format!("{}@h", "日".repeat(253));
    for name in ["a@h", "app@10.0.0.7", "n1@höst.local", &longest] {
        let copy = message(name, Content::ForLibcluster).encode();
        assert_eq!(libcluster::node_in(&copy).as_deref(), Some(name));
        assert_eq!(Message::split(&copy).unwrap().0.content, Content::ForLibcluster);

        let heartbeat = Content::Heartbeat(Node::try_new(name).unwrap(), Some(Sender::default()));
        for content in [heartbeat, Content::Leave, Content::Listening(Sender::default())] {
            assert!(!message(name, content).encode().starts_with(b"heartbeat::"));
        }
    }
}

#[test]
fn unknown_fields_and_kinds_of_a_later_version_are_skipped() {
    // {0: 7, 1: "a@h", 3: 1, 4: h'', 99: [1, 2]}
    let later = [DAEMON_PREFIX, b"\xa5\x00\x07\x01\x63a@h\x03\x01\x04\x40\x18\x63\x82\x01\x02"].concat();
    let (message, rest) = Message::split(&later).unwrap();
    assert_eq!((message.sender.as_str(), message.content, rest), ("a@h", Content::Unknown, &[][..]));
}

#[test]
fn a_message_of_a_daemon_needs_an_incarnation() {
    let leave = Message { incarnation: None, ..message("a@h", Content::Leave) };
    assert_eq!(Message::split(&leave.encode()), None);
}

proptest! {
    #[test]
    fn an_encoded_message_is_read_again_unless_it_is_cut_off(
        name in "[a-zé日]{1,60}@[a-z0-9.]{1,30}",
        zone in "\\PC{0,100}",
        kind in 0..3_usize,
        (interval_ms, is_monitored, is_alone, port) in any::<(u32, bool, bool, Option<u16>)>(),
    ) {
        let sender = Sender { interval_ms, is_monitored, is_alone, detector: port.map(|port| (port, "lan")) };
        let node = Node::try_new(&name).unwrap().attribute("zone", &zone);
        let contents = [Content::Heartbeat(node, Some(sender)), Content::Listening(sender), Content::Leave];
        let message = message(&name, contents[kind].clone());
        let bytes = message.encode();
        let longer = [&*bytes, b"rest"].concat();
        prop_assert_eq!(Message::split(&longer), Some((message, &b"rest"[..])));
        for cut in 0..bytes.len() {
            prop_assert_eq!(Message::split(&bytes[..cut]), None);
        }
    }
}
