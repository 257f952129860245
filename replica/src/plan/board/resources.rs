//! The resources that the board counts, and how much of them a replica or a leadership uses.

use holdfast_wire::balance::MoveKind;

use crate::plan::{GroupReport, RESOURCES};

pub const CPU: usize = 0;
pub const MEMORY: usize = 1;
pub const DISK: usize = 2;
pub const REPLICAS: usize = 3;
pub const LEADERS: usize = 4;

/// An amount of each resource, in the order of [`RESOURCES`].
pub type PerResource = [f64; RESOURCES.len()];

/// The resources that a replica or a leadership uses.
pub fn concerned(what: MoveKind) -> &'static [usize] {
    match what {
        MoveKind::Replica => &[CPU, MEMORY, DISK, REPLICAS],
        MoveKind::Leader => &[CPU, LEADERS],
    }
}

pub fn percent(part: f64) -> u32 {
    (part * 100.0).round() as u32
}

pub fn add(taken: &mut PerResource, amounts: &PerResource, times: f64) {
    for (taken, amount) in taken.iter_mut().zip(amounts) {
        *taken += times * amount;
    }
}

/// How much of each resource a replica or a leadership uses.
pub fn amounts(what: MoveKind, report: Option<&GroupReport>) -> PerResource {
    let (takes, leading) = report.map_or_else(Default::default, |report| (report.takes, report.leading));
    match what {
        MoveKind::Replica => [takes.cpu, takes.memory, takes.disk, 1.0, 0.0],
        MoveKind::Leader => [leading, 0.0, 0.0, 0.0, 1.0],
    }
}
