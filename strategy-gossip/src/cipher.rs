//! The encryption of libcluster's `Gossip` with a `secret`: AES-256-CBC, keyed with SHA-256(secret).
//!
//! It has no salt, authentication or replay protection. That keeps clusters on one network apart, but won't
//! stop an attacker. Prefer `authenticated_gossip`.

use std::fmt;

use aes::{Aes256Dec, Aes256Enc};
use cbc::cipher::{
    BlockModeDecrypt, BlockModeEncrypt, InnerIvInit, KeyInit,
    block_padding::{NoPadding, Pkcs7},
};
use sha2::{Digest, Sha256};

/// Size of a block and of the IV, in bytes.
const BLOCK_BYTES: usize = 16;
/// Minimum size of an encrypted message: the IV and two blocks.
const ENCRYPTED_BYTES_MIN: usize = 3 * BLOCK_BYTES;

/// Keys derived from one secret. The secret itself is not stored.
pub(crate) struct Cipher {
    key: [u8; 32],
    encryptor: Aes256Enc,
    decryptor: Aes256Dec,
}

/// Whether a datagram has the size of an encrypted one.
pub(crate) fn looks_encrypted(datagram: &[u8]) -> bool {
    datagram.len() >= ENCRYPTED_BYTES_MIN && datagram.len().is_multiple_of(BLOCK_BYTES)
}

impl Cipher {
    /// Creates the cipher for a secret. An empty secret also encrypts, as in libcluster.
    pub(crate) fn new(secret: impl AsRef<[u8]>) -> Self {
        let key: [u8; 32] = Sha256::digest(secret.as_ref()).into();
        Self { key, encryptor: Aes256Enc::new(&key.into()), decryptor: Aes256Dec::new(&key.into()) }
    }

    /// Encrypts a message.
    ///
    /// The IV must be fresh and unpredictable, or it would reveal which messages start alike. We use a keyed
    /// hash of the message and its timestamp, which needs no random numbers.
    pub(crate) fn encrypt(&self, plain: &[u8], timestamp: u64) -> Vec<u8> {
        let hash =
            Sha256::new().chain_update(self.key).chain_update(timestamp.to_be_bytes()).chain_update(plain);
        let mut iv = [0; BLOCK_BYTES];
        iv.iter_mut().zip(hash.finalize()).for_each(|(byte, hash)| *byte = hash);
        self.encrypt_with(plain, iv)
    }

    fn encrypt_with(&self, plain: &[u8], iv: [u8; BLOCK_BYTES]) -> Vec<u8> {
        let encryptor = cbc::Encryptor::inner_iv_init(self.encryptor.clone(), &iv.into());
        let mut encrypted = iv.to_vec();
        encrypted.extend(encryptor.encrypt_padded_vec::<Pkcs7>(plain));
        encrypted
    }

    /// Decrypts a datagram into `buffer`, leaving the padding for the caller to check. Returns `None` only if
    /// the size is wrong.
    pub(crate) fn decrypt(&self, datagram: &[u8], buffer: &mut Vec<u8>) -> Option<()> {
        if !looks_encrypted(datagram) {
            return None;
        }
        let (iv, blocks) = datagram.split_first_chunk::<BLOCK_BYTES>()?;
        buffer.clear();
        buffer.extend_from_slice(blocks);
        let decryptor = cbc::Decryptor::inner_iv_init(self.decryptor.clone(), &(*iv).into());
        decryptor.decrypt_padded::<NoPadding>(buffer).ok().map(|_blocks| ())
    }
}

impl fmt::Debug for Cipher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn encrypts_as_otp_26() {
        let fixture = |name: &str| {
            let root = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/fixtures/libcluster/gossip/");
            fs::read(format!("{root}{name}.bin")).unwrap()
        };
        let plain = fixture("derived-otp26-plain-a@127.0.0.1");
        let iv = std::array::from_fn(|at| u8::try_from(at).unwrap());
        let encrypted = Cipher::new("somepassword").encrypt_with(&plain, iv);
        assert_eq!(encrypted, fixture("derived-otp26-secret-fixed-iv"));
    }
}
