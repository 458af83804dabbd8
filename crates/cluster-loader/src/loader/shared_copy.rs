//! Keeps one [sealed copy](crate#terms) of each plugin, because copies take memory and hashing them slows
//! down a start.

use std::{
    collections::HashMap,
    fs::File,
    sync::{Arc, LazyLock, Weak},
};

use parking_lot::Mutex;

use crate::{
    error::LoadError,
    inspect::{self, ContentHash, InspectedPlugin},
};

/// Returns a sealed copy of a plugin that was checked earlier, after which that plugin has its hash.
pub(crate) fn open_shared(checked: &InspectedPlugin) -> Result<Arc<File>, LoadError> {
    static COPIES: LazyLock<Mutex<HashMap<ContentHash, Weak<File>>>> = LazyLock::new(Mutex::default);

    // A sealed copy never changes, so it doesn't have to be checked again.
    let mut copies = COPIES.lock();
    if let Some(copy) = checked.known_hash().and_then(|hash| copies.get(&hash)?.upgrade()) {
        return Ok(copy);
    }

    // Copying comes before hashing, so that the content is hashed only once.
    let copy = Arc::new(open(checked)?);
    let hash = checked.content_hash()?;
    if let Some(copy) = copies.get(&hash).and_then(Weak::upgrade) {
        return Ok(copy);
    }

    copies.retain(|_, copy| copy.strong_count() > 0);
    copies.insert(hash, Arc::downgrade(&copy));
    Ok(copy)
}

/// Makes a new sealed copy of a plugin, and verifies that it's the plugin that was checked.
pub(crate) fn open(checked: &InspectedPlugin) -> Result<File, LoadError> {
    let path = &checked.path;
    let (copy, plugin) = inspect::open_sealed_copy(path).map_err(|reason| reason.at(path))?;
    if checked.accept_copy(&copy, &plugin) { Ok(copy) } else { Err(LoadError::Changed(path.clone())) }
}
