//! Limits wrong passwords, so that a gateway can be used neither to guess them nor to lock accounts in the directory.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};
use tokio::time::Instant;

const ACCOUNT_WINDOW: Duration = Duration::from_secs(15 * 60);
/// Many people may share the address of a proxy, so an address has a higher limit and a shorter window.
const ADDRESS_WINDOW: Duration = Duration::from_secs(60);
const ADDRESS_FACTOR: u32 = 6;
const ADDRESSES_MAX: usize = 65_536;

/// The recent failures that this gateway has seen.
pub struct Attempts {
    limit: u32,
    /// By the ID of the entry, because many spellings of a name lead to one account.
    accounts: Mutex<HashMap<String, Arc<AsyncMutex<Vec<Instant>>>>>,
    /// The start of the window, and the failures in it.
    addresses: Mutex<(Instant, HashMap<IpAddr, u32>)>,
}

/// The only attempt on an account at this time. It counts as a failure unless it [succeeds](Self::succeed), because the
/// directory may count an attempt whose response never arrives.
pub struct Attempt(OwnedMutexGuard<Vec<Instant>>);

impl Attempts {
    pub fn new(limit: u32) -> Self {
        Self { limit, accounts: Mutex::default(), addresses: Mutex::new((Instant::now(), HashMap::new())) }
    }

    /// Waits for other attempts on the account. Returns `None` if too many have failed.
    pub async fn begin(&self, id: &str) -> Option<Attempt> {
        let mut failures = self.account(id).lock_owned().await;
        failures.retain(|at| at.elapsed() < ACCOUNT_WINDOW);
        (failures.len() < self.limit as usize).then(|| {
            failures.push(Instant::now());
            Attempt(failures)
        })
    }

    fn account(&self, id: &str) -> Arc<AsyncMutex<Vec<Instant>>> {
        let mut accounts = self.accounts.lock();
        if accounts.len() == accounts.capacity() {
            let is_recent = |failures: &[Instant]| failures.iter().any(|at| at.elapsed() < ACCOUNT_WINDOW);
            accounts.retain(|_, it| Arc::strong_count(it) > 1 || it.try_lock().is_ok_and(|all| is_recent(&all)));
        }
        accounts.entry(id.to_owned()).or_default().clone()
    }

    pub fn admits(&self, address: IpAddr) -> bool {
        let addresses = self.addresses.lock();
        addresses.0.elapsed() >= ADDRESS_WINDOW
            || addresses.1.get(&network(address)).is_none_or(|failures| *failures < self.limit * ADDRESS_FACTOR)
    }

    pub fn count_failure(&self, address: IpAddr) {
        let mut addresses = self.addresses.lock();
        if addresses.0.elapsed() >= ADDRESS_WINDOW || addresses.1.len() >= ADDRESSES_MAX {
            *addresses = (Instant::now(), HashMap::new());
        }
        *addresses.1.entry(network(address)).or_default() += 1;
    }
}

impl Attempt {
    pub fn succeed(mut self) {
        self.0.clear();
    }
}

/// One IPv6 client has a whole /64.
fn network(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(address) => Ipv6Addr::from_bits((address.to_bits() >> 64) << 64).into(),
    }
}
