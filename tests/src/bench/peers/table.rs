//! The results, as a Markdown table that grows row by row, and as a chart.

use super::store::{Column, Turn};
use super::workload::Workload;
use crate::bench::compare::quartiles;
use crate::plot::bars::{self, Group};

const MIB: f64 = (1 << 20) as f64;

/// What one store did with one workload.
#[derive(Clone, Debug)]
pub enum Cell {
    Turns(Vec<Turn>),
    /// The objects are too small to be coded.
    AsCopies,
    Failed,
}

impl Cell {
    /// Like every figure in this file, it is NaN if nothing was measured.
    fn figure(&self, of: impl Fn(&[Turn]) -> f64) -> f64 {
        match self {
            Self::Turns(turns) => of(turns),
            Self::AsCopies | Self::Failed => f64::NAN,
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
             with copies.\n"
        );
        println!("| Workload | Unit | Turns | {} | Peer ÷ Holdfast | Throughput ÷ peer | Floor |", names.join(" | "));
        println!("|{}", "---|".repeat(names.len() + 6));
        Self { peaks: vec![f64::NAN; columns.len()], columns, charts: Vec::new(), disk_charts: Vec::new() }
    }

    /// Prints the results of a workload. `cells` are in the order of the columns.
    pub fn add(&mut self, workload: &Workload, turns: usize, cells: &[Cell], floor_us: Option<f64>) {
        let (name, mib) = (&workload.name, workload.size() as f64 / MIB);
        let (time_unit, unit_us, rate_unit, per_op) =
            if mib > 1.0 { ("ms", 1e3, "MiB/s", mib) } else { ("µs", 1.0, "per second", 1.0) };
        let cpu: Vec<f64> = cells.iter().map(|cell| cell.median(|turn| turn.cpu_us_per_op) / unit_us).collect();
        let rates: Vec<f64> = cells.iter().map(|cell| cell.median(|turn| turn.ops_per_s) * per_op).collect();
        let texts = cells.iter().zip(cpu.iter().zip(&rates)).map(|(cell, (cpu, rate))| match cell {
            Cell::Turns(_) => format!("{} ({})", shown(*cpu), shown(*rate)),
            Cell::AsCopies => "as copies".to_owned(),
            Cell::Failed => "**FAILED**".to_owned(),
        });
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
        if !workload.is_main {
            return;
        }
        let charts = [
            self.chart(format!("{name}: CPU, {time_unit}"), &cpu),
            self.chart(format!("Throughput, {rate_unit}"), &rates),
            self.chart("Peak memory, MiB".to_owned(), &memory),
        ];
        self.charts.extend(charts);
        let written: Vec<f64> = cells.iter().map(Cell::written_per_byte).collect();
        if written.iter().any(|figure| !figure.is_nan()) {
            self.print_cost(name, "disk bytes per byte", &written);
            if workload.case().is_some() {
                let chart = self.chart(format!("{name}: disk bytes per byte"), &written);
                self.disk_charts.push(chart);
            }
        }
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
            pairs.filter(move |(column, _)| column.is_peer == is_peer).map(|(_, figure)| *figure)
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

    #[test]
    fn ratios_are_to_the_best_peer_that_was_measured() {
        let column = |is_peer| Column { name: String::new(), label: String::new(), is_peer, is_coded: false };
        let table = Table::begin([false, false, true, true, true].map(column).to_vec());
        let figures = [2.0, f64::NAN, 8.0, f64::NAN, 5.0];
        assert_eq!(table.ratios(&figures, f64::min, |own, peer| peer / own), "2.50 / –");
        assert_eq!(table.ratios(&figures, f64::max, |own, peer| own / peer), "0.25 / –");
    }
}
