//! The results, as a Markdown table that grows row by row, and as a chart.

use super::setup::Contender;
use super::store::Turn;
use super::workload::{Rank, Section, Workload};
use crate::bench::compare::quartiles;
use crate::plot::bars::{self, Group};

const MIB: f64 = (1 << 20) as f64;

/// What the table says about a store.
#[derive(Clone, Debug)]
pub struct Column {
    pub contender: Contender,
    pub name: String,
    /// A name that fits beside a bar.
    pub label: String,
}

impl Column {
    pub fn holdfast(is_old: bool, is_coded: bool) -> Self {
        let label = format!("{}{}", if is_old { "old " } else { "" }, if is_coded { "coded" } else { "copies" });
        Self { contender: Contender::Holdfast { is_old, is_coded }, name: format!("Holdfast, {label}"), label }
    }

    fn is_peer(&self) -> bool {
        matches!(self.contender, Contender::Peer(_))
    }
}

/// What one store did with one workload.
#[derive(Clone, Debug)]
pub enum Cell {
    Turns(Vec<Turn>),
    /// The objects are too small to be coded.
    AsCopies,
    /// The benchmark does not set this store up as the workload requires.
    NotRun,
    Failed,
}

impl Cell {
    /// The cell before the first turn.
    pub fn empty(section: &Section, workload: &Workload, column: &Column) -> Self {
        if section.runs(workload, column.contender) {
            Self::Turns(Vec::new())
        } else if section.setup.admits(column.contender) {
            Self::AsCopies
        } else {
            Self::NotRun
        }
    }

    /// `measured` if there were turns, and otherwise why there were none.
    fn text(&self, measured: String) -> String {
        match self {
            Self::Turns(_) => measured,
            Self::AsCopies => "as copies".to_owned(),
            Self::NotRun => "not run".to_owned(),
            Self::Failed => "**FAILED**".to_owned(),
        }
    }

    /// Like every figure in this file, it is NaN if nothing was measured.
    fn figure(&self, of: impl Fn(&[Turn]) -> f64) -> f64 {
        match self {
            Self::Turns(turns) => of(turns),
            Self::AsCopies | Self::NotRun | Self::Failed => f64::NAN,
        }
    }

    fn median(&self, figure: fn(&Turn) -> f64) -> f64 {
        self.figure(|turns| quartiles(turns.iter().map(figure).collect())[1])
    }

    fn peak_mib(&self) -> f64 {
        self.figure(|turns| turns.iter().map(|turn| turn.peak_memory).max().unwrap_or(0) as f64 / MIB)
    }

    /// It sums the turns, because only some of them include a merge of the index.
    fn written_per_byte(&self) -> f64 {
        self.figure(|turns| {
            let uploaded: u64 = turns.iter().map(|turn| turn.uploaded).sum();
            let written: Option<u64> = turns.iter().map(|turn| turn.written).sum();
            written.filter(|_| uploaded > 0).map_or(f64::NAN, |written| written as f64 / uploaded as f64)
        })
    }

    fn crossings(&self) -> f64 {
        self.figure(crossings)
    }

    fn most_crossings(&self) -> f64 {
        self.figure(|turns| turns.chunks(1).map(crossings).fold(f64::NAN, f64::max))
    }
}

/// The bytes that the servers sent to each other for a byte of an object. The clients account for one more.
fn crossings(turns: &[Turn]) -> f64 {
    let moved: u64 = turns.iter().map(|turn| turn.moved).sum();
    let sent: u64 = turns.iter().map(|turn| turn.sent).sum();
    sent as f64 / moved as f64 - 1.0
}

pub struct Table {
    columns: Vec<Column>,
    /// The highest memory use of each store so far, in MiB.
    peaks: Vec<f64>,
    /// Three charts for each main workload.
    charts: Vec<Group>,
    disk_charts: Vec<Group>,
}

impl Table {
    /// Prints the head.
    pub fn begin(columns: Vec<Column>) -> Self {
        let names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
        println!(
            "\nCells show the servers' CPU time per operation, including background work, and in parentheses the \
             throughput\nthat clients see. Both are medians of turns. The ratios follow the order of Holdfast's \
             columns; above 1, Holdfast\nis ahead of the best peer. The floor is the CPU time of the unavoidable steps \
             with copies,\nor with 2+1 where only that runs. Connections include those of the clients.\n"
        );
        println!("| Workload | Unit | Turns | {} | Peer ÷ Holdfast | Throughput ÷ peer | Floor |", names.join(" | "));
        println!("|{}", "---|".repeat(names.len() + 6));
        Self { peaks: vec![f64::NAN; columns.len()], columns, charts: Vec::new(), disk_charts: Vec::new() }
    }

    /// Prints the results of a workload. `cells` are in the order of the columns.
    pub fn add(&mut self, workload: &Workload, turns: usize, cells: &[Cell], floor_us: Option<f64>) {
        let name = &workload.name;
        if workload.rank == Rank::Counted {
            let text = |cell: &Cell| cell.text(format!("{:.3} ({:.3})", cell.crossings(), cell.most_crossings()));
            let texts: Vec<String> = cells.iter().map(text).collect();
            println!(
                "| {name} | bytes between servers per byte (worst turn) | {turns} | {} | | | |",
                texts.join(" | ")
            );
        } else {
            self.add_times(workload, turns, cells, floor_us);
        }

        let is_large = workload.size() as f64 >= MIB;
        let written: Vec<f64> = cells.iter().map(Cell::written_per_byte).collect();
        if (is_large || workload.rank == Rank::Main) && written.iter().any(|figure| !figure.is_nan()) {
            self.print_cost(name, "disk bytes per byte", &written);
            if workload.rank == Rank::Main {
                let chart = self.chart(format!("{name}: disk bytes per byte"), &written);
                self.disk_charts.push(chart);
            }
        }
        if is_large && workload.rank != Rank::Counted {
            let crossings: Vec<f64> = cells.iter().map(Cell::crossings).collect();
            self.print_cost(name, "bytes between servers per byte", &crossings);
        }
        if is_large {
            let connections: Vec<f64> = cells.iter().map(|cell| cell.median(|turn| turn.connections as f64)).collect();
            self.print_cost(name, "connections opened in a turn", &connections);
        }
    }

    /// Prints CPU time and throughput, and for a main workload the peak memory.
    fn add_times(&mut self, workload: &Workload, turns: usize, cells: &[Cell], floor_us: Option<f64>) {
        let name = &workload.name;
        let mib = workload.size() as f64 / MIB;
        let (time_unit, unit_us, rate_unit, per_op) = match workload.case() {
            None => ("s per GiB", 1e6 * mib / 1024.0, "MiB/s", mib),
            Some(_) if mib > 1.0 => ("ms", 1e3, "MiB/s", mib),
            Some(_) => ("µs", 1.0, "per second", 1.0),
        };
        let cpu: Vec<f64> = cells.iter().map(|cell| cell.median(|turn| turn.cpu_us_per_op) / unit_us).collect();
        let rates: Vec<f64> = cells.iter().map(|cell| cell.median(|turn| turn.ops_per_s) * per_op).collect();
        let figures = cpu.iter().zip(&rates).map(|(cpu, rate)| format!("{} ({})", shown(*cpu), shown(*rate)));
        let texts = cells.iter().zip(figures).map(|(cell, figures)| cell.text(figures));
        println!(
            "| {name} | {time_unit} ({rate_unit}) | {turns} | {} | {} | {} | {} |",
            texts.collect::<Vec<_>>().join(" | "),
            self.ratios(&cpu, f64::min, |own, peer| peer / own),
            self.ratios(&rates, f64::max, |own, peer| own / peer),
            shown(floor_us.map_or(f64::NAN, |floor| floor / unit_us)),
        );

        let memory: Vec<f64> = cells.iter().map(Cell::peak_mib).collect();
        for (peak, now) in self.peaks.iter_mut().zip(&memory) {
            *peak = peak.max(*now);
        }
        if workload.rank != Rank::Main {
            return;
        }
        self.print_cost(name, "peak memory, MiB", &memory);
        let charts = [
            self.chart(format!("{name}: CPU, {time_unit}"), &cpu),
            self.chart(format!("Throughput, {rate_unit}"), &rates),
            self.chart("Peak memory, MiB".to_owned(), &memory),
        ];
        self.charts.extend(charts);
    }

    /// Prints the last row, and returns the chart as SVG.
    pub fn end(self) -> String {
        self.print_cost("peak memory of all processes", "MiB", &self.peaks);
        let note = "Three nodes of each store on one machine. Longer is better for throughput, shorter for the rest.";
        bars::svg(&[self.charts, self.disk_charts].concat(), note)
    }

    fn print_cost(&self, name: &str, unit: &str, costs: &[f64]) {
        let texts: Vec<String> = costs.iter().copied().map(shown).collect();
        let ratios = self.ratios(costs, f64::min, |own, peer| peer / own);
        println!("| {name} | {unit} | | {} | {ratios} | | |", texts.join(" | "));
    }

    /// The ratio of each Holdfast column to the `better` of the peers.
    fn ratios(&self, figures: &[f64], better: fn(f64, f64) -> f64, ratio: fn(f64, f64) -> f64) -> String {
        let of = |is_peer: bool| {
            let pairs = self.columns.iter().zip(figures);
            pairs.filter(move |(column, _)| column.is_peer() == is_peer).map(|(_, figure)| *figure)
        };
        let best = of(true).fold(f64::NAN, better);
        of(false).map(|own| shown(ratio(own, best))).collect::<Vec<_>>().join(" / ")
    }

    fn chart(&self, title: String, figures: &[f64]) -> Group {
        let labels = self.columns.iter().map(|column| column.label.clone());
        Group { title, bars: labels.zip(figures.iter().copied()).collect() }
    }
}

fn shown(figure: f64) -> String {
    match figure {
        figure if !figure.is_finite() => "–".to_owned(),
        figure if figure < 10.0 => format!("{figure:.2}"),
        figure if figure < 100.0 => format!("{figure:.1}"),
        figure => format!("{figure:.0}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::peers::Peer;

    #[test]
    fn the_bytes_of_the_clients_are_no_crossing() {
        let turn = |moved, sent| Turn { moved, sent, ..Turn::default() };
        let cell = Cell::Turns(vec![turn(100, 200), turn(300, 750)]);
        assert_eq!(cell.crossings(), 1.375);
        assert_eq!(cell.most_crossings(), 1.5);
        assert!(Cell::NotRun.crossings().is_nan());
    }

    #[test]
    fn ratios_are_to_the_best_peer_that_was_measured() {
        let own = Column::holdfast(false, false);
        let peer = Column { contender: Contender::Peer(Peer::Minio), ..own.clone() };
        let table = Table::begin(vec![own.clone(), own, peer.clone(), peer.clone(), peer]);
        let figures = [2.0, f64::NAN, 8.0, f64::NAN, 5.0];
        assert_eq!(table.ratios(&figures, f64::min, |own, peer| peer / own), "2.50 / –");
        assert_eq!(table.ratios(&figures, f64::max, |own, peer| own / peer), "0.25 / –");
    }
}
