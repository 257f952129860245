//! A configuration key, and the commands that accept it.

use super::ldap_table::LDAP_KEYS;
use super::table::GENERAL_KEYS;

/// All keys. Flags, environment variables, the keys of `holdfast.toml` and `docs/configuration.md` all come from them.
pub const KEYS: &[ConfigKey] = &{
    let mut all = [GENERAL_KEYS[0]; GENERAL_KEYS.len() + LDAP_KEYS.len()];
    let (general, ldap) = all.split_at_mut(GENERAL_KEYS.len());
    general.copy_from_slice(GENERAL_KEYS);
    ldap.copy_from_slice(LDAP_KEYS);
    all
};

/// Which command a key is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommandRole {
    /// `holdfast dev`
    Dev,
    /// `holdfast server`
    Server,
    /// `holdfast replica`
    Replica,
    /// `holdfast gateway`
    Gateway,
    /// `holdfast cluster`
    Client,
    /// `holdfast claims`, which names the few keys of a gateway that it accepts.
    Claims,
}

impl CommandRole {
    /// Every role that keys list, in the order of the documentation.
    pub const ALL: [CommandRole; 5] =
        [CommandRole::Dev, CommandRole::Server, CommandRole::Replica, CommandRole::Gateway, CommandRole::Client];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Dev => "dev",
            Self::Server => "server",
            Self::Replica => "replica",
            Self::Gateway => "gateway",
            Self::Client => "cluster",
            Self::Claims => "claims",
        }
    }

    /// Whether the process serves S3.
    pub fn has_gateway(self) -> bool {
        matches!(self, Self::Dev | Self::Server | Self::Gateway)
    }

    /// Whether the process stores data.
    pub fn has_replica(self) -> bool {
        matches!(self, Self::Dev | Self::Server | Self::Replica)
    }
}

/// One configuration key.
#[derive(Clone, Copy, Debug)]
pub struct ConfigKey {
    /// The flag name, without the leading dashes.
    pub name: &'static str,
    /// Placeholder for the value in help, such as `FILE`.
    pub value: &'static str,
    /// Default value; empty if there is none.
    pub default: &'static str,
    /// A secret has no flag (flags are visible to every user of the machine) and is never printed. It can be read from
    /// a file, named by the same key with the suffix `-file`.
    pub secret: bool,
    /// Whether most installations set it, or should think about it.
    pub usual: bool,
    /// The commands that accept the key.
    pub roles: &'static [CommandRole],
    /// Description for help and documentation; ends with a period.
    pub about: &'static str,
}

impl ConfigKey {
    /// Looks up a key by its flag name.
    pub fn of(name: &str) -> Option<&'static ConfigKey> {
        KEYS.iter().find(|key| key.name == name)
    }

    /// The key with the most similar name, for suggestions after a typo.
    pub fn nearest(name: &str) -> Option<&'static ConfigKey> {
        let slips = |key: &&ConfigKey| strsim::osa_distance(name, key.name);
        KEYS.iter().min_by_key(slips).filter(|key| slips(key) <= 2 && name.len() > 4)
    }

    /// An example line for `holdfast.toml`.
    pub fn example(&self) -> String {
        let field = self.field();
        if self.secret {
            return format!("{field}_file = \"/etc/holdfast/{}\"", self.name);
        }
        let value = if self.default.is_empty() { self.value } else { self.default };
        match value.parse::<u64>().is_ok() || matches!(value, "true" | "false") {
            true => format!("{field} = {value}"),
            false => format!("{field} = \"{value}\""),
        }
    }

    /// What separates the entries of a list; `None` if the key takes one value.
    pub fn separator(&self) -> Option<&'static str> {
        const OTHER_LISTS: [&str; 4] = ["cache", "encryption-keys", "log", "oidc-jwks"];

        if self.value.ends_with(";…") {
            return Some(";");
        }
        (self.value.ends_with(",…") || OTHER_LISTS.contains(&self.name)).then_some(",")
    }

    /// The environment variable.
    pub fn variable(&self) -> String {
        format!("HOLDFAST_{}", self.name.to_uppercase().replace('-', "_"))
    }

    /// The key in `holdfast.toml`.
    pub fn field(&self) -> String {
        self.name.replace('-', "_")
    }

    /// The names under which a file of `NAME=VALUE` lines may contain this secret.
    pub fn names_in_file(&self) -> [String; 3] {
        [self.variable(), self.field(), self.name.to_owned()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_most_people_set_stands_first_and_each_key_is_named_once() {
        let usual = KEYS.iter().take_while(|key| key.usual).count();
        assert!(KEYS[usual..].iter().all(|key| !key.usual), "what most people set stands before everything else");
        assert!(usual <= 20, "{usual} keys are too many to read before the first start");
        for (at, key) in KEYS.iter().enumerate() {
            assert!(KEYS[at + 1..].iter().all(|other| other.name != key.name), "{} stands twice", key.name);
            let shadowed = key.name.strip_suffix("-file").and_then(ConfigKey::of);
            assert!(shadowed.is_none() && !key.roles.is_empty() && key.about.ends_with('.'), "{}", key.name);
        }
    }
}
