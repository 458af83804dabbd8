use std::{collections::BTreeMap, fs, path::PathBuf};

use proptest::prelude::*;

use super::*;

fn recordings() -> BTreeMap<String, Vec<u8>> {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/libcluster/epmd");
    let files = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    files
        .map(|path| (path.file_stem().unwrap().to_str().unwrap().to_owned(), fs::read(&path).unwrap()))
        .collect()
}

fn recording(name: &str) -> Vec<u8> {
    recordings().remove(name).unwrap_or_else(|| panic!("no recording {name}"))
}

/// Describes a response. The first byte decides about the parser.
fn outcome(answer: &[u8]) -> String {
    match answer.first() {
        Some(0) => format!("{:?}", parse_names_response(answer)),
        _ => format!("{:?}", parse_port_response(answer)),
    }
}

/// The expected values are those in the README of the recordings.
#[test]
fn parses_recorded_responses() {
    let recordings = recordings();
    assert_eq!(recordings.len(), 30);
    let fxa = "Ok(Some(Registered(Registered { port: 44881, kind: Visible, alive: [102, 120, 97] })))";
    for (name, expected) in [
        ("beam-port-please2-fxb", fxa.replace("44881", "36579").replace("97", "98").as_str()),
        ("dump-empty", r#"Err(Line("old/unused name <iv>, port = 43315, fd = 5"))"#),
        ("kill-refused-while-names-live", "Err(UnexpectedTag(78))"),
        ("names-empty", "Ok([])"),
        (
            "names-two-nodes",
            r#"Ok([NodeEntry { alive: "fxb", port: 33089 }, NodeEntry { alive: "fxa", port: 44881 }])"#,
        ),
        ("port-please2-fxa", fxa),
        ("port-please2-fxb", &fxa.replace("44881", "33089").replace("97", "98")),
        ("port-please2-unknown", "Ok(Some(NotRegistered))"),
        ("stop-refused", "Ok(None)"),
        ("unknown-request-Q", "Ok(None)"),
    ] {
        assert_eq!(outcome(&recordings[&format!("{name}.resp")]), expected, "{name}");
    }
}

/// The recordings contain the requests of real nodes.
#[test]
fn encodes_requests_like_real_nodes() {
    for (name, request) in [
        ("beam-port-please2-fxb", encode_port_request("fxb").unwrap()),
        ("port-please2-fxa", encode_port_request("fxa").unwrap()),
        ("port-please2-fxb", encode_port_request("fxb").unwrap()),
        ("port-please2-unknown", encode_port_request("nosuch").unwrap()),
        ("names-empty", encode_names_request()),
        ("names-two-nodes", encode_names_request()),
    ] {
        assert_eq!(request, recording(&format!("{name}.req")), "{name}");
    }
    let too_long = "n".repeat(ALIVE_BYTES_MAX + 1);
    for name in ["", &too_long] {
        assert_eq!(encode_port_request(name), Err(EpmdMessageError::NameLength(name.len())));
    }
}

/// An incomplete response is never treated as a complete one.
#[test]
fn an_incomplete_response_needs_more_bytes() {
    for (name, answer) in recordings() {
        let Some(name) = name.strip_suffix(".resp") else { continue };
        for end in 0..answer.len() {
            let cut = &answer[..end];
            if name.starts_with("port") || name.starts_with("beam-port") {
                assert_eq!(parse_port_response(cut), Ok(None), "{name} {end}");
            }
        }
    }
}

/// Two cases cannot be detected: an end between two lines, and an end within the last number.
#[test]
fn an_incomplete_list_of_names_is_an_error() {
    let answer = recording("names-two-nodes.resp");
    let errors = (0..answer.len()).filter(|end| parse_names_response(&answer[..*end]).is_err()).count();
    // Complete are: no line, and each line with one to five digits of the port, with or without the line
    // break.
    assert_eq!(answer.len() - errors, 1 + 6 + 5);
    assert_eq!(parse_names_response(&answer[..3]), Err(EpmdMessageError::Truncated));
}

/// The error contains only the beginning of a long line.
#[test]
fn ignores_white_space_and_reports_invalid_lines() {
    let parse = |text: &str| parse_names_response(format!("\0\0\x11\x11{text}").as_bytes());
    let name = |alive: &str, port| NodeEntry { alive: alive.to_owned(), port };
    assert_eq!(parse("\n\r\n  \n"), Ok(Vec::new()));
    assert_eq!(parse("name a at port 1\r\n\nname é at port 65535"), Ok(vec![name("a", 1), name("é", 65535)]));
    assert_eq!(parse("name at port 1 at port 2\n"), Ok(vec![name("at port 1", 2)]));
    for bad in
        ["name a at port", "name a at port 65536", "name a at port -1", "name  at port 1", "a at port 1"]
    {
        assert_eq!(parse(&format!("name b at port 1\n{bad}\n")), Err(EpmdMessageError::Line(bad.to_owned())));
    }
    let long = format!("{:?}", parse(&"x".repeat(100_000)).unwrap_err());
    assert!(long.len() < 100, "{long}");
    assert_eq!(
        parse_names_response(b"\0\0\x11\x11name \xff at port 1\n").unwrap_err().to_string(),
        "the line \"name \u{fffd} at port 1\" is not of the form \"name NAME at port PORT\""
    );
}

proptest! {
    /// The bytes follow the first bytes of each response.
    #[test]
    fn no_bytes_cause_a_panic(mut bytes in proptest::collection::vec(any::<u8>(), 0..200), first in 0_usize..8) {
        let begin: [&[u8]; 8] =
            [b"", b"w", b"w\0", b"v\0", b"y\0", b"\0\0\x11\x11", b"\0\0\x11\x11name ", b"\0\0\x11\x11name a at port "];
        let mut answer = begin[first].to_vec();
        answer.append(&mut bytes);
        drop((parse_port_response(&answer), parse_names_response(&answer)));
    }

    #[test]
    fn parses_each_registration(port: u16, kind: u8, alive in "[a-z]{1,255}") {
        let mut answer = b"w\0".to_vec();
        answer.extend(port.to_be_bytes());
        answer.extend([kind, 0, 0, 6, 0, 5, 0, u8::try_from(alive.len()).unwrap()]);
        answer.extend(alive.as_bytes());
        answer.extend([0, 0]);
        let Ok(Some(PortResponse::Registered(node))) = parse_port_response(&answer) else { panic!("{answer:?}") };
        prop_assert_eq!((node.port, node.kind == NodeKind::Hidden), (port, kind == b'H'));
        prop_assert_eq!(node.alive, alive.into_bytes());
    }
}
