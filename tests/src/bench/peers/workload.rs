//! The rows of the comparison.

use std::time::Duration;

use super::aws::FILE_SIZE;
use crate::bench::load::{Case, Kind};

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
pub const LARGEST: u64 = 64 * MIB;
/// Objects up to this size are never coded.
pub const BLOCK: u64 = 64 * KIB;
/// A turn ends early when it has uploaded this much, which bounds the use of the disk.
const UPLOADED_PER_TURN: u64 = 512 * MIB;

#[derive(Clone, Debug)]
pub enum Load {
    Requests(Case),
    CliUpload,
    CliDownload,
}

#[derive(Clone, Debug)]
pub struct Workload {
    /// Such as `put-1MiB-8`: the operation, the size and the number of clients.
    pub name: String,
    pub load: Load,
    /// A main workload gets all turns, and is drawn.
    pub is_main: bool,
}

impl Workload {
    /// The workloads, in sections that each get new stores, so that the disk holds the data of only one. Reads come
    /// first, so that they do not pay for compaction or replication of earlier writes.
    pub fn sections(span: Duration) -> [Vec<Self>; 2] {
        let case = |kind, (size, clients, objects)| Case { kind, size, clients, objects, span, operations: None };
        let upload = |kind, (size, clients, _): (u64, u32, u64)| Case {
            operations: Some(UPLOADED_PER_TURN / size),
            ..case(kind, (size, clients, 0))
        };
        let sizes = [
            (4 * KIB, 32, 2000),
            (64 * KIB, 16, 500),
            (256 * KIB, 16, 200),
            (MIB, 8, 100),
            (8 * MIB, 4, 12),
            (LARGEST, 2, 2),
        ];
        let mut first = vec![case(Kind::Head, sizes[0]), case(Kind::List, (4 * KIB, 1, 2000))];
        first.push(case(Kind::Prefixes, (KIB, 1, 5000)));
        first.extend(sizes.map(|size| case(Kind::Get, size)));
        // Its turns are longer, so that they include flushes and merges of the index.
        first.push(Case { span: span * 2, ..case(Kind::Mixed, sizes[1]) });
        first.push(upload(Kind::Create, (KIB, 32, 0)));
        first.extend(sizes[..5].iter().map(|size| upload(Kind::Create, *size)));
        let cli = |name: &str, load| Self { name: name.to_owned(), load, is_main: true };
        let second = vec![
            Self::of(upload(Kind::Create, sizes[5])),
            Self::of(upload(Kind::Parts, (16 * MIB, 5, 0))),
            cli("aws-up-1GiB", Load::CliUpload),
            cli("aws-down-1GiB", Load::CliDownload),
            Self::of(upload(Kind::Parts, (8 * MIB, 10, 0))),
        ];
        [first.into_iter().map(Self::of).collect(), second]
    }

    fn of(case: Case) -> Self {
        let is_main = match case.kind {
            Kind::Head | Kind::Prefixes | Kind::Mixed => true,
            _ => [MIB, LARGEST].contains(&case.size),
        };
        Self { name: case.name().replace("create", "put"), load: Load::Requests(case), is_main }
    }

    /// The size of an object or part.
    pub fn size(&self) -> u64 {
        self.case().map_or(FILE_SIZE, |case| case.size)
    }

    pub fn case(&self) -> Option<&Case> {
        match &self.load {
            Load::Requests(case) => Some(case),
            Load::CliUpload | Load::CliDownload => None,
        }
    }
}
