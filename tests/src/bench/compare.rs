//! Compares two binaries under the same load. They alternate every second or two, so noise on a shared machine affects
//! both equally.

use std::fmt;

use crate::bench::report::Row;

pub const HEAD: &str =
    "case                 this µs/op   other µs/op   ratio (quartiles)     p50 ms   other p50   ratio";

/// The results of one case in each round.
#[derive(Debug)]
pub struct Comparison {
    case: String,
    turns: Vec<(Row, Row)>,
}

impl Comparison {
    /// Each pair holds this binary's result and the other's from the same round.
    pub fn new(case: String, turns: Vec<(Row, Row)>) -> Self {
        Self { case, turns }
    }

    fn over(&self, figure: impl Fn(&(Row, Row)) -> f64) -> [f64; 3] {
        quartiles(self.turns.iter().map(figure).collect())
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [_, own, _] = self.over(|(own, _)| own.cpu_us_per_op);
        let [_, other, _] = self.over(|(_, other)| other.cpu_us_per_op);
        let [low, ratio, high] = self.over(|(own, other)| own.cpu_us_per_op / other.cpu_us_per_op);
        let [_, own_ms, _] = self.over(|(own, _)| own.p50_ms);
        let [_, other_ms, _] = self.over(|(_, other)| other.p50_ms);
        let [_, slower, _] = self.over(|(own, other)| own.p50_ms / other.p50_ms);
        write!(
            f,
            "{:16} {own:14.1} {other:13.1} {ratio:7.3} ({low:.3}-{high:.3}) {own_ms:10.2} {other_ms:11.2} {slower:7.3}",
            self.case
        )
    }
}

/// The three quartiles, or NaN if there are no measurements.
pub(super) fn quartiles(mut figures: Vec<f64>) -> [f64; 3] {
    figures.sort_by(f64::total_cmp);
    let at = |part: usize| figures.get((figures.len().saturating_sub(1) * part + 2) / 4).copied().unwrap_or(f64::NAN);
    [at(1), at(2), at(3)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quartiles_are_where_they_belong() {
        assert_eq!(quartiles(vec![5.0, 1.0, 4.0, 2.0, 3.0]), [2.0, 3.0, 4.0]);
        assert_eq!(quartiles(vec![7.0]), [7.0; 3]);
        assert!(quartiles(vec![])[1].is_nan());
    }
}
