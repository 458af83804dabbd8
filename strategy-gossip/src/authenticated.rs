//! Encryption of libcluster's `AuthenticatedGossip`: AES-256-GCM, which detects every change of a datagram.
//!
//! The key for libcluster is derived in the same way as in libcluster. Other messages of the daemon have a different
//! header and a different key, so the two kinds cannot be confused.
//!
//! A nonce is the beginning of a keyed hash of the plaintext, so it is new for each timestamp. It also shows which
//! datagrams for libcluster were sent by a daemon, because the nonces of libcluster are random.

use std::fmt;

use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce},
    hkdf::{self, HKDF_SHA256},
    hmac::{self, HMAC_SHA256},
};

/// Size of the header in bytes.
const HEADER_BYTES: usize = 5;
/// Bytes that protection adds to a message: header, nonce, timestamp and tag.
pub(crate) const OVERHEAD_BYTES: usize = HEADER_BYTES + NONCE_LEN + 8 + 16;

/// First bytes of a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Header {
    /// Message that libcluster reads: the name of a node.
    Libcluster,
    /// Message that only daemons read.
    Own,
}

/// Keys that are derived from one secret.
pub(crate) struct AuthenticatedCipher {
    libcluster: LessSafeKey,
    own: LessSafeKey,
    nonces: hmac::Key,
}

impl Header {
    fn bytes(self) -> &'static [u8; HEADER_BYTES] {
        match self {
            Self::Libcluster => b"LCAG\x01",
            Self::Own => b"CHAG\x01",
        }
    }

    /// Returns the header of a datagram.
    pub(crate) fn of(datagram: &[u8]) -> Option<Self> {
        [Self::Libcluster, Self::Own].into_iter().find(|header| datagram.starts_with(header.bytes()))
    }
}

impl AuthenticatedCipher {
    /// Derives the keys from a secret.
    #[expect(clippy::expect_used, reason = "a derived key has 32 bytes, and the limit is 8,160")]
    pub(crate) fn new(secret: impl AsRef<[u8]>) -> Self {
        let key = |salt: &[u8]| {
            let key = hkdf::Salt::new(HKDF_SHA256, salt).extract(secret.as_ref());
            LessSafeKey::new(key.expand(&[b"aes-256-gcm"], &AES_256_GCM).expect("a short key").into())
        };
        let own_salt = b"cluster-host authenticated gossip v1";
        let nonces = hkdf::Salt::new(HKDF_SHA256, own_salt).extract(secret.as_ref());
        Self {
            libcluster: key(b"libcluster authenticated gossip v1"),
            own: key(own_salt),
            nonces: nonces.expand(&[b"nonces"], HMAC_SHA256).expect("a short key").into(),
        }
    }

    fn key(&self, header: Header) -> &LessSafeKey {
        match header {
            Header::Libcluster => &self.libcluster,
            Header::Own => &self.own,
        }
    }

    fn nonce(&self, header: Header, plain: &[u8]) -> [u8; NONCE_LEN] {
        let mut context = hmac::Context::with_key(&self.nonces);
        context.update(header.bytes());
        context.update(plain);
        let mut nonce = [0; NONCE_LEN];
        nonce.iter_mut().zip(context.sign().as_ref()).for_each(|(byte, hash)| *byte = *hash);
        nonce
    }

    /// Encrypts a timestamp and a message.
    pub(crate) fn seal(&self, header: Header, plain: &[u8]) -> Vec<u8> {
        let nonce = self.nonce(header, plain);
        let mut encrypted = plain.to_vec();
        let (aad, key) = (Aad::from(header.bytes()), self.key(header));
        // The only possible error is a plaintext of 64 GiB or more.
        let sealed = key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), aad, &mut encrypted);
        sealed.map(|()| [header.bytes(), &nonce[..], &encrypted].concat()).unwrap_or_default()
    }

    /// Decrypts a datagram into `buffer`. `None` if it was sealed with another secret, or changed.
    pub(crate) fn open(&self, header: Header, datagram: &[u8], buffer: &mut Vec<u8>) -> Option<()> {
        let (nonce, encrypted) = datagram.get(HEADER_BYTES..)?.split_first_chunk()?;
        buffer.clear();
        buffer.extend_from_slice(encrypted);
        let (nonce, aad) = (Nonce::assume_unique_for_key(*nonce), Aad::from(header.bytes()));
        let length = self.key(header).open_in_place(nonce, aad, buffer).ok()?.len();
        buffer.truncate(length);
        Some(())
    }

    /// Whether a daemon sealed a datagram, not libcluster.
    pub(crate) fn is_own(&self, header: Header, datagram: &[u8], plain: &[u8]) -> bool {
        datagram.get(HEADER_BYTES..).is_some_and(|rest| rest.starts_with(&self.nonce(header, plain)))
    }
}

impl fmt::Debug for AuthenticatedCipher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(hex: &str) -> Vec<u8> {
        let digits = hex.as_bytes().chunks(2).map(|pair| str::from_utf8(pair).unwrap());
        digits.map(|pair| u8::from_str_radix(pair, 16).unwrap()).collect()
    }

    /// Datagrams that libcluster's code created: secret, nonce, timestamp, name and datagram.
    const VECTORS: [(&str, &str, u64, &str, &str); 4] = [
        (
            "a shared secret",
            "000000000000000000000000",
            0,
            "a@b",
            "4c434147010000000000000000000000007d3f1daf77b944bbe284a92e7b961cbea3449bd13ba9380eec490d",
        ),
        (
            "a long and random text",
            "000102030405060708090a0b",
            1_797_487_500_000,
            "shop@10.77.0.1",
            "4c43414701000102030405060708090a0b83634abd8bcfad92870db02647163c29c11c901f58f51f7ec4ff25f81d3898c5755ed34b8677",
        ),
        (
            "galleta",
            "ffffffffffffffffffffffff",
            1_797_487_500_001,
            "b@10.77.0.2",
            "4c43414701ffffffffffffffffffffffffe84b963880069381ec4b3ea21ac5409f8fca939edc8c55fef4f306fab5a9bdd4d23486",
        ),
        (
            "contraseña",
            "0123456789abcdef01234567",
            4_102_444_800_000,
            "café@fd00::7",
            "4c434147010123456789abcdef0123456735802d4314abc7c508f909d1bca8d99f9ffd90eb1985c56a8e6f702e0517fbf41bb7e6e954",
        ),
    ];

    #[test]
    fn reads_and_writes_libclusters_datagrams() {
        for (secret, nonce, timestamp, name, datagram) in VECTORS {
            let (cipher, datagram) = (AuthenticatedCipher::new(secret), bytes(datagram));
            let plain = [&timestamp.to_be_bytes(), name.as_bytes()].concat();
            let mut buffer = Vec::new();
            cipher.open(Header::Libcluster, &datagram, &mut buffer).unwrap();
            assert_eq!(buffer, plain);
            assert!(!cipher.is_own(Header::Libcluster, &datagram, &plain));

            let mut sealed = plain.clone();
            let nonce: [u8; NONCE_LEN] = bytes(nonce).try_into().unwrap();
            let (key, aad) = (cipher.key(Header::Libcluster), Aad::from(Header::Libcluster.bytes()));
            key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), aad, &mut sealed).unwrap();
            assert_eq!([Header::Libcluster.bytes(), &nonce[..], &sealed].concat(), datagram);
        }
    }

    #[test]
    fn changed_datagrams_are_rejected() {
        let cipher = AuthenticatedCipher::new("s");
        for header in [Header::Libcluster, Header::Own] {
            let sealed = cipher.seal(header, b"8 bytes.a@b");
            let mut buffer = Vec::new();
            assert_eq!(cipher.open(header, &sealed, &mut buffer), Some(()));
            assert_eq!(buffer, b"8 bytes.a@b");
            assert!(cipher.is_own(header, &sealed, &buffer));
            assert_eq!(AuthenticatedCipher::new("t").open(header, &sealed, &mut buffer), None);
            for bit in HEADER_BYTES * 8..sealed.len() * 8 {
                let mut changed = sealed.clone();
                changed[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(cipher.open(header, &changed, &mut buffer), None, "bit {bit}");
            }
            let other = if header == Header::Own { Header::Libcluster } else { Header::Own };
            let mut renamed = sealed.clone();
            renamed[..HEADER_BYTES].copy_from_slice(other.bytes());
            assert_eq!(cipher.open(other, &renamed, &mut buffer), None);
        }
    }
}
