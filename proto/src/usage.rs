//! Sums of resource usage.

use std::ops::AddAssign;

use crate::skep::ResourceUsage;

impl ResourceUsage {
    /// All values, in the order of the fields.
    pub fn values(&self) -> [u64; 6] {
        [
            self.nano_cpus,
            self.memory_bytes,
            self.receive_rate,
            self.send_rate,
            self.read_rate,
            self.write_rate,
        ]
    }
}

impl From<[u64; 6]> for ResourceUsage {
    fn from(values: [u64; 6]) -> ResourceUsage {
        let [nano_cpus, memory_bytes, receive_rate, send_rate, read_rate, write_rate] = values;
        ResourceUsage { nano_cpus, memory_bytes, receive_rate, send_rate, read_rate, write_rate }
    }
}

/// Saturates, because the values come from other machines.
impl AddAssign for ResourceUsage {
    fn add_assign(&mut self, other: ResourceUsage) {
        let (own, other) = (self.values(), other.values());
        *self = std::array::from_fn(|index| own[index].saturating_add(other[index])).into();
    }
}
