//! Per-key concurrency limits, such as connections per member or handshakes per address.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Mutex, PoisonError};

/// The number of slots in use for each key.
#[derive(Debug)]
pub struct ConnectionSlots<K: Ord>(Arc<Mutex<BTreeMap<K, usize>>>);

/// An acquired slot, which is released on drop.
#[derive(Debug)]
pub struct ConnectionSlot<K: Ord> {
    key: K,
    slots: ConnectionSlots<K>,
}

impl<K: Ord> Clone for ConnectionSlots<K> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<K: Ord> Default for ConnectionSlots<K> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<K: Ord + Clone> ConnectionSlots<K> {
    /// Acquires a slot for `key`, if the key holds fewer than `limit`.
    pub fn try_acquire(&self, key: &K, limit: usize) -> Option<ConnectionSlot<K>> {
        // The counts remain valid even if the lock is poisoned.
        let mut slots_in_use = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let count = slots_in_use.get(key).copied().unwrap_or(0);
        if count >= limit {
            return None;
        }
        slots_in_use.insert(key.clone(), count + 1);
        Some(ConnectionSlot { key: key.clone(), slots: self.clone() })
    }
}

impl ConnectionSlots<IpAddr> {
    /// Acquires a slot for a peer's address. All IPv6 addresses of one /64 network share their slots, because a single
    /// machine can usually use any of them.
    pub fn try_acquire_for(&self, peer: IpAddr, limit: usize) -> Option<ConnectionSlot<IpAddr>> {
        let key = match peer.to_canonical() {
            IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
            address @ IpAddr::V4(_) => address,
        };
        self.try_acquire(&key, limit)
    }
}

impl<K: Ord> Drop for ConnectionSlot<K> {
    fn drop(&mut self) {
        let mut slots_in_use = self.slots.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(count) = slots_in_use.get_mut(&self.key) {
            *count -= 1;
            if *count == 0 {
                slots_in_use.remove(&self.key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv6_network_counts_as_one_peer_and_ipv4_addresses_stay_apart() {
        let slots = ConnectionSlots::default();
        let acquire = |address: &str| slots.try_acquire_for(address.parse().unwrap(), 1);
        let held = ["2001:db8::1", "2001:db8:0:1::1", "::ffff:192.0.2.1", "::ffff:192.0.2.2"];
        let _held = held.map(|address| acquire(address).unwrap());
        assert!(acquire("2001:db8::2").is_none() && acquire("192.0.2.1").is_none());
    }

    #[test]
    fn slots_are_limited_per_key_and_released_on_drop() {
        let slots = ConnectionSlots::default();
        let first = slots.try_acquire(&"a", 2).unwrap();
        let second = slots.try_acquire(&"a", 2).unwrap();
        assert!(slots.try_acquire(&"a", 2).is_none());
        assert!(slots.try_acquire(&"b", 2).is_some(), "each key has its own limit");
        drop(first);
        let third = slots.try_acquire(&"a", 2).unwrap();
        drop((second, third));
        assert!(slots.0.lock().unwrap().is_empty(), "keys without slots are removed from the map");
    }
}
