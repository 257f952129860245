//! Bar charts side by side, each with its own scale.

use std::fmt::Write;

use super::COLOURS;

const COLUMNS: usize = 3;
const WIDTH: f64 = 240.0;
/// Above the first bar, and from one to the next.
const HEAD: f64 = 30.0;
const STEP: f64 = 18.0;
/// Where bars begin, and how long the longest is.
const LEFT: f64 = 74.0;
const LONGEST: f64 = 112.0;

/// Bars with one scale.
#[derive(Clone, Debug)]
pub struct Group {
    /// The title, including the unit.
    pub title: String,
    /// Names and values. A value of NaN has no bar, but uses up its colour.
    pub bars: Vec<(String, f64)>,
}

/// Draws the groups in rows of three, with `note` below them.
pub fn svg(groups: &[Group], note: &str) -> String {
    let bars = groups.iter().map(|group| group.bars.len()).max().unwrap_or(0);
    let row = HEAD + bars as f64 * STEP + 14.0;
    let height = groups.len().div_ceil(COLUMNS) as f64 * row + 18.0;
    let mut out = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {} {height}\" font-family=\"sans-serif\" font-size=\"11\">\n\
         <style>text{{fill:#333}}@media(prefers-color-scheme:dark){{text{{fill:#ccc}}}}</style>\n",
        WIDTH * COLUMNS as f64
    );
    for (at, group) in groups.iter().enumerate() {
        let (x, y) = ((at % COLUMNS) as f64 * WIDTH, (at / COLUMNS) as f64 * row);
        let longest = group.bars.iter().map(|(_, value)| *value).fold(f64::MIN_POSITIVE, f64::max);
        let _ = writeln!(out, "<text x=\"{}\" y=\"{}\" font-weight=\"bold\">{}</text>", x + 8.0, y + 18.0, group.title);
        let coloured = group.bars.iter().zip(COLOURS.iter().cycle()).filter(|((_, value), _)| !value.is_nan());
        for (number, ((name, value), colour)) in coloured.enumerate() {
            let (top, len) = (y + HEAD + number as f64 * STEP, value / longest * LONGEST);
            let (from, base) = (x + LEFT, top + 10.0);
            let _ = writeln!(out, "<text x=\"{}\" y=\"{base:.1}\" text-anchor=\"end\">{name}</text>", from - 6.0);
            let _ =
                writeln!(out, "<rect x=\"{from}\" y=\"{top:.1}\" width=\"{len:.1}\" height=\"12\" fill=\"{colour}\"/>");
            let _ = writeln!(out, "<text x=\"{:.1}\" y=\"{base:.1}\">{}</text>", from + len + 5.0, shown(*value));
        }
    }
    let _ = writeln!(out, "<text x=\"8\" y=\"{}\">{note}</text>", height - 6.0);
    out.push_str("</svg>\n");
    out
}

/// Formats a value with two significant digits.
fn shown(value: f64) -> String {
    match value {
        value if value < 1.0 => format!("{value:.2}"),
        value if value < 10.0 => format!("{value:.1}"),
        value => format!("{value:.0}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_bar_of_each_group_is_as_long_as_there_is_room() {
        let group = |title: &str, values: [f64; 2]| Group {
            title: title.to_owned(),
            bars: values.iter().map(|value| (format!("b{value}"), *value)).collect(),
        };
        let drawn = svg(&[group("one", [0.25, 0.5]), group("two", [100.0, 31.4])], "a note");
        assert_eq!(drawn.matches("<rect").count(), 4);
        assert_eq!((drawn.matches("width=\"112.0\"").count(), drawn.matches("width=\"56.0\"").count()), (2, 1));
        assert!(
            drawn.contains(">0.50<") && drawn.contains(">31<") && drawn.contains("a note") && !drawn.contains("NaN")
        );
    }
}
