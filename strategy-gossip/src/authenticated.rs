//! The encryption of libcluster's `AuthenticatedGossip`: AES-256-GCM, which detects any tampering.
//!
//! Datagrams for libcluster use a key derived the way libcluster does it. The daemon's own messages have a
//! different prefix and key, so the two can't be confused.
//!
//! A daemon also sends a [copy](crate::message) of each heartbeat in libcluster's format, which other daemons
//! must ignore. That format has no room for a marker, so the nonce serves as one: a daemon derives its nonces
//! from the plaintext, while libcluster's are random.

use crate::gcm::GcmCipher;

/// Size of the prefix in bytes.
const PREFIX_BYTES: usize = 5;

/// First bytes of a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Prefix {
    /// Message that libcluster reads: the name of a node.
    Libcluster,
    /// Message that only daemons read.
    Own,
}

/// Keys that are derived from one secret.
#[derive(Debug)]
pub(crate) struct AuthenticatedCipher {
    libcluster: GcmCipher,
    own: GcmCipher,
}

impl Prefix {
    fn bytes(self) -> &'static [u8; PREFIX_BYTES] {
        match self {
            Self::Libcluster => b"LCAG\x01",
            Self::Own => b"CHAG\x03",
        }
    }

    /// Returns the prefix of a datagram.
    pub(crate) fn of(datagram: &[u8]) -> Option<Self> {
        [Self::Libcluster, Self::Own].into_iter().find(|prefix| datagram.starts_with(prefix.bytes()))
    }
}

impl AuthenticatedCipher {
    /// Derives the keys from a secret.
    pub(crate) fn new(secret: impl AsRef<[u8]>) -> Self {
        let cipher = |prefix: Prefix, salt: &[u8]| GcmCipher::new(prefix.bytes(), salt, secret.as_ref());
        Self {
            libcluster: cipher(Prefix::Libcluster, b"libcluster authenticated gossip v1"),
            own: cipher(Prefix::Own, b"cluster-host authenticated gossip v1"),
        }
    }

    /// Returns the cipher for datagrams with a prefix.
    pub(crate) fn of(&self, prefix: Prefix) -> &GcmCipher {
        match prefix {
            Prefix::Libcluster => &self.libcluster,
            Prefix::Own => &self.own,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(hex: &str) -> Vec<u8> {
        let digits = hex.as_bytes().chunks(2).map(|pair| str::from_utf8(pair).unwrap());
        digits.map(|pair| u8::from_str_radix(pair, 16).unwrap()).collect()
    }

    /// Datagrams that libcluster's code created: secret, timestamp, name and datagram.
    const VECTORS: [(&str, u64, &str, &str); 4] = [
        (
            "a shared secret",
            0,
            "a@b",
            "4c434147010000000000000000000000007d3f1daf77b944bbe284a92e7b961cbea3449bd13ba9380eec490d",
        ),
        (
            "a long and random text",
            1_797_487_500_000,
            "shop@10.77.0.1",
            "4c43414701000102030405060708090a0b83634abd8bcfad92870db02647163c29c11c901f58f51f7ec4ff25f81d3898c5755ed34b8677",
        ),
        (
            "galleta",
            1_797_487_500_001,
            "b@10.77.0.2",
            "4c43414701ffffffffffffffffffffffffe84b963880069381ec4b3ea21ac5409f8fca939edc8c55fef4f306fab5a9bdd4d23486",
        ),
        (
            "contraseña",
            4_102_444_800_000,
            "café@fd00::7",
            "4c434147010123456789abcdef0123456735802d4314abc7c508f909d1bca8d99f9ffd90eb1985c56a8e6f702e0517fbf41bb7e6e954",
        ),
    ];

    #[test]
    fn reads_libclusters_datagrams() {
        for (secret, timestamp, name, datagram) in VECTORS {
            let (cipher, datagram) = (AuthenticatedCipher::new(secret), bytes(datagram));
            let plain = [&timestamp.to_be_bytes(), name.as_bytes()].concat();
            let mut buffer = Vec::new();
            cipher.of(Prefix::Libcluster).open(&datagram, &mut buffer).unwrap();
            assert_eq!(buffer, plain);
            assert!(!cipher.of(Prefix::Libcluster).has_derived_nonce(&datagram, &plain));
        }
    }

    #[test]
    fn changed_datagrams_are_rejected() {
        let cipher = AuthenticatedCipher::new("s");
        for prefix in [Prefix::Libcluster, Prefix::Own] {
            let sealed = cipher.of(prefix).seal(b"8 bytes.a@b");
            let mut buffer = Vec::new();
            assert_eq!(cipher.of(prefix).open(&sealed, &mut buffer), Some(()));
            assert_eq!(buffer, b"8 bytes.a@b");
            assert!(cipher.of(prefix).has_derived_nonce(&sealed, &buffer));
            assert_eq!(AuthenticatedCipher::new("t").of(prefix).open(&sealed, &mut buffer), None);
            for bit in PREFIX_BYTES * 8..sealed.len() * 8 {
                let mut changed = sealed.clone();
                changed[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(cipher.of(prefix).open(&changed, &mut buffer), None, "bit {bit}");
            }
            let other = if prefix == Prefix::Own { Prefix::Libcluster } else { Prefix::Own };
            let mut renamed = sealed.clone();
            renamed[..PREFIX_BYTES].copy_from_slice(other.bytes());
            assert_eq!(cipher.of(other).open(&renamed, &mut buffer), None);
        }
    }
}
