//! The rows of the comparison.

use std::time::Duration;

use super::aws::Transfer;
use super::setup::{Contender, Layout, Setup};
use crate::bench::load::{Case, Kind, size_name};

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const LARGEST: u64 = 64 * MIB;
/// Objects up to this size are never coded.
pub const BLOCK: u64 = 64 * KIB;
/// A turn ends early when it has uploaded this much, which bounds the use of the disk.
const UPLOADED_PER_TURN: u64 = 512 * MIB;
/// The size of the file in workloads that only count bytes.
const COUNTED_SIZE: u64 = 128 * MIB;

#[derive(Clone, Debug)]
pub enum Load {
    Requests(Case),
    Cli(Transfer),
}

/// How a workload is measured and shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rank {
    /// It gets all turns, and is drawn.
    Main,
    Minor,
    /// It gets one turn.
    Single,
    /// Like a minor one, but without times: only bytes and connections are shown.
    Counted,
}

#[derive(Clone, Debug)]
pub struct Workload {
    /// Such as `put-1MiB-8`: the operation, the size and the number of clients.
    pub name: String,
    pub load: Load,
    pub rank: Rank,
}

/// Workloads that share their stores. Each section gets new ones, so that the disk holds the data of only one.
pub struct Section {
    pub setup: Setup,
    pub workloads: Vec<Workload>,
}

impl Section {
    /// `span` is the length of a turn of requests, and `file_size` what the main workloads with `aws s3 cp` copy.
    pub fn all(span: Duration, file_size: u64) -> Vec<Self> {
        let main = |name: &str, has_tls, has_sse| Self {
            setup: Setup::Coded { has_tls },
            workloads: Workload::copies(name, file_size, has_sse, Rank::Main).into(),
        };
        let counted = |name: &str, layout| Self {
            setup: Setup::Network(layout),
            workloads: Workload::copies(name, COUNTED_SIZE, false, Rank::Counted).into(),
        };

        let mut sections = vec![main("cp-http", false, false), main("cp-tls", true, false), main("cp-sse", true, true)];
        sections.push(Self::of_user(span));
        sections.extend(Self::plain(span));
        sections.extend([
            counted("network-3-apart", Layout { is_apart: true, ..Layout::STANDARD }),
            counted("network-6-apart", Layout { nodes: 6, replicas: 6, code: "4+2", is_apart: true }),
            counted("network-12-combined", Layout { nodes: 12, ..Layout::STANDARD }),
        ]);
        sections
    }

    fn of_user(span: Duration) -> Self {
        let workload = |(operation, kind, objects): (&str, Kind, u64)| Workload {
            name: format!("tls-user-{operation}"),
            load: Load::Requests(Case { kind, size: 4 * KIB, clients: 32, objects, span, operations: None }),
            rank: Rank::Main,
        };
        let operations = [
            ("head", Kind::Head, 500),
            ("get", Kind::Get, 500),
            ("connect", Kind::Connect, 500),
            ("put", Kind::Create, 0),
        ];
        Self { setup: Setup::User, workloads: operations.map(workload).into() }
    }

    /// Reads come first, so that they do not pay for compaction or replication of earlier writes.
    fn plain(span: Duration) -> [Self; 2] {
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

        let mut second =
            vec![Workload::of(upload(Kind::Create, sizes[5])), Workload::of(upload(Kind::Parts, (16 * MIB, 5, 0)))];
        second.extend(Workload::copies("aws", 1024 * MIB, false, Rank::Single));
        second.push(Workload::of(upload(Kind::Parts, (8 * MIB, 10, 0))));
        [first.into_iter().map(Workload::of).collect(), second].map(|workloads| Self { setup: Setup::Plain, workloads })
    }

    /// Whether `contender` runs `workload`. Where Holdfast also runs with copies, the coded one skips small objects.
    pub fn runs(&self, workload: &Workload, contender: Contender) -> bool {
        let is_as_copies = self.setup == Setup::Plain && contender.is_coded() && workload.size() <= BLOCK;
        self.setup.admits(contender) && !is_as_copies
    }

    pub fn needs(&self, contender: Contender) -> bool {
        self.workloads.iter().any(|workload| self.runs(workload, contender))
    }

    /// The size of the largest object or part that the load generator sends.
    pub fn largest(&self) -> u64 {
        self.workloads.iter().filter_map(Workload::case).map(|case| case.size).max().unwrap_or(0)
    }
}

impl Workload {
    fn of(case: Case) -> Self {
        let is_main = match case.kind {
            Kind::Head | Kind::Prefixes | Kind::Mixed => true,
            _ => [MIB, LARGEST].contains(&case.size),
        };
        let rank = if is_main { Rank::Main } else { Rank::Minor };
        Self { name: case.name().replace("create", "put"), load: Load::Requests(case), rank }
    }

    /// An upload with `aws s3 cp`, and the download of the same file.
    fn copies(name: &str, size: u64, has_sse: bool, rank: Rank) -> [Self; 2] {
        let size_name = if size.is_multiple_of(1 << 30) { format!("{}GiB", size >> 30) } else { size_name(size) };
        [("up", true), ("down", false)].map(|(direction, is_upload)| Self {
            name: format!("{name}-{direction}-{size_name}"),
            load: Load::Cli(Transfer { is_upload, size, has_sse }),
            rank,
        })
    }

    /// The size of an object or part.
    pub fn size(&self) -> u64 {
        match &self.load {
            Load::Requests(case) => case.size,
            Load::Cli(transfer) => transfer.size,
        }
    }

    pub fn case(&self) -> Option<&Case> {
        match &self.load {
            Load::Requests(case) => Some(case),
            Load::Cli(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::peers::Peer;

    const COPIES: Contender = Contender::Holdfast { is_old: false, is_coded: false };
    const CODED: Contender = Contender::Holdfast { is_old: false, is_coded: true };
    const MINIO: Contender = Contender::Peer(Peer::Minio);
    const SEAWEEDFS: Contender = Contender::Peer(Peer::Seaweedfs);
    const GARAGE: Contender = Contender::Peer(Peer::Garage);

    fn sections() -> Vec<Section> {
        Section::all(Duration::from_secs(1), 512 * MIB)
    }

    #[test]
    fn the_name_of_a_workload_selects_no_other() {
        let names: Vec<String> = sections().into_iter().flat_map(|it| it.workloads).map(|it| it.name).collect();
        for name in &names {
            assert_eq!(names.iter().filter(|other| other.contains(name.as_str())).count(), 1, "{name}");
        }
    }

    #[test]
    fn a_workload_needs_only_the_stores_that_run_it() {
        let needed = |name: &str| -> Vec<Contender> {
            let mut sections = sections();
            sections.iter_mut().for_each(|section| section.workloads.retain(|workload| workload.name == name));
            let contenders = [COPIES, CODED, MINIO, SEAWEEDFS, GARAGE].into_iter();
            contenders.filter(|contender| sections.iter().any(|section| section.needs(*contender))).collect()
        };

        assert_eq!(needed("cp-sse-down-512MiB"), [CODED, MINIO]);
        assert_eq!(needed("tls-user-connect"), [CODED, MINIO, SEAWEEDFS]);
        assert_eq!(needed("network-6-apart-up-128MiB"), [CODED]);
        assert_eq!(needed("head-4KiB-32"), [COPIES, MINIO, SEAWEEDFS, GARAGE]);
        assert_eq!(needed("aws-up-1GiB"), [COPIES, CODED, MINIO, SEAWEEDFS, GARAGE]);
    }
}
