//! A set of addresses from which a few can be drawn at random, at a cost that doesn't depend on its size.

use std::{
    collections::{HashMap, hash_map::Entry},
    net::SocketAddr,
};

/// Several instances may share an address, but a record set must not contain duplicates (RFC 2181, section 5).
#[derive(Debug, Default)]
pub(super) struct Pool {
    addresses: Vec<SocketAddr>,
    places: HashMap<SocketAddr, PoolPlace>,
}

#[derive(Debug)]
struct PoolPlace {
    /// Where the address is in the list.
    index: usize,
    /// How many instances have it.
    instances: usize,
    /// The sum of their weights.
    weight: usize,
}

/// Some of a pool's addresses, in random order.
#[derive(Debug, Default)]
pub(super) struct Sample {
    pub(super) addresses: Vec<SocketAddr>,
    /// Each one's weight. It's empty unless they are for SRV records, and an instance has a weight of its own.
    pub(super) weights: Vec<u8>,
    /// How many the pool has.
    pub(super) total: usize,
}

impl Pool {
    pub(super) fn add(&mut self, address: SocketAddr, weight: u8) {
        let place = self.places.entry(address).or_insert(PoolPlace {
            index: self.addresses.len(),
            instances: 0,
            weight: 0,
        });
        if place.instances == 0 {
            self.addresses.push(address);
        }
        place.instances += 1;
        place.weight += usize::from(weight);
    }

    pub(super) fn remove(&mut self, address: SocketAddr, weight: u8) {
        let Entry::Occupied(mut place) = self.places.entry(address) else { return };
        place.get_mut().instances -= 1;
        place.get_mut().weight -= usize::from(weight);
        if place.get().instances > 0 {
            return;
        }

        let index = place.remove().index;
        self.addresses.swap_remove(index);
        if let Some(moved) = self.addresses.get(index).and_then(|moved| self.places.get_mut(moved)) {
            moved.index = index;
        }
    }

    /// Draws up to `count_max` different addresses.
    pub(super) fn draw(&self, count_max: usize) -> Sample {
        let total = self.addresses.len();
        if total <= count_max {
            let mut addresses = self.addresses.clone();
            fastrand::shuffle(&mut addresses);
            return Sample { addresses, weights: Vec::new(), total };
        }

        // These are the first steps of a Fisher-Yates shuffle, which only records the indexes that it would have moved.
        let mut moved = HashMap::with_capacity(count_max);
        let mut addresses = Vec::with_capacity(count_max);
        for step in 0..count_max {
            let position = fastrand::usize(step..total);
            let displaced = moved.get(&step).copied().unwrap_or(step);
            let drawn = moved.insert(position, displaced).unwrap_or(position);
            addresses.extend(self.addresses.get(drawn));
        }
        Sample { addresses, weights: Vec::new(), total }
    }

    pub(super) fn weight(&self, address: SocketAddr) -> u8 {
        self.places.get(&address).map_or(0, |place| place.weight.try_into().unwrap_or(u8::MAX))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn address(port: u16) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, 1], port))
    }

    #[test]
    fn a_draw_has_no_duplicates_and_can_begin_with_any_address_that_remains() {
        let mut pool = Pool::default();
        (0..10).chain([0, 1]).for_each(|port| pool.add(address(port), 1));
        [0, 2, 9, 1, 1].into_iter().for_each(|port| pool.remove(address(port), 1));

        fastrand::seed(1);
        let mut first = BTreeSet::new();
        for _ in 0..200 {
            let Sample { addresses, total, .. } = pool.draw(5);
            assert_eq!((BTreeSet::from_iter(&addresses).len(), total), (5, 7));
            first.insert(addresses[0].port());
        }
        assert_eq!(first, [0, 3, 4, 5, 6, 7, 8].into());
    }
}
