use proptest::prelude::*;

use super::*;

fn encoded(term: &Term) -> Vec<u8> {
    let mut bytes = Vec::new();
    term.encode_versioned(&mut bytes);
    bytes
}

#[track_caller]
fn decoded(bytes: &[u8]) -> Term {
    let (term, rest) = decode(bytes).unwrap();
    assert!(rest.is_empty(), "{rest:?} is left");
    term
}

fn terms() -> impl Strategy<Value = Term> {
    let leaf = prop_oneof![
        "\\PC{0,80}".prop_map(Term::Atom),
        any::<i32>().prop_map(Term::Integer),
        prop::collection::vec(any::<u8>(), 1..300).prop_map(Term::Text),
        ("[a-z]{1,9}@h", any::<u32>(), any::<u32>(), any::<u32>())
            .prop_map(|(node, id, serial, creation)| Term::Pid(Pid { node, id, serial, creation })),
        ("[a-z]{1,9}@h", any::<u32>(), prop::collection::vec(any::<u32>(), 1..=5))
            .prop_map(|(node, creation, words)| Term::Reference(Reference { node, creation, words })),
        any::<u64>().prop_map(|bits| Term::Other([&[70_u8][..], &bits.to_be_bytes()].concat())),
    ];
    leaf.prop_recursive(5, 64, 8, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..8).prop_map(Term::Tuple),
            prop::collection::vec(inner, 0..8).prop_map(Term::List),
        ]
    })
}

proptest! {
    #[test]
    fn decodes_what_it_encodes(term in terms()) {
        prop_assert_eq!(decoded(&encoded(&term)), term);
    }

    #[test]
    fn an_incomplete_term_is_an_error(term in terms(), at in any::<prop::sample::Index>()) {
        let bytes = encoded(&term);
        prop_assert!(decode(&bytes[..at.index(bytes.len())]).is_err());
    }

    #[test]
    fn no_bytes_cause_a_panic(mut bytes in prop::collection::vec(any::<u8>(), 0..600), versioned in any::<bool>()) {
        if versioned {
            bytes.insert(0, VERSION);
        }
        if let Ok((term, _)) = decode(&bytes) {
            prop_assert!(term.summary().chars().count() <= TEXT_CHARS_MAX + 1);
        }
    }
}

#[test]
fn decodes_atoms_with_all_four_tags() {
    for bytes in [
        &[131, 100, 0, 1, 0xf6][..],
        &[131, 115, 1, 0xf6],
        &[131, 118, 0, 2, 0xc3, 0xb6],
        &[131, 119, 2, 0xc3, 0xb6],
    ] {
        assert_eq!(decoded(bytes), Term::atom("ö"));
    }
    assert_eq!(decode(&[131, 119, 1, 0xf6]), Err(TermError::Malformed));
}

/// Covers binaries, maps, funs, exports, big numbers, ports and improper lists.
#[test]
fn keeps_the_encoding_of_unsupported_types() {
    let cases: [&[u8]; 7] = [
        &[108, 0, 0, 0, 1, 119, 1, b'a', 97, 2],
        &[109, 0, 0, 0, 2, 1, 2],
        &[116, 0, 0, 0, 1, 97, 1, 97, 2],
        &[112, 0, 0, 0, 6, 1, 2],
        &[113, 119, 1, b'm', 119, 1, b'f', 97, 1],
        &[110, 9, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9],
        &[120, 119, 1, b'n', 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 1],
    ];
    for bytes in cases {
        let versioned = [&[VERSION], bytes].concat();
        assert_eq!(decoded(&versioned), Term::Other(bytes.to_vec()), "{bytes:?}");
        assert_eq!(encoded(&decoded(&versioned)), versioned);
    }
}

#[test]
fn refuses_terms_just_beyond_each_limit() {
    for tag in [105, 108, 109, 111, 116] {
        assert_eq!(decode(&[131, tag, 0, 0, 0, 9, 1]), Err(TermError::Truncated), "tag {tag}");
    }
    let nested = (0..=DEPTH_MAX).fold(Term::Integer(1), |term, _| Term::Tuple(vec![term]));
    assert_eq!(decode(&encoded(&nested)), Err(TermError::TooDeep));
    assert_eq!(decode(&[131, 1]), Err(TermError::Tag(1)));
    let many = Term::List(vec![Term::atom("a"); TERMS_MAX + 1]);
    assert_eq!(decode(&encoded(&many)), Err(TermError::TooMany));
}

#[test]
fn shortens_long_terms() {
    let reason = Term::Tuple(vec![Term::atom("badrpc"), Term::List(vec![Term::Integer(1), Term::text("x")])]);
    assert_eq!(reason.summary(), "{badrpc,[1,\"x\"]}");
    let long = Term::List(vec![Term::atom("abcdefghij"); 100_000]);
    assert_eq!(long.summary().chars().count(), TEXT_CHARS_MAX + 1);
}
