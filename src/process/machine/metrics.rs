//! Merges the metrics of a supervisor and its nodes into one page.

use std::collections::{BTreeMap, HashSet};
use std::fmt::Write;

/// Lists each family once, as Prometheus requires. The statistics of a node's process get its name as a label. Of any
/// other series that several processes export, the first is kept.
pub fn merge(own: &str, nodes: &[(&str, String)]) -> String {
    let (mut families, mut seen) = (BTreeMap::<&str, String>::new(), HashSet::new());
    for (node, page) in [(None, own)].into_iter().chain(nodes.iter().map(|(node, page)| (Some(node), &page[..]))) {
        let mut family = "";
        for line in page.lines() {
            if let Some(help) = line.strip_prefix("# HELP ") {
                family = help.split(' ').next().unwrap_or_default();
            }
            let text = families.entry(family).or_default();
            let (series, value) = line.rsplit_once(' ').unwrap_or((line, ""));
            match node.filter(|_| series.starts_with("process_")) {
                Some(node) => writeln!(text, "{series}{{node=\"{node}\"}} {value}"),
                None if seen.insert(series) => writeln!(text, "{line}"),
                None => Ok(()),
            }
            .expect("writing to a string");
        }
    }
    families.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn families_are_declared_once_and_series_are_unique() {
        let page = |samples: &str| {
            format!(
                "# HELP a An a.\n# TYPE a gauge\n{samples}a{{bucket=\"b\"}} 7\n\
                 # HELP process_threads Threads.\n# TYPE process_threads gauge\nprocess_threads 3\n"
            )
        };
        let nodes = [("n1", page("a{node=\"n1\"} 1\n")), ("n2", page("a{node=\"n2\"} 2\n"))];
        assert_eq!(
            merge(&page(""), &nodes),
            "# HELP a An a.\n# TYPE a gauge\na{bucket=\"b\"} 7\na{node=\"n1\"} 1\na{node=\"n2\"} 2\n\
             # HELP process_threads Threads.\n# TYPE process_threads gauge\nprocess_threads 3\n\
             process_threads{node=\"n1\"} 3\nprocess_threads{node=\"n2\"} 3\n"
        );
    }
}
