//! Runs targets under libFuzzer, each starting from its saved corpus, until they have had their time and their number of
//! inputs. New inputs are discarded unless they cause a failure.

#![expect(clippy::disallowed_methods, reason = "the runner uses real files, processes and time")]

use std::fmt::Write as _;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

use parking_lot::Mutex;

use crate::{Target, TargetKind};

/// The variable that makes the binary fuzz one target.
pub const TARGET_VARIABLE: &str = "HOLDFAST_FUZZ_TARGET";

/// The directory with one archive of inputs per target, named `TARGET.tar.gz`.
const CORPUS: &str = "fuzz/corpus";
/// The number of targets that run concurrently.
const AT_ONCE: usize = 2;
/// The seconds that a target has to reach its number of inputs, which suffice on a busy machine.
const CATCH_UP_SECONDS: u64 = 600;
const OPTIONS: [&str; 6] = [
    "-max_len=2048",
    // Seconds after which an input counts as hung. The targets' own CPU limits are much lower.
    "-timeout=120",
    "-rss_limit_mb=1024",
    // Prefers fast inputs, so that a few large documents do not take all the time.
    "-entropic_scale_per_exec_time=1",
    "-print_final_stats=1",
    // There is no symbolizer.
    "-print_funcs=0",
];

#[derive(Debug, thiserror::Error)]
pub enum SearchError {
    #[error("failed to unpack {0}")]
    Corpus(PathBuf),
    #[error("failed to run libFuzzer: {0}")]
    Io(#[from] io::Error),
    #[error("libFuzzer printed no figures: {0}")]
    NoFigures(String),
}

/// The result of fuzzing a target.
#[derive(Clone, Debug)]
pub struct Searched {
    pub target: Target,
    pub figures: Figures,
    /// The violated property, or the missed number of inputs.
    pub failure: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Figures {
    /// New inputs. Replaying the corpus does not count.
    pub inputs: u64,
    /// The edges of the control flow that the corpus reached before the search, and those reached at its end.
    pub corpus_edges: u64,
    pub edges: u64,
    pub cpu_seconds: f64,
}

/// Fuzzes each target with `program` for at least `seconds`. The working directory must be the repository's root.
pub fn run(program: &Path, targets: &[Target], seconds: u64) -> Result<Vec<Searched>, SearchError> {
    let queue = Mutex::new(targets.iter());
    let results = Mutex::new(Vec::new());
    // A function, because a guard in the loop's head would be held during its body.
    let next = || queue.lock().next();
    std::thread::scope(|scope| {
        for _ in 0..AT_ONCE {
            scope.spawn(|| {
                while let Some(target) = next() {
                    let result = search(program, *target, seconds);
                    results.lock().push(result);
                }
            });
        }
    });

    let mut results = results.into_inner().into_iter().collect::<Result<Vec<_>, _>>()?;
    results.sort_by_key(|result| (result.target.kind, result.target.name));
    Ok(results)
}

/// The results in Markdown.
pub fn table(results: &[Searched]) -> String {
    let failed = results.iter().filter(|result| result.failure.is_some()).count();
    let mut text = format!("Targets that failed: {failed} of {}.\n\n", results.len());
    text += "| Target | Kind | Inputs | Inputs per CPU second | Edges of the corpus | Edges at the end |\n";
    text += "|---|---|--:|--:|--:|--:|\n";
    for Searched { target, figures: Figures { inputs, corpus_edges, edges, cpu_seconds }, .. } in results {
        let kind = match target.kind {
            TargetKind::Parser => "parser",
            TargetKind::System => "system",
        };
        let rate = *inputs as f64 / cpu_seconds.max(0.01);
        let _ = writeln!(text, "| `{}` | {kind} | {inputs} | {rate:.0} | {corpus_edges} | {edges} |", target.name);
    }

    for result in results {
        if let Some(failure) = &result.failure {
            let _ = writeln!(text, "\n- `{}`: {failure}", result.target.name);
        }
    }
    text
}

fn search(program: &Path, target: Target, seconds: u64) -> Result<Searched, SearchError> {
    let corpus = tempfile::tempdir()?;
    let archive = Path::new(CORPUS).join(format!("{}.tar.gz", target.name));
    if !Command::new("tar").arg("-xzf").arg(&archive).arg("-C").arg(corpus.path()).status()?.success() {
        return Err(SearchError::Corpus(archive));
    }
    let found = program.with_file_name("found");
    std::fs::create_dir_all(&found)?;

    let fuzz = |limits: &[String]| {
        let mut command = Command::new(program);
        command.env(TARGET_VARIABLE, target.name).arg(corpus.path()).args(OPTIONS).args(limits);
        execute(command.arg(format!("-artifact_prefix={}/{}-", found.display(), target.name)))
    };
    // libFuzzer stops at the first limit that it reaches, so each has its own round. Its count includes the corpus and
    // up to two empty inputs.
    let replays = std::fs::read_dir(corpus.path())?.count() as u64 + 2;
    let start = Instant::now();
    let mut round = fuzz(&[format!("-runs={}", target.kind.inputs() + replays), time_limit(CATCH_UP_SECONDS)])?;
    let remaining = seconds.saturating_sub(start.elapsed().as_secs());
    if remaining > 0 && round.failure.is_none() {
        round = round.followed_by(fuzz(&[time_limit(remaining)])?);
    }

    let Round { figures, failure } = round;
    eprintln!("{}: {} inputs, {} edges", target.name, figures.inputs, figures.edges);
    if let Some(failure) = &failure {
        eprintln!("{failure}\nthe input is in {}; add it to fuzz/found/{}", found.display(), target.name);
    }
    Ok(Searched { target, figures, failure: failure.or_else(|| shortfall(target.kind, figures.inputs)) })
}

fn time_limit(seconds: u64) -> String {
    format!("-max_total_time={seconds}")
}

fn shortfall(kind: TargetKind, inputs: u64) -> Option<String> {
    (inputs < kind.inputs()).then(|| format!("only {inputs} of {} inputs in {CATCH_UP_SECONDS} s", kind.inputs()))
}

/// One run of libFuzzer.
#[derive(Debug, PartialEq)]
struct Round {
    figures: Figures,
    failure: Option<String>,
}

impl Round {
    /// Parses libFuzzer's log.
    fn parse(log: &str, has_passed: bool, cpu_seconds: f64) -> Result<Self, SearchError> {
        let number_after = |line: &str, label: &str| line.split_once(label)?.1.split_whitespace().next()?.parse().ok();
        let executed: Option<u64> = log.lines().find_map(|line| number_after(line, "stat::number_of_executed_units:"));
        let start = log.lines().find(|line| line.contains("\tINITED"));
        let replayed = start.and_then(|line| number_after(line, "#"));
        let corpus_edges = start.and_then(|line| number_after(line, " cov:"));
        let edges = log.lines().filter_map(|line| number_after(line, " cov:")).next_back();
        let inputs = executed.zip(replayed).map(|(executed, replayed)| executed.saturating_sub(replayed));
        if has_passed && (inputs.is_none() || edges.is_none()) {
            return Err(SearchError::NoFigures(log.to_owned()));
        }

        let failure = (!has_passed).then(|| {
            let panic = log.lines().skip_while(|line| !line.contains("panicked at")).nth(1);
            let error = log.lines().find(|line| line.contains("ERROR: libFuzzer"));
            panic.or(error).unwrap_or("it exited without a message").chars().take(300).collect()
        });
        let figures = Figures {
            inputs: inputs.unwrap_or(0),
            corpus_edges: corpus_edges.unwrap_or(0),
            edges: edges.unwrap_or(0),
            cpu_seconds,
        };
        Ok(Self { figures, failure })
    }

    fn followed_by(self, next: Self) -> Self {
        let figures = Figures {
            inputs: self.figures.inputs + next.figures.inputs,
            corpus_edges: self.figures.corpus_edges,
            edges: self.figures.edges.max(next.figures.edges),
            cpu_seconds: self.figures.cpu_seconds + next.figures.cpu_seconds,
        };
        Self { figures, failure: next.failure }
    }
}

fn execute(command: &mut Command) -> Result<Round, SearchError> {
    let start = Instant::now();
    let mut child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
    let mut log = Vec::new();
    let read = child.stderr.take().expect("it is piped").read_to_end(&mut log);
    // The process is listed until it is waited for. Without /proc, the elapsed time has to do.
    let cpu_seconds = cpu_seconds(child.id()).unwrap_or_else(|| start.elapsed().as_secs_f64());
    let status = child.wait()?;

    read?;
    Round::parse(&String::from_utf8_lossy(&log), status.success(), cpu_seconds)
}

/// `utime` and `stime` of proc(5), which are in hundredths of a second.
fn cpu_seconds(process: u32) -> Option<f64> {
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
    let times = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
    times.map(|ticks| Some(ticks.parse::<f64>().ok()? / 100.0)).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: &str = "#9\tINITED cov: 60 ft: 9\n#99\tDONE   cov: 71 ft: 12\nstat::number_of_executed_units: 99";

    #[test]
    fn the_corpus_does_not_count_as_inputs() {
        let figures = Figures { inputs: 90, corpus_edges: 60, edges: 71, cpu_seconds: 2.0 };
        assert_eq!(Round::parse(LOG, true, 2.0).unwrap(), Round { figures, failure: None });
        assert!(Round::parse("", true, 2.0).is_err());
    }

    #[test]
    fn a_panic_is_named_below_the_table() {
        let log = format!("thread panicked at a.rs:1:1:\nit is wrong\n{LOG}");
        let Round { figures, failure } = Round::parse(&log, false, 2.0).unwrap();
        let text = table(&[Searched { target: crate::target("token").unwrap(), figures, failure }]);
        for expected in ["failed: 1 of 1", "| `token` | parser | 90 | 45 | 60 | 71 |", "\n- `token`: it is wrong"] {
            assert!(text.contains(expected), "{text}");
        }
    }

    #[test]
    fn too_few_inputs_are_a_failure() {
        assert!(shortfall(TargetKind::Parser, 99_999).is_some());
        assert_eq!(shortfall(TargetKind::Parser, 100_000), None);
    }
}
