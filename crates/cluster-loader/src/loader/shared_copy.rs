//! Keeps one [sealed copy](crate#terms) of each plugin, because copies take memory and hashing them slows
//! down a start.

use std::{
    collections::HashMap,
    fs::File,
    sync::{Arc, LazyLock, Weak},
};

use parking_lot::Mutex;

use crate::inspect::ContentHash;

/// Returns the sealed copy with this content if one is still open, and otherwise calls `create`.
///
/// A sealed copy never changes, so it doesn't have to be checked again.
pub(super) fn shared_copy<E>(
    hash: ContentHash,
    create: impl FnOnce() -> Result<File, E>,
) -> Result<Arc<File>, E> {
    static COPIES: LazyLock<Mutex<HashMap<ContentHash, Weak<File>>>> = LazyLock::new(Mutex::default);

    let mut copies = COPIES.lock();
    if let Some(copy) = copies.get(&hash).and_then(Weak::upgrade) {
        return Ok(copy);
    }

    let copy = Arc::new(create()?);
    copies.retain(|_, copy| copy.strong_count() > 0);
    copies.insert(hash, Arc::downgrade(&copy));
    Ok(copy)
}
