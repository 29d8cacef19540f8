//! A lock that makes its volume dirty whenever it was held for writing.
//!
//! Every mutable field that a volume's report reads is behind one, so no code can change a report
//! without the next heartbeat noticing. The exceptions are the `ScrubBook`, which sets the flag
//! itself, and what all volumes of a directory share: see `Surroundings`.

use std::ops::{Deref, DerefMut};

use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};

use crate::disk::DirtyFlag;

#[derive(Debug)]
pub(super) struct Tracked<T> {
    value: RwLock<T>,
    dirty: DirtyFlag,
}

pub(super) struct TrackedWriteGuard<'a, T> {
    value: RwLockWriteGuard<'a, T>,
    dirty: &'a DirtyFlag,
}

impl<T> Tracked<T> {
    pub(super) fn new(value: T, dirty: &DirtyFlag) -> Self {
        Self { value: RwLock::new(value), dirty: dirty.clone() }
    }

    pub(super) fn read(&self) -> RwLockReadGuard<'_, T> {
        self.value.read()
    }

    pub(super) fn write(&self) -> TrackedWriteGuard<'_, T> {
        TrackedWriteGuard { value: self.value.write(), dirty: &self.dirty }
    }
}

impl<T> Deref for TrackedWriteGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> DerefMut for TrackedWriteGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.value
    }
}

impl<T> Drop for TrackedWriteGuard<'_, T> {
    fn drop(&mut self) {
        self.dirty.set();
    }
}
