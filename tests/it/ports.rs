//! Ports for the tests' servers. No two tests get the same port, even if they are in different processes.
//!
//! A server's port is unbound until it starts, and during a restart. So a process reserves a block of ports
//! at a time, by listening on the block's first port until it exits.

use std::{
    collections::BTreeSet,
    net::TcpListener,
    ops::Range,
    sync::{LazyLock, Mutex},
};

/// Above the fixed ports of the stored releases, and below those that the kernel gives to outgoing connections.
const PORTS: Range<u16> = 20_000..32_000;
const BLOCK_LEN: u16 = 100;

#[derive(Default)]
struct Allocator {
    reservations: Vec<TcpListener>,
    /// The unallocated ports of the latest block.
    unused: Range<u16>,
}

impl Allocator {
    fn allocate(&mut self) -> u16 {
        loop {
            match self.unused.find(|port| listen(*port).is_some()) {
                Some(port) => return port,
                None => self.reserve_block(),
            }
        }
    }

    fn reserve_block(&mut self) {
        let reservation = PORTS.step_by(BLOCK_LEN.into()).find_map(listen);
        let reservation = reservation.expect("all blocks of ports are reserved: run fewer tests");
        let first = reservation.local_addr().unwrap().port();
        self.reservations.push(reservation);
        self.unused = first + 1..first + BLOCK_LEN;
    }
}

fn listen(port: u16) -> Option<TcpListener> {
    TcpListener::bind(("127.0.0.1", port)).ok()
}

/// A port on which nothing listens, and that no other test gets.
pub fn free_port() -> u16 {
    static ALLOCATOR: LazyLock<Mutex<Allocator>> = LazyLock::new(Mutex::default);
    ALLOCATOR.lock().unwrap().allocate()
}

#[test]
fn two_allocators_never_give_out_the_same_port() {
    let mut allocators = [Allocator::default(), Allocator::default()];
    let mut ports = BTreeSet::new();
    for _ in 0..2 * BLOCK_LEN {
        for allocator in &mut allocators {
            let port = allocator.allocate();
            assert!(ports.insert(port), "{port}");
        }
    }
}
