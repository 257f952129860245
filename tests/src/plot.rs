//! Plots time series as an SVG that is legible on light and dark pages.

pub mod bars;

use std::fmt::Write;

/// A colour-blind-safe palette.
const COLOURS: [&str; 6] = ["#0072b2", "#e69f00", "#009e73", "#d55e00", "#cc79a7", "#56b4e9"];
const WIDTH: f64 = 720.0;
const HEIGHT: f64 = 170.0;
/// The left, right, top and bottom margins.
const MARGIN: (f64, f64, f64, f64) = (48.0, 64.0, 26.0, 22.0);

/// One time series.
#[derive(Clone, Debug, Default)]
pub struct Line {
    pub name: String,
    /// Seconds and value.
    pub points: Vec<(f64, f64)>,
}

/// Series that share a scale.
#[derive(Clone, Debug)]
pub struct Panel {
    /// The title, including the unit.
    pub title: String,
    pub lines: Vec<Line>,
}

/// Stacks panels on a shared time axis. `marks` are labelled moments.
pub fn svg(panels: &[Panel], marks: &[(f64, String)]) -> String {
    let points = panels.iter().flat_map(|panel| &panel.lines).flat_map(|line| &line.points);
    let end = points.map(|(at, _)| *at).fold(1.0, f64::max);
    let height = HEIGHT * panels.len() as f64;
    let (left, right, above, below) = MARGIN;
    let x = |at: f64| left + at / end * (WIDTH - left - right);
    let mut out = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {height}\" font-family=\"sans-serif\" \
         font-size=\"11\">\n<style>text{{fill:#333}}.grid{{stroke:#8884}}\
         @media(prefers-color-scheme:dark){{text{{fill:#ccc}}}}</style>\n"
    );
    for (at, panel) in panels.iter().enumerate() {
        let (top, bottom) = (at as f64 * HEIGHT + above, (at + 1) as f64 * HEIGHT - below);
        let most = panel.lines.iter().flat_map(|line| &line.points).map(|(_, value)| *value).fold(0.0, f64::max);
        let step = step(most);
        let scale = (most / step).ceil().max(1.0) * step;
        let y = |value: f64| bottom - value / scale * (bottom - top);
        let _ = writeln!(out, "<text x=\"{left}\" y=\"{}\" font-weight=\"bold\">{}</text>", top - 10.0, panel.title);
        for line in 0..=(scale / step).round() as u32 {
            let value = f64::from(line) * step;
            let (y, end) = (y(value), WIDTH - right);
            let _ = writeln!(out, "<path class=\"grid\" d=\"M{left} {y:.1}H{end}\"/>");
            let _ = writeln!(out, "<text x=\"{}\" y=\"{:.1}\" text-anchor=\"end\">{value}</text>", left - 6.0, y + 4.0);
        }
        for (moment, name) in marks {
            let x = x(*moment);
            let _ = writeln!(out, "<path class=\"grid\" stroke-dasharray=\"3 3\" d=\"M{x:.1} {top}V{bottom}\"/>");
            if at == 0 {
                let _ = writeln!(out, "<text x=\"{:.1}\" y=\"{}\">{name}</text>", x + 3.0, top + 8.0);
            }
        }
        let mut names = Vec::new();
        for (line, colour) in panel.lines.iter().zip(COLOURS.iter().cycle()) {
            let points = line.points.iter().map(|(at, value)| format!("{:.1},{:.1}", x(*at), y(*value)));
            let points = points.collect::<Vec<_>>().join(" ");
            let _ =
                writeln!(out, "<polyline fill=\"none\" stroke=\"{colour}\" stroke-width=\"1.5\" points=\"{points}\"/>");
            names.push((line.points.last().map_or(bottom, |(_, value)| y(*value)), &line.name, colour));
        }
        // Labels are placed at the ends of their lines, without overlapping.
        names.sort_by(|a, b| a.0.total_cmp(&b.0));
        let mut free = top;
        for (y, name, colour) in names {
            let y = y.max(free);
            free = y + 12.0;
            let x = WIDTH - right + 6.0;
            let _ = writeln!(out, "<text x=\"{x}\" y=\"{:.1}\" style=\"fill:{colour}\">{name}</text>", y + 4.0);
        }
    }
    let _ = writeln!(out, "<text x=\"{}\" y=\"{}\">{end:.0} s</text>", WIDTH - right - 24.0, height - 6.0);
    out.push_str("</svg>\n");
    out
}

/// A round grid step that gives about five lines up to `most`.
fn step(most: f64) -> f64 {
    let rough = (most / 5.0).max(1e-9);
    let power = 10f64.powf(rough.log10().floor());
    [1.0, 2.0, 5.0, 10.0].map(|times| times * power).into_iter().find(|step| *step >= rough).unwrap_or(rough)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scales_are_round() {
        assert_eq!(
            [0.9, 4.0, 37.0, 100.0, 101.0].map(step).map(|step| (step * 100.0).round()),
            [20.0, 100.0, 1000.0, 2000.0, 5000.0]
        );
    }

    #[test]
    fn every_line_and_mark_is_drawn_within_the_picture() {
        let line = |name: &str, high| Line { name: name.to_owned(), points: vec![(0.0, 0.0), (10.0, high)] };
        let panel = Panel { title: "Disk, %".to_owned(), lines: vec![line("n1", 40.0), line("n2", 41.0)] };
        let drawn = svg(&[panel.clone(), panel], &[(5.0, "n2 joins".to_owned())]);
        assert_eq!((drawn.matches("<polyline").count(), drawn.matches("n2 joins").count()), (4, 1));
        assert!(!drawn.contains("NaN") && !drawn.contains("inf"), "{drawn}");
    }
}
