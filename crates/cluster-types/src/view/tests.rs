use proptest::{
    collection::vec,
    prelude::{ProptestConfig, any, proptest},
};

use super::{LIST_BYTES_MAX, NodeList};
use crate::node::{NODE_BYTES_MAX, Node};

fn node(name: &str, zone: &str) -> Node {
    Node::try_new(&format!("{name}@h")).unwrap().attribute("zone", zone)
}

fn encoded<'a>(nodes: impl IntoIterator<Item = (&'a str, &'a str)>) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (name, zone) in nodes {
        node(name, zone).encode(&mut bytes);
    }
    bytes
}

fn contents(list: &NodeList) -> Vec<Node> {
    list.iter().map(|record| record.to_node().unwrap()).collect()
}

#[test]
fn lists_are_sorted_and_keep_the_last_node_of_each_name() {
    let given = [("b", "1"), ("a", "1"), ("b", "2"), ("a", "2"), ("c", "1")];
    let expected = [node("a", "2"), node("b", "2"), node("c", "1")];
    assert_eq!(contents(&NodeList::parse(encoded(given)).unwrap()), expected);
    let collected: NodeList = given.iter().map(|(name, zone)| node(name, zone)).collect();
    assert_eq!(contents(&collected), expected);
    assert_eq!(collected, NodeList::parse(encoded([("a", "2"), ("b", "2"), ("c", "1")])).unwrap());
}

/// Consul 1.7.3 lists an instance that has crashed until it is deregistered, next to its successor.
#[test]
fn a_ready_node_is_preferred_and_only_ready_nodes_conflict() {
    let given = [
        node("a", "new"),
        node("a", "crashed").with_not_ready(),
        node("a", "old").with_leaving(),
        node("b", "1"),
        node("b", "1"),
        node("b", "2"),
        node("c", "starting").with_not_ready(),
        node("c", "old").with_leaving(),
    ];
    let sent: NodeList = given.into_iter().collect();
    for list in [NodeList::parse(sent.as_bytes().to_vec()).unwrap(), sent] {
        assert_eq!(
            contents(&list),
            [node("a", "new"), node("b", "2"), node("c", "starting").with_not_ready()]
        );
        assert_eq!(list.conflicts(), &[("b@h".parse().unwrap(), 3)].into());
    }
}

/// Otherwise, one large node would empty the list, and all members would be removed. The receiver rejects the
/// list with an error.
#[test]
fn a_node_that_is_too_large_stays_in_the_list() {
    let large = node("b", &"x".repeat(NODE_BYTES_MAX));
    let list: NodeList = [node("a", "1"), large, node("c", "1")].into_iter().collect();
    assert_eq!(list.len(), 3);
    let errors: Vec<_> = list.iter().filter_map(|record| record.to_node().err()).collect();
    assert_eq!(errors.len(), 1, "{errors:?}");
    let parsed = NodeList::parse(list.as_bytes().to_vec()).unwrap_err();
    assert_eq!(parsed.to_string(), "record at byte 18 has 16397 bytes: the maximum is 16384");
}

#[test]
fn malformed_lists_are_rejected() {
    let whole = encoded([("a", "1"), ("b", "2")]);
    let cut = whole.get(..whole.len() - 1).unwrap().to_vec();
    assert_eq!(
        NodeList::parse(cut).unwrap_err().to_string(),
        "record at byte 18 is cut off or has a wrong length"
    );
    let long = NodeList::parse(vec![0; LIST_BYTES_MAX + 1]).unwrap_err();
    assert_eq!(long.to_string(), "list has 1073741825 bytes: the maximum is 1073741824");
    let not_utf8 = NodeList::parse(vec![7, 0, 0, 0, 5, 0, b'a', b'@', 0xff, b'h', b'h']).unwrap();
    assert_eq!(
        not_utf8.iter().next().unwrap().to_node().unwrap_err().to_string(),
        "node name \"a@\u{fffd}hh\" has white space or a control character"
    );
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1_000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn random_bytes_do_not_panic(
        mut bytes in vec(any::<u8>(), 0..64),
        flips in vec((any::<proptest::sample::Index>(), any::<u8>()), 0..3),
    ) {
        drop(NodeList::parse(bytes.clone()));
        bytes = encoded([("a", "1"), ("b", "2"), ("c", "")]);
        for (place, byte) in flips {
            *place.get_mut(&mut bytes) = byte;
        }
        if let Ok(list) = NodeList::parse(bytes) {
            for record in list.iter() { drop(record.to_node()); }
            let same = NodeList::parse(list.as_bytes().to_vec()).unwrap();
            assert_eq!(same, list);
        }
    }
}
