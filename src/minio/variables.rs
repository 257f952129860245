//! The environment, and the `MINIO_*` variables that are ignored.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;

use super::error::MinioError;

/// The variables that are set and not empty. It remembers which were read, so that the others can be reported.
pub struct Variables {
    values: BTreeMap<String, String>,
    read: RefCell<BTreeSet<String>>,
}

impl Variables {
    pub fn of(environment: impl IntoIterator<Item = (OsString, OsString)>) -> Result<Self, MinioError> {
        let mut values = BTreeMap::new();
        for (name, value) in environment {
            match (name.into_string(), value.into_string()) {
                (Ok(name), Ok(value)) if !value.is_empty() => drop(values.insert(name, value)),
                // Skipping it could replace the credentials with the default ones.
                (Ok(name), Err(_)) if name.starts_with("MINIO_") => return Err(MinioError::NotText(name)),
                _ => {}
            }
        }
        Ok(Self { values, read: RefCell::default() })
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.read.borrow_mut().insert(name.to_owned());
        self.values.get(name).map(String::as_str)
    }

    /// The first of these variables that is set, and its value.
    pub fn first(&self, names: &[&'static str]) -> Option<(&'static str, &str)> {
        names.iter().find_map(|name| Some((*name, self.get(name)?)))
    }

    /// Whether a variable switches its feature off.
    pub fn is_off(&self, name: &str) -> bool {
        self.get(name).is_some_and(is_off)
    }

    /// Like [`is_off`](Self::is_off), but the variable stays unread.
    pub fn says_off(&self, name: &str) -> bool {
        self.values.get(name).is_some_and(|value| is_off(value))
    }

    /// Whether a variable switches its feature on. Fails if the value means neither on nor off.
    pub fn switch(&self, name: &str) -> Result<bool, MinioError> {
        match self.get(name) {
            Some(value) if is_on(value) => Ok(true),
            Some(value) if !is_off(value) => {
                Err(MinioError::Value { name: name.to_owned(), expected: "on or off", found: value.to_owned() })
            }
            Some(_) | None => Ok(false),
        }
    }

    pub fn all(&self) -> impl Iterator<Item = (String, String)> {
        self.values.clone().into_iter()
    }

    /// The `MINIO_*` variables that were not read. An environment file that is shared with an application has its own.
    pub fn unread(&self) -> Vec<String> {
        let read = self.read.borrow();
        self.values.keys().filter(|name| name.starts_with("MINIO_") && !read.contains(*name)).cloned().collect()
    }
}

fn is_on(value: &str) -> bool {
    ["on", "true", "yes", "enabled", "1"].iter().any(|word| value.eq_ignore_ascii_case(word))
}

fn is_off(value: &str) -> bool {
    ["off", "false", "no", "disabled", "0"].iter().any(|word| value.eq_ignore_ascii_case(word))
}
