//! Items of news that still have copies to send.

/// How many times an item is sent.
pub(crate) const COPIES: u8 = 3;

/// Items of news, each with its remaining copies, of which there is at least one.
#[derive(Debug)]
pub(crate) struct Copies<T>(Vec<(T, u8)>);

impl<T> Default for Copies<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T: Copy + PartialEq> Copies<T> {
    pub(crate) fn add(&mut self, item: T) {
        self.0.push((item, COPIES));
    }

    /// Drops an item that another daemon has announced before any of our copies went out.
    pub(crate) fn cancel_unsent(&mut self, item: T) {
        self.0.retain(|it| *it != (item, COPIES));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Takes one copy of each item.
    pub(super) fn take(&mut self) -> Vec<T> {
        let items = self.0.iter().map(|(item, _)| *item).collect();
        self.0.retain_mut(|(_, copies)| {
            *copies -= 1;
            *copies > 0
        });
        items
    }
}
