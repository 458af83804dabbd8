use proptest::prelude::*;

use super::*;

/// One term of each type, as `term_to_binary` encodes it (without the version byte), with a description.
const TERMS: &[(&str, &[u8])] = &[
    ("7", &[97, 7]),
    ("70000", &[98, 0, 1, 17, 112]),
    ("1.5", &[70, 63, 248, 0, 0, 0, 0, 0, 0]),
    ("1.5 as text", b"c1.50000000000000000000e+00\0\0\0\0\0"),
    ("ok, Latin-1", &[100, 0, 2, b'o', b'k']),
    ("ok, short Latin-1", &[115, 2, b'o', b'k']),
    ("ok, UTF-8", &[118, 0, 2, b'o', b'k']),
    ("ok, short UTF-8", &[119, 2, b'o', b'k']),
    ("{}", &[104, 0]),
    ("{1, []}", &[104, 2, 97, 1, 106]),
    ("{1} as large tuple", &[105, 0, 0, 0, 1, 97, 1]),
    ("[]", &[106]),
    ("\"ab\"", &[107, 0, 2, b'a', b'b']),
    ("[[1], 2 | 3]", &[108, 0, 0, 0, 2, 108, 0, 0, 0, 1, 97, 1, 106, 97, 2, 97, 3]),
    ("<<\"ab\">>", &[109, 0, 0, 0, 2, b'a', b'b']),
    ("<<5:3>>", &[77, 0, 0, 0, 1, 3, 160]),
    ("1 bsl 40", &[110, 6, 0, 0, 0, 0, 0, 0, 1]),
    ("a large big", &[111, 0, 0, 0, 2, 1, 9, 9]),
    ("#{a => #{}}", &[116, 0, 0, 0, 1, 119, 1, b'a', 116, 0, 0, 0, 0]),
    ("fun a:b/1", &[113, 119, 1, b'a', 119, 1, b'b', 97, 1]),
    ("a fun", &[112, 0, 0, 0, 6, 1, 2]),
    ("a reference", &[101, 119, 1, b'a', 0, 0, 0, 1, 0]),
    ("a port", &[102, 119, 1, b'a', 0, 0, 0, 1, 0]),
    ("a pid", &[103, 119, 1, b'a', 0, 0, 0, 1, 0, 0, 0, 0, 0]),
    ("a new reference", &[114, 0, 2, 119, 1, b'a', 1, 0, 0, 0, 1, 0, 0, 0, 2]),
    ("a new pid", &[88, 119, 1, b'a', 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0]),
    ("a new port", &[89, 119, 1, b'a', 0, 0, 0, 1, 0, 0, 0, 0]),
    ("a newer reference", &[90, 0, 1, 119, 1, b'a', 0, 0, 0, 0, 0, 0, 0, 1]),
    ("a v4 port", &[120, 119, 1, b'a', 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0]),
];

/// An incomplete term is an error.
#[test]
fn each_type_of_term_is_skipped_completely() {
    for (what, term) in TERMS {
        let mut reader = Reader::new(term);
        assert_eq!(reader.skip(), Some(()), "{what}");
        assert!(reader.bytes.is_empty(), "{what} leaves {:?}", reader.bytes);
        for cut in 0..term.len() {
            assert_eq!(Reader::new(&term[..cut]).skip(), None, "{what} cut to {cut}");
        }
    }
}

#[test]
fn deep_terms_and_wrong_counts_cause_no_stack_overflow() {
    let mut deep = [104, 1].repeat(500_000);
    deep.push(106);
    assert_eq!(Reader::new(&deep).skip(), Some(()));
    let wrong_counts = [116, 255, 255, 255, 255].repeat(1_000);
    assert_eq!(Reader::new(&wrong_counts).skip(), None);
}

#[test]
fn atoms_with_all_four_tags_are_read() {
    let atom = |bytes: &[u8]| Reader::new(bytes).atom().map(Cow::into_owned);
    assert_eq!(atom(&[100, 0, 2, b'h', 0xf6]), Some("hö".to_owned()));
    assert_eq!(atom(&[115, 2, b'h', 0xf6]), Some("hö".to_owned()));
    assert_eq!(atom(&[118, 0, 3, b'h', 0xc3, 0xb6]), Some("hö".to_owned()));
    assert_eq!(atom(&[119, 3, b'h', 0xc3, 0xb6]), Some("hö".to_owned()));
    assert_eq!(atom(&[119, 2, b'h', 0xf6]), None);
    assert_eq!(atom(&[109, 0, 0, 0, 1, b'h']), None);
    let mut long = vec![100, 1, 0];
    long.extend([b'a'; 256]);
    assert_eq!(atom(&long), None);
}

proptest! {
    #[test]
    fn random_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        let _skipped = Reader::open(&bytes).and_then(|mut reader| reader.skip());
        let _skipped = Reader::new(&bytes).skip();
        let _atom = Reader::new(&bytes).atom();
        let _binary = Reader::new(&bytes).binary();
    }

    #[test]
    fn written_terms_can_be_read(text in "\\PC{0,255}", bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        let mut buffer = Vec::new();
        write_atom(&mut buffer, &text);
        write_binary(&mut buffer, &bytes);
        let mut reader = Reader::new(&buffer);
        prop_assert_eq!(reader.atom().unwrap(), text);
        prop_assert_eq!(reader.binary().unwrap(), bytes);
        prop_assert!(reader.bytes.is_empty());
    }
}
