//! The plan of a run: its topology, settings, features, jobs and faults. It is drawn from a seed and a template of
//! `templates.txt`, and prints as a template that leaves nothing to choose.

mod kind;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Index;

use clap::ValueEnum;
use holdfast_wire::erasure::VOTERS_MIN;

pub use self::kind::{Kind, Setting};
use crate::rng::Rng;

const TEMPLATES: &str = include_str!("templates.txt");
/// The template that draws from everything.
pub const SWARM: &str = "swarm";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// Together with the rest, it determines the whole run.
    pub seed: u64,
    /// Sorted. A fault or job that is repeated is drawn more often.
    kinds: Vec<Kind>,
    settings: BTreeMap<Setting, u64>,
}

/// The names and words of the templates of one sort.
fn templates(sort: &str) -> impl Iterator<Item = (&'static str, &'static str)> {
    let entries = TEMPLATES.split(";\n").filter_map(|entry| entry.rsplit_once(':'));
    entries.filter_map(move |(head, words)| Some((head.lines().last()?.strip_prefix(sort)?.trim(), words)))
}

/// The names of all presets.
pub fn presets() -> impl Iterator<Item = &'static str> {
    templates("preset").map(|(name, _)| name)
}

fn template(name: &str) -> Result<&'static str, String> {
    let found = templates("preset").chain(templates("part")).find(|(other, _)| *other == name);
    found.map(|(_, words)| words).ok_or_else(|| format!("there is no template {name:?}"))
}

impl Plan {
    /// Draws a plan from the name of a preset or from words. The words of `changes` are applied after those.
    pub fn draw(text: &str, changes: &str, seed: u64) -> Result<Self, String> {
        let words = if presets().any(|name| name == text) { template(text)? } else { text };
        Self { seed, ..Self::default() }.with(&format!("{words} {changes}"))
    }

    /// Applies further words, and then the rules.
    pub fn with(&self, words: &str) -> Result<Self, String> {
        let mut plan = self.clone();
        let mut rng = self.rng("plan");
        plan.apply(words, &mut rng)?;

        for (names, words) in templates("rule") {
            let kinds = names.split(' ').map(|name| Kind::from_str(name, false)).collect::<Result<Vec<_>, _>>()?;
            if plan.has_any(&kinds) {
                plan.apply(words, &mut rng)?;
            }
        }
        plan.fit_size(&mut rng)?;
        plan.kinds.sort_unstable();
        plan.kinds.dedup_by(|one, other| one == other && !one.is_fault() && !one.is_drawn_job());
        Ok(plan)
    }

    fn apply(&mut self, words: &str, rng: &mut Rng) -> Result<(), String> {
        for word in words.split_whitespace() {
            let (word, percent) = word.split_once('?').unwrap_or((word, "100"));
            if !rng.percent(number(percent)?) {
                continue;
            }

            let (name, choices) = word.split_once('=').unwrap_or(("", word));
            let choices: Vec<&str> = choices.split('|').collect();
            match (name, *rng.pick(&choices)) {
                ("", choice) => self.apply_word(choice, rng)?,
                ("seed", value) => self.seed = number(value)?,
                (name, value) => drop(self.settings.insert(Setting::from_str(name, false)?, number(value)?)),
            }
        }
        Ok(())
    }

    fn apply_word(&mut self, word: &str, rng: &mut Rng) -> Result<(), String> {
        if let Some(name) = word.strip_prefix('@') {
            return self.apply(template(name)?, rng);
        }
        let Some(removed) = word.strip_prefix("no-") else {
            self.kinds.push(Kind::from_str(word, false)?);
            return Ok(());
        };

        let mut other = Self { kinds: Vec::new(), ..self.clone() };
        other.apply_word(removed, rng)?;
        self.kinds.retain(|kind| !other.has(*kind));
        Ok(())
    }

    /// Applies the rules that depend on numbers.
    fn fit_size(&mut self, rng: &mut Rng) -> Result<(), String> {
        let nodes = self[Setting::Nodes];
        self.settings.insert(Setting::Peers, self[Setting::Peers].min(nodes));

        if self.has(Kind::Sites) && nodes < 3 {
            self.apply("replicas=1", rng)?;
        }
        if nodes.min(self[Setting::Replicas]) < VOTERS_MIN as u64 {
            self.apply("no-erasure no-toggle-erasure", rng)?;
        }
        // Without a majority that has the right time, the wrong time is the cluster's.
        if nodes < 3 && self.has_any(&[Kind::Locks, Kind::Undelete, Kind::Rewind, Kind::Lifecycle, Kind::Sites]) {
            self.apply("no-skew no-absence", rng)?;
        }
        Ok(())
    }

    pub fn has(&self, kind: Kind) -> bool {
        self.kinds.contains(&kind)
    }

    pub fn has_any(&self, kinds: &[Kind]) -> bool {
        kinds.iter().any(|kind| self.has(*kind))
    }

    /// Its kinds of one sort, each as often as its weight.
    pub fn kinds(&self, is_wanted: fn(Kind) -> bool) -> Vec<Kind> {
        self.kinds.iter().copied().filter(|kind| is_wanted(*kind)).collect()
    }

    /// The script that slows disks down and checks progress, instead of the usual clients and faults.
    pub fn progress_script(&self) -> Option<Kind> {
        self.kinds.iter().copied().find(|kind| *kind >= Kind::Overload)
    }

    /// Whether a majority of at least three nodes has the right time throughout the run.
    pub fn outvotes_clocks(&self) -> bool {
        self[Setting::Nodes] >= 3 && self.has_any(&[Kind::Skew, Kind::Absence])
    }

    /// A generator that is independent of those with another `salt`.
    pub fn rng(&self, salt: &str) -> Rng {
        let mix = |state: u64, byte: u8| Rng::new(state ^ u64::from(byte)).next_u64();
        Rng::new(salt.bytes().fold(Rng::new(self.seed).next_u64(), mix))
    }

    /// The changes that would make it simpler, as words.
    pub fn simplifications(&self) -> Vec<String> {
        let mut changes: Vec<String> = self.kinds.iter().rev().map(|kind| format!("no-{kind}")).collect();
        changes.dedup();

        let defaults = Self::default();
        let settings = self.changed_settings().filter(|(setting, _)| *setting != Setting::Safety);
        changes.extend(settings.map(|(setting, _)| format!("{}={}", kind::word(setting), defaults[setting])));
        changes.push(format!("safety={}", self[Setting::Safety].div_ceil(2)));
        changes
    }

    fn changed_settings(&self) -> impl Iterator<Item = (Setting, u64)> {
        let defaults = Self::default();
        self.settings.clone().into_iter().filter(move |(setting, value)| defaults[*setting] != *value)
    }
}

fn number(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| format!("{text:?} is not a number"))
}

impl Default for Plan {
    fn default() -> Self {
        let mut plan = Self { seed: 0, kinds: Vec::new(), settings: BTreeMap::new() };
        plan.apply("@defaults", &mut Rng::new(0)).expect("the defaults are valid");
        plan
    }
}

impl Index<Setting> for Plan {
    type Output = u64;

    fn index(&self, setting: Setting) -> &u64 {
        &self.settings[&setting]
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "seed={}", self.seed)?;
        self.changed_settings().try_for_each(|(setting, value)| write!(f, " {}={value}", kind::word(setting)))?;
        self.kinds.iter().try_for_each(|kind| write!(f, " {kind}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_plan_draws_the_same_plan_from_any_seed() {
        assert_eq!(Plan::default().settings.len(), Setting::value_variants().len());
        for (name, seed) in presets().flat_map(|name| (0..8).map(move |seed| (name, seed))) {
            let plan = Plan::draw(name, "", seed).unwrap();
            assert_eq!(Plan::draw(&plan.to_string(), "", 999), Ok(plan), "{name}");
        }
    }

    #[test]
    fn rules_remove_what_a_script_cannot_meet_and_unknown_words_are_refused() {
        let plan = Plan::draw("nodes=5 kill kill wipe shrink recode", "", 1).unwrap();
        assert_eq!(plan.kinds, [Kind::Kill, Kind::Kill, Kind::Erasure, Kind::AckAll, Kind::Recode]);
        assert_eq!(plan[Setting::Nodes], 3);

        for text in ["kil", "nodes=many", "size=3", "@nothing", "kill?often"] {
            assert!(Plan::draw(text, "", 1).is_err(), "{text}");
        }
    }
}
