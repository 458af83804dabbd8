//! Turns the bytes of a user's file or variable into text.

use std::borrow::Cow;

/// The error returned when bytes are not text. It doesn't quote them, since they may be a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not valid UTF-8")]
#[non_exhaustive]
pub struct NotTextError {
    /// The line of the first invalid byte, counted from 1.
    pub line: usize,
}

/// Decodes what a user has saved: UTF-8, or UTF-16 with a byte order mark, as Windows PowerShell writes it.
///
/// The byte order mark is dropped. Everything else stays, including line endings.
///
/// ```
/// assert_eq!(cluster_sdk::decode_text(b"\xef\xbb\xbfapp@10.0.0.1\r\n")?, "app@10.0.0.1\r\n");
/// # Ok::<(), cluster_sdk::NotTextError>(())
/// ```
///
/// # Errors
/// Fails for any other encoding, and for binary data. Replacing the invalid bytes would make different secrets or
/// names equal.
pub fn decode_text(bytes: &[u8]) -> Result<Cow<'_, str>, NotTextError> {
    let (text, _encoding, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    if is_malformed {
        let valid = text.chars().take_while(|it| *it != char::REPLACEMENT_CHARACTER);
        return Err(NotTextError { line: 1 + valid.filter(|it| *it == '\n').count() });
    }
    Ok(text)
}

/// Splits a user's text into lines, whether they end in LF, CRLF or CR.
///
/// A line loses the invisible characters that surround it after files were joined, or text was copied from a web page.
///
/// ```
/// let lines = cluster_sdk::split_lines("a\r\n\u{feff}b\rc\u{200b}\n");
/// assert_eq!(Vec::from_iter(lines), ["a", "b", "c"]);
/// ```
pub fn split_lines(text: &str) -> impl Iterator<Item = &str> {
    let is_invisible =
        |it: char| it.is_whitespace() || matches!(it, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}');
    text.lines().flat_map(|line| line.split('\r')).map(move |line| line.trim_matches(is_invisible))
}

/// Decodes a format in which only ASCII matters, such as PEM, into clean lines that end in LF.
///
/// It accepts what [`decode_text`] and [`split_lines`] do. Invalid bytes are replaced, since they can only be in comments.
///
/// ```
/// assert_eq!(cluster_sdk::decode_lines(b"\xef\xbb\xbf a\r\n\xef\xbb\xbfb"), "a\nb\n");
/// ```
#[must_use]
pub fn decode_lines(bytes: &[u8]) -> String {
    // Joining two PEM files can leave no line break between them, and parsers would skip the second.
    let text = encoding_rs::UTF_8.decode(bytes).0.replace("----------BEGIN", "-----\n-----BEGIN");
    split_lines(&text).flat_map(|line| [line, "\n"]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The marks are those of <https://encoding.spec.whatwg.org/#bom-sniff>.
    #[test]
    fn a_byte_order_mark_selects_the_encoding_and_is_dropped() {
        for bytes in
            [&b"\xc3\xa9\n"[..], b"\xef\xbb\xbf\xc3\xa9\n", b"\xff\xfe\xe9\0\n\0", b"\xfe\xff\0\xe9\0\n"]
        {
            assert_eq!(decode_text(bytes).unwrap(), "é\n", "{bytes:?}");
        }
    }

    #[test]
    fn joined_pem_files_keep_their_own_lines() {
        for between in [&b""[..], b"\r", b"\r\n\xef\xbb\xbf", b"\n  "] {
            let joined = [b"-----END A-----", between, b"-----BEGIN B-----"].concat();
            assert_eq!(decode_lines(&joined), "-----END A-----\n-----BEGIN B-----\n", "{between:?}");
        }
    }

    #[test]
    fn invalid_bytes_are_refused_with_their_line() {
        for (bytes, line) in [(&b"\x80"[..], 1), (b"one\r\ncaf\xe9\n", 2), (b"\xff\xfea\0\n\0\0\xd8", 2)] {
            assert_eq!(decode_text(bytes), Err(NotTextError { line }), "{bytes:?}");
        }
    }
}
