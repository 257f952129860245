//! Compares Holdfast with other stores. Each runs three nodes on this machine, and they take turns on every workload.

mod ceph;
mod garage;
mod site;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use self::site::Site;
use super::compare::quartiles;
use super::least::Steps;
use super::load::{Case, Kind};
use super::report::Row;
use super::subject::Subject;
use super::{Measured, meter};
use crate::cluster::{Cluster, Options};

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const LARGEST: u64 = 64 * MIB;

/// The workloads. Reads come first, so that they do not pay for compaction or replication of earlier writes.
pub fn cases(span: Duration) -> Vec<Case> {
    let case = |kind, (size, clients, objects)| Case { kind, size, clients, objects, span, operations: None };
    let sizes = [
        (4 * KIB, 32, 2000),
        (64 * KIB, 16, 500),
        (256 * KIB, 16, 200),
        (MIB, 8, 100),
        (8 * MIB, 4, 12),
        (LARGEST, 2, 2),
    ];
    let mut all = vec![case(Kind::Head, sizes[0]), case(Kind::List, (4 * KIB, 1, 2000))];
    all.extend(sizes.map(|size| case(Kind::Get, size)));
    all.extend([case(Kind::Create, (KIB, 32, 0)), case(Kind::Mixed, sizes[1])]);
    all.extend(sizes.map(|(size, clients, _)| case(Kind::Create, (size, clients, 0))));
    all.push(case(Kind::Parts, (16 * MIB, 5, 0)));
    all
}

/// Prints the median CPU time per operation over `turns` rounds for Holdfast, another build of it, and the other stores
/// that are installed.
pub async fn table(cases: &[Case], turns: usize, options: Options, other: Option<PathBuf>) -> Measured<()> {
    let mut clusters = vec![Cluster::start_with(options.clone()).await?];
    if let Some(program) = other {
        clusters.push(Cluster::start_of(program, options).await?);
    }
    let sites: Vec<Site> = [garage::start().await?, ceph::start().await?].into_iter().flatten().collect();
    let mut subjects: Vec<Subject> = clusters.iter().map(|cluster| Subject::of(cluster, LARGEST)).collect();
    subjects.extend(sites.iter().map(|site| site.subject(LARGEST)));
    for subject in &mut subjects {
        subject.make_buckets().await?;
        // New keys start after the ones that are read.
        subject.target.first = 10_000;
    }
    let steps = Steps::measure(clusters[0].dir()).await?;
    let mut names = ["Holdfast", "other build"][..clusters.len()].to_vec();
    names.extend(sites.iter().map(|site| site.name.as_str()));
    println!("{steps}\n\nµs of CPU per operation (operations per second)\n");
    println!("| case | {} | best peer ÷ Holdfast | floor | Holdfast ÷ floor |", names.join(" | "));
    println!("|{}", "---|".repeat(names.len() + 4));

    let (began, stolen) = (Instant::now(), meter::stolen_ms()?);
    let mut filled = Vec::new();
    for case in cases {
        if case.objects > 0 && !filled.contains(&case.size) {
            filled.push(case.size);
            for subject in &mut subjects {
                subject.fill(case).await?;
                subject.run(&Case { span: case.span / 2, ..case.clone() }).await?;
            }
        }
        let rows = in_turns(&mut subjects, case, turns).await?;
        let cpu: Vec<f64> = rows.iter().map(|rows| median(rows, |row| row.cpu_us_per_op)).collect();
        let cells =
            cpu.iter().zip(&rows).map(|(cpu, rows)| format!("{cpu:.0} ({:.0})", median(rows, |row| row.ops_per_s)));
        let best = cpu[clusters.len()..].iter().copied().reduce(f64::min);
        println!(
            "| {} | {} | {} | {} |",
            case.name(),
            cells.collect::<Vec<_>>().join(" | "),
            best.map_or("–".to_owned(), |best| format!("{:.1}", best / cpu[0])),
            steps.least(case)?.map_or("– | –".to_owned(), |least| format!("{least:.0} | {:.1}", cpu[0] / least)),
        );
    }
    println!("\nCPU steal time was {} ms in {:.0?}", meter::stolen_ms()? - stolen, began.elapsed());
    for (name, subject) in names.iter().zip(&subjects) {
        let peaks: u64 = subject.usage()?.iter().map(|usage| usage.peak_rss).sum();
        println!("{name}: peak memory of all processes was {} MiB", peaks >> 20);
    }
    Ok(())
}

/// Returns the rows of each subject. A different subject goes first in each round.
async fn in_turns(subjects: &mut [Subject], case: &Case, turns: usize) -> Measured<Vec<Vec<Row>>> {
    let mut rows = vec![Vec::new(); subjects.len()];
    for turn in 0..turns {
        for at in (0..subjects.len()).cycle().skip(turn).take(subjects.len()) {
            // A store that does not sync leaves gigabytes of dirty pages, which would delay the next store's syncs.
            rustix::fs::sync();
            rows[at].push(subjects[at].run(case).await?);
        }
    }
    Ok(rows)
}

fn median(rows: &[Row], figure: fn(&Row) -> f64) -> f64 {
    quartiles(rows.iter().map(figure).collect())[1]
}
