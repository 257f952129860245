//! Finds the imports between the top-level modules of a crate. Test code does not count.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::tokens::Token::{self, Group, Word};
use super::tokens::{parse, words};

/// Reads a file by its path below the crate's `src`. Returns `None` if it does not exist.
pub type ReadSource<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The imports of one crate.
#[derive(Default)]
pub struct Imports {
    /// For each top-level module, the names that it takes from the crate root, each with one file and path as evidence.
    modules: BTreeMap<String, BTreeMap<String, String>>,
    /// The words of each `use` in `lib.rs`, through which a name in the root leads to a module.
    root_uses: Vec<Vec<String>>,
}

impl Imports {
    /// Reads `lib.rs` and every module that it declares, directly or not.
    pub fn read(source: ReadSource<'_>) -> Self {
        let mut imports = Self::default();
        imports.read_module(source, &[]);
        imports
    }

    /// One of the shortest cycles, as a line for each of its edges.
    pub fn cycle(&self) -> Option<Vec<String>> {
        self.modules.keys().filter_map(|module| self.cycle_through(module)).min_by_key(Vec::len)
    }

    fn cycle_through(&self, start: &str) -> Option<Vec<String>> {
        let mut seen = BTreeSet::new();
        let mut open = VecDeque::from([(start, Vec::new())]);
        while let Some((from, edges)) = open.pop_front() {
            for (name, evidence) in &self.modules[from] {
                let Some(to) = self.home(name).filter(|to| *to != from && seen.insert(*to)) else { continue };
                let edges = [&edges[..], &[format!("{from} -> {to} ({evidence})")]].concat();
                if to == start {
                    return Some(edges);
                }
                open.push_back((to, edges));
            }
        }
        None
    }

    /// The top-level module that has this name, or from which the root imports it.
    fn home<'a>(&'a self, name: &'a String) -> Option<&'a str> {
        let imported = self.root_uses.iter().filter(|words| words.contains(name)).flatten();
        [name].into_iter().chain(imported).find(|word| self.modules.contains_key(*word)).map(String::as_str)
    }

    fn read_module(&mut self, source: ReadSource<'_>, module: &[&str]) {
        let path = if module.is_empty() { "lib".to_owned() } else { module.join("/") };
        let files = [format!("{path}.rs"), format!("{path}/mod.rs")];
        let found = files.iter().find_map(|file| Some((file, source(file)?)));
        let (file, text) = found.unwrap_or_else(|| panic!("neither of {files:?} exists"));
        self.scan(source, file, module, &parse(&mut text.as_str()));
    }

    fn scan(&mut self, source: ReadSource<'_>, file: &str, module: &[&str], mut tokens: &[Token<'_>]) {
        if let [top] = module {
            self.modules.entry((*top).to_owned()).or_default();
        }
        loop {
            tokens = match tokens {
                [] => return,
                [Word("#"), Group('[', attribute), rest @ ..] if is_test_only(attribute) => after_item(rest),
                [Word("#"), Group('[', attribute), rest @ ..] if matches!(attribute[..], [Word("path"), ..]) => {
                    panic!("{file}: `#[path]` is not supported, but precedes {:?}", words(rest).get(..3))
                }
                [Word("mod"), Word(name), body, rest @ ..] => {
                    let inner = [module, &[name]].concat();
                    match body {
                        Group(_, body) => self.scan(source, file, &inner, body),
                        Word(_) => self.read_module(source, &inner),
                    }
                    rest
                }
                [Word("use"), rest @ ..] if module.is_empty() => {
                    let used = words(rest).into_iter().take_while(|word| *word != ";");
                    self.root_uses.push(used.map(str::to_owned).collect());
                    rest
                }
                [Word("crate"), Word("::"), rest @ ..] => self.record(file, module, rest),
                [Word("super"), Word("::"), ..] => {
                    let is_step = |pair: &&[Token<'_>]| matches!(pair, [Word("super"), Word("::")]);
                    let steps = tokens.chunks(2).take_while(is_step).count();
                    let rest = &tokens[2 * steps..];
                    if steps == module.len() { self.record(file, module, rest) } else { rest }
                }
                [Group(_, inner), rest @ ..] => {
                    self.scan(source, file, module, inner);
                    rest
                }
                [Word(_), rest @ ..] => rest,
            };
        }
    }

    /// Records the paths from the crate root with which `tokens` start, and returns `tokens`.
    fn record<'t, 'a>(&mut self, file: &str, module: &[&str], tokens: &'t [Token<'a>]) -> &'t [Token<'a>] {
        let Some(names) = module.first().and_then(|top| self.modules.get_mut(*top)) else { return tokens };
        let paths = match tokens {
            [Group(_, list), ..] => list.split(|token| matches!(token, Word(","))).collect(),
            path => vec![path],
        };
        for path in paths {
            let (name, path) = match path {
                [Word(name), Word("::"), Word(item), ..] => (name, format!("{name}::{item}")),
                [Word(name), ..] => (name, (*name).to_owned()),
                _ => continue,
            };
            names.entry((*name).to_owned()).or_insert(format!("{file} uses crate::{path}"));
        }
        tokens
    }
}

/// Whether an attribute is `cfg(test)`, or a condition that combines `test` with features.
fn is_test_only(attribute: &[Token<'_>]) -> bool {
    let words = words(attribute);
    words.first() == Some(&"cfg") && words.contains(&"test") && !words.contains(&"not")
}

/// The tokens after the item, statement or field with which `tokens` start.
fn after_item<'t, 'a>(tokens: &'t [Token<'a>]) -> &'t [Token<'a>] {
    let mut may_have_generics = false;
    for (index, token) in tokens.iter().enumerate() {
        match token {
            Word("fn" | "impl" | "struct" | "enum" | "type" | "trait") => may_have_generics = true,
            Word(",") if may_have_generics => {}
            Word(";" | ",") | Group('{', _) => return &tokens[index + 1..],
            _ => {}
        }
    }
    &[]
}
