//! AES-256-GCM for the datagrams of `authenticated_gossip`.

use std::fmt;

use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce},
    hkdf::{self, HKDF_SHA256},
    hmac::{self, HMAC_SHA256},
};

/// AES-256-GCM with a key that HKDF-SHA256 (RFC 5869) derives from a secret.
///
/// A datagram is `header | 12-byte nonce | ciphertext | 16-byte tag`. As in RFC 5297, the nonce is the start
/// of a keyed hash of the plaintext, so different plaintexts get different nonces without any randomness.
pub(crate) struct GcmCipher {
    header: &'static [u8],
    key: LessSafeKey,
    nonces: hmac::Key,
}

impl GcmCipher {
    /// Derives the keys. `header` begins each datagram. Protocols that share a secret need different values
    /// of `salt`.
    #[expect(clippy::expect_used, reason = "a derived key has 32 bytes, and the limit is 8,160")]
    pub(crate) fn new(header: &'static [u8], salt: &[u8], secret: &[u8]) -> Self {
        let master = hkdf::Salt::new(HKDF_SHA256, salt).extract(secret);
        Self {
            header,
            key: LessSafeKey::new(
                master.expand(&[b"aes-256-gcm"], &AES_256_GCM).expect("a short key").into(),
            ),
            nonces: master.expand(&[b"nonces"], HMAC_SHA256).expect("a short key").into(),
        }
    }

    /// Encrypts a plaintext into a datagram.
    pub(crate) fn seal(&self, plain: &[u8]) -> Vec<u8> {
        let nonce = self.nonce(plain);
        let mut encrypted = plain.to_vec();
        let unique = Nonce::assume_unique_for_key(nonce);
        // The only possible error is a plaintext of 64 GiB or more.
        let sealed = self.key.seal_in_place_append_tag(unique, Aad::from(self.header), &mut encrypted);
        sealed.map(|()| [self.header, &nonce[..], &encrypted].concat()).unwrap_or_default()
    }

    /// Decrypts a datagram into `plain`. Returns `None` if it has a different header or key, or was tampered
    /// with.
    pub(crate) fn open(&self, datagram: &[u8], plain: &mut Vec<u8>) -> Option<()> {
        let (nonce, encrypted) = datagram.strip_prefix(self.header)?.split_first_chunk()?;
        plain.clear();
        plain.extend_from_slice(encrypted);
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let length = self.key.open_in_place(nonce, Aad::from(self.header), plain).ok()?.len();
        plain.truncate(length);
        Some(())
    }

    /// Whether an opened datagram's nonce came from [`GcmCipher::seal`], rather than from libcluster's random
    /// ones.
    pub(crate) fn has_derived_nonce(&self, datagram: &[u8], plain: &[u8]) -> bool {
        datagram.strip_prefix(self.header).is_some_and(|rest| rest.starts_with(&self.nonce(plain)))
    }

    fn nonce(&self, plain: &[u8]) -> [u8; NONCE_LEN] {
        let mut context = hmac::Context::with_key(&self.nonces);
        context.update(self.header);
        context.update(plain);
        context.sign().as_ref().first_chunk().copied().unwrap_or_default()
    }
}

impl fmt::Debug for GcmCipher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}
