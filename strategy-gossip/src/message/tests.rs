use cluster_sdk::Node;
use proptest::prelude::*;

use super::*;
use crate::etf::write_atom;

#[path = "../../tests/libcluster/mod.rs"]
mod libcluster;

fn encode(message: &Message<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    message.encode(&mut bytes);
    bytes
}

/// libcluster would otherwise connect to a leaving node.
#[test]
fn libcluster_reads_only_its_copy_of_a_heartbeat() {
    let longest = format!("{}@h", "日".repeat(253));
    for name in ["a@h", "app@10.0.0.7", "n1@höst.local", &longest] {
        let heartbeat = Message::of_libcluster(name.parse().unwrap());
        let with = |content| Message { incarnation: Some(1), content, ..heartbeat.clone() };
        let read = |message| libcluster::node_in(&[b"heartbeat::", &*encode(&message)].concat());
        assert_eq!(read(with(Content::ForLibcluster)).as_deref(), Some(name));
        assert_eq!([read(with(heartbeat.content.clone())), read(with(Content::Leave))], [None, None]);
    }
}

/// Unknown keys are skipped, with any value. Every other difference makes a message invalid.
#[test]
fn a_message_with_an_invalid_known_key_is_rejected() {
    let atom = |text: &str| {
        let mut bytes = Vec::new();
        write_atom(&mut bytes, text);
        bytes
    };
    let binary = |content: &[u8]| {
        let mut bytes = Vec::new();
        write_binary(&mut bytes, content);
        bytes
    };
    let name = (&*atom("node"), &*atom("a@b"));
    let leaving = (&*atom("leaving"), &*binary(b"a@b"));
    let incarnation = (&*atom("incarnation"), &*binary(&[0; 8]));
    let is_read = |pairs: &[(&[u8], &[u8])]| {
        let mut bytes = vec![VERSION];
        write_map(&mut bytes, pairs.len());
        for (key, value) in pairs {
            bytes.extend([*key, *value].concat());
        }
        Message::split(&bytes).is_some()
    };
    assert!(is_read(&[name]));
    assert!(is_read(&[(&binary(b"x"), &[104, 1, 106]), (&atom("y"), &[97, 1]), name]));
    assert!(is_read(&[leaving, incarnation]));
    assert!(is_read(&[(&atom("later"), leaving.1), incarnation]), "a message of a later version");
    assert!(!is_read(&[(&atom("later"), &binary(b"no name")), incarnation]));
    assert!(!is_read(&[]));
    assert!(!is_read(&[name, name]));
    assert!(!is_read(&[name, leaving, incarnation]));
    assert!(!is_read(&[leaving]), "a leave message without an incarnation");
    assert!(!is_read(&[(&atom("node"), &atom("no host"))]));
    assert!(!is_read(&[name, (&atom("incarnation"), &binary(b"1"))]));
    assert!(!is_read(&[name, (&atom("cluster"), &binary(&[0xff]))]));
    assert!(!is_read(&[name, (&atom("cluster"), &atom("c"))]));
    assert!(!is_read(&[name, (&atom("record"), &binary(b"junk"))]));
    let page = (&*atom("page"), &*binary(b"a@b"));
    let rest =
        [(&*atom("to"), &*binary(b"")), (&atom("after"), &binary(b"")), (&atom("rest"), &binary(&[0; 4]))];
    let nodes: NodeList = [Node::try_new("c@d").unwrap()].into_iter().collect();
    let nodes = binary(nodes.as_bytes());
    let with_heartbeats = |bytes| {
        let lists = [(&*atom("nodes"), &*nodes), (&atom("heartbeats"), &binary(bytes))];
        is_read(&[&[page], &rest[..], &lists].concat())
    };
    assert!(with_heartbeats(&[0; 14]));
    assert!(!with_heartbeats(&[0; 13]));
    assert!(!with_heartbeats(&[0; 28]), "two heartbeats of one node");
}

fn contents() -> impl Strategy<Value = Content<'static>> {
    let node = ("[a-zé日]{1,60}@[a-z0-9.]{1,30}", prop::option::of("\\PC{0,100}"));
    let node = node.prop_map(|(name, zone)| {
        Node::try_new(&name).unwrap().with_attributes(zone.iter().map(|zone| ("zone", &**zone)))
    });
    let duration = || any::<u32>().prop_map(|ms| Duration::from_millis(ms.into()));
    let last = (any::<[u8; 4]>(), any::<u16>(), duration(), duration());
    let last = last.prop_map(|(from, port, age, interval)| LastHeartbeat {
        from: from.into(),
        port: NonZeroU16::new(port),
        age,
        interval,
    });
    let names = || ("[a-z@]{0,9}", "[a-z@]{0,9}").prop_map(|(to, after)| (Cow::Owned(to), Cow::Owned(after)));
    let page = (names(), prop::collection::btree_map("[a-z]{1,9}@h", last, 0..9), any::<u32>());
    prop_oneof![
        Just(Content::Leave),
        (node, duration(), any::<u32>(), any::<u16>(), any::<bool>()).prop_map(
            |(node, interval, members, port, monitored)| {
                Content::Heartbeat(Heartbeat {
                    node,
                    interval: Some(interval),
                    members,
                    port: NonZeroU16::new(port),
                    monitored,
                    newest: monitored.then(|| members.into()),
                })
            }
        ),
        names().prop_map(|(to, after)| Content::Request(Request { to, after })),
        page.prop_map(|((to, after), listed, rest)| {
            let nodes = listed.keys().map(|name| Node::try_new(name).unwrap()).collect();
            Content::Page(Page { to, after, nodes, heartbeats: listed.into_values().collect(), rest })
        }),
    ]
}

proptest! {
    #[test]
    fn an_encoded_message_is_read_again_unless_it_is_cut_off(
        content in contents(),
        cluster in prop::option::of("\\PC{0,20}"),
        incarnation: u64,
    ) {
        let sender = match &content {
            Content::Heartbeat(heartbeat) => heartbeat.node.name().clone(),
            _ => "a@h".parse().unwrap(),
        };
        let message = Message { sender, cluster: cluster.map(Cow::Owned), incarnation: Some(incarnation), content };
        let bytes = encode(&message);
        let longer = [&*bytes, b"rest"].concat();
        prop_assert_eq!(Message::split(&longer), Some((message, &b"rest"[..])));
        for cut in 0..bytes.len() {
            prop_assert_eq!(Message::split(&bytes[..cut]), None);
        }
    }
}
