//! Metrics of remotes and migrations, as seen by this process's gateway.

use std::fmt;

use holdfast_gateway_store::RemoteError;
use holdfast_wire::metrics::MetricsPage;
use holdfast_wire::migration::Migration;

/// `counts` has the number of answered and of failed requests for each remote.
pub fn remotes(
    page: &mut MetricsPage<'_>,
    counts: &[(String, [u64; 2])],
    errors: &[(String, RemoteError)],
) -> fmt::Result {
    let requests = counts.iter().flat_map(|(name, counts)| {
        let labels = |result: &str| vec![("remote", name.clone()), ("result", result.to_owned())];
        [(labels("answered"), counts[0]), (labels("failed"), counts[1])]
    });
    page.counter("holdfast_remote_requests_total", "Requests sent to a remote.", requests)?;
    let up = counts.iter().map(|(name, _)| {
        (vec![("remote", name.clone())], u64::from(errors.iter().all(|(failing, _)| failing != name)))
    });
    page.gauge("holdfast_remote_up", "1 unless the last request to a remote failed.", up)
}

pub fn migrations(page: &mut MetricsPage<'_>, active: &[Migration]) -> fmt::Result {
    type Getter = fn(&Migration) -> u64;
    let gauges: [(&str, &str, Getter); 4] = [
        ("holdfast_migration_keys", "Keys processed in the current pass.", |record| record.seen.keys),
        ("holdfast_migration_bytes", "Bytes processed in the current pass.", |record| record.seen.bytes),
        ("holdfast_migration_differences", "Keys that are missing or different.", |record| record.differences.count),
        ("holdfast_migration_waiting", "1 while an error delays a migration.", |record| {
            record.waiting.is_some().into()
        }),
    ];
    let labels = |record: &Migration| {
        vec![("bucket", record.name.to_string()), ("stage", record.origin.stage.as_str().to_owned())]
    };
    for (name, help, get) in gauges {
        page.gauge(name, help, active.iter().map(|record| (labels(record), get(record))))?;
    }
    Ok(())
}
