//! What an entry says about a person, in the attributes of OpenLDAP, Active Directory and 389 Directory Server.

use holdfast_gateway_iam::ldap::Dn;
use holdfast_wire::lock::DAY_MS;

use super::directory::{Entry, LdapError};
use super::generalized_time;

const GUID: &str = "objectguid";
/// The attributes with an entry's permanent ID. Newer releases of 389 add the last to entries that have the second.
pub const IDS: [&str; 3] = [GUID, "nsuniqueid", "entryuuid"];
const ACCOUNT_CONTROL: &str = "useraccountcontrol";
const ACCOUNT_DISABLED: i64 = 2;
/// With a GUID, it marks an account of Active Directory, which always has [`ACCOUNT_CONTROL`].
const ACCOUNT_NAME: &str = "samaccountname";
/// In steps of 100 nanoseconds since 1601; 0 means never.
const ACCOUNT_EXPIRES: &str = "accountexpires";
const FROM_1601_TO_1970_MS: u64 = 11_644_473_600_000;
const ACCOUNT_LOCK: &str = "nsaccountlock";
const LOCKED_TIME: &str = "pwdaccountlockedtime";
/// The year of an administrator's lock. Other times mean wrong passwords, which anybody could send to stop a person's keys.
const LOCKED_PERMANENTLY: &str = "0000";
/// When an account begins, in slapo-ppolicy(5).
const START_TIME: &str = "pwdstarttime";
/// When an account ends, in slapo-ppolicy(5) and in FreeIPA.
const END_TIMES: [&str; 2] = ["pwdendtime", "krbprincipalexpiration"];
/// The first day on which an account has expired, counted from 1970 (RFC 2307); 0 and -1 mean never.
const SHADOW_EXPIRE: &str = "shadowexpire";

/// A person's entry.
#[derive(Clone, Debug)]
pub struct Person {
    pub dn: Dn,
    /// The DN as the server spells it.
    pub spelled_dn: String,
    /// `ATTRIBUTE=VALUE`, with a GUID in hex.
    pub id: String,
    pub name: String,
    pub is_disabled: bool,
}

impl Person {
    /// The attributes to request, where `name` has the user's name.
    pub fn attributes(name: &str) -> Vec<String> {
        let others = [
            name,
            ACCOUNT_NAME,
            ACCOUNT_CONTROL,
            ACCOUNT_EXPIRES,
            ACCOUNT_LOCK,
            LOCKED_TIME,
            START_TIME,
            SHADOW_EXPIRE,
        ];
        IDS.iter().chain(&others).chain(&END_TIMES).map(|attribute| (*attribute).to_owned()).collect()
    }

    pub fn of(entry: &Entry, name: &str, now_ms: u64) -> Result<Self, LdapError> {
        let unreadable = |attribute: &str| LdapError::Unreadable { dn: entry.dn.clone(), attribute: attribute.into() };
        // Active Directory omits an attribute that may not be read, and a disabled account would pass for an active one.
        let shows = |attribute: &str| entry.attributes.get(attribute).is_some_and(|values| !values.is_empty());
        if shows(GUID) && shows(ACCOUNT_NAME) && !shows(ACCOUNT_CONTROL) {
            return Err(unreadable("userAccountControl"));
        }
        let dn: Dn = entry.dn.parse()?;
        // Of several names, the one in the DN counts, so that an alias changes neither the user nor its groups.
        let is_in_dn = |text: &str| {
            let own = format!("{name}={text}").parse::<Dn>();
            own.is_ok_and(|own| dn.as_str().split(',').next() == Some(own.as_str()))
        };
        let own_name = entry.texts(name).min_by_key(|text| (!is_in_dn(text), *text));
        Ok(Self {
            dn,
            spelled_dn: entry.dn.clone(),
            id: id_of(entry).ok_or_else(|| unreadable("entryUUID or objectGUID"))?,
            name: own_name.ok_or_else(|| unreadable(name))?.to_owned(),
            is_disabled: is_disabled(entry, now_ms),
        })
    }

    pub fn is_in_active_directory(&self) -> bool {
        self.id.starts_with(GUID)
    }
}

/// Whether an administrator has disabled the account, or it is outside its period of validity. A time that cannot be
/// parsed counts against the account.
fn is_disabled(entry: &Entry, now_ms: u64) -> bool {
    let has = |attribute: &str, test: &dyn Fn(&str) -> bool| entry.texts(attribute).any(test);
    let has_passed = |steps: u64| steps != 0 && steps / 10_000 <= now_ms + FROM_1601_TO_1970_MS;
    let now_s = (now_ms / 1000) as i64;
    let has_ended = |text: &str| generalized_time::unix_seconds(text).is_none_or(|end_s| end_s <= now_s);

    has(ACCOUNT_CONTROL, &|text| text.parse::<i64>().is_ok_and(|it| it & ACCOUNT_DISABLED != 0))
        || has(ACCOUNT_EXPIRES, &|text| text.parse().is_ok_and(has_passed))
        || has(ACCOUNT_LOCK, &|text| text.eq_ignore_ascii_case("true"))
        || has(LOCKED_TIME, &|text| text.starts_with(LOCKED_PERMANENTLY))
        || has(START_TIME, &|text| generalized_time::unix_seconds(text).is_none_or(|start_s| now_s < start_s))
        || END_TIMES.into_iter().any(|attribute| has(attribute, &has_ended))
        || has(SHADOW_EXPIRE, &|text| text.parse::<u64>().is_ok_and(|day| (1..=now_ms / DAY_MS).contains(&day)))
}

/// The entry's permanent ID as `ATTRIBUTE=VALUE`, with a GUID in hex.
pub fn id_of(entry: &Entry) -> Option<String> {
    IDS.iter().find_map(|attribute| {
        let value = entry.attributes.get(*attribute)?.first().filter(|value| (1..=64).contains(&value.len()))?;
        let text = if *attribute == GUID { hex::encode(value) } else { String::from_utf8(value.clone()).ok()? };
        Some(format!("{attribute}={text}"))
    })
}

/// The filter that matches the entry with this ID.
pub fn id_filter(id: &str) -> String {
    let (attribute, value) = id.split_once('=').unwrap_or_default();
    let escaped: String = match hex::decode(value) {
        Ok(bytes) if attribute == GUID => bytes.iter().map(|byte| format!("\\{byte:02x}")).collect(),
        _ => ldap3::ldap_escape(value).into_owned(),
    };
    format!("({attribute}={escaped})")
}

/// The filter that matches every entry whose ID could be searched for like this one.
pub fn any_id_filter(id: &str) -> String {
    format!("({}=*)", id.split_once('=').unwrap_or_default().0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn person(attribute: &str, value: &str) -> Person {
        let values: [(&str, &[u8]); 3] = [(GUID, b"\x00(\xff"), ("cn", b"Ann"), (attribute, value.as_bytes())];
        let attributes = values.map(|(name, value)| (name.to_owned(), vec![value.to_vec()])).into();
        Person::of(&Entry { dn: "CN=Ann,DC=org".to_owned(), attributes }, "cn", 1_700_000_000_000).unwrap()
    }

    #[test]
    fn a_guid_is_searched_for_as_bytes() {
        assert_eq!(id_filter(&person("mail", "a").id), r"(objectguid=\00\28\ff)");
    }

    #[test]
    fn only_an_administrators_decision_disables_a_person() {
        for (attribute, disabled, enabled) in [
            (ACCOUNT_CONTROL, "514", "66048"),
            (ACCOUNT_EXPIRES, "133000000000000000", "0"),
            (ACCOUNT_EXPIRES, "1", "9223372036854775807"),
            (ACCOUNT_LOCK, "TRUE", "false"),
            (LOCKED_TIME, "000001010000Z", "20240101120000Z"),
            (LOCKED_TIME, "00000101000000Z", "20000101000000Z"),
            (START_TIME, "20231114221321Z", "20231114221320Z"),
            ("pwdendtime", "20231114221320Z", "20231114221321Z"),
            ("krbprincipalexpiration", "never", "99991231235959Z"),
            (SHADOW_EXPIRE, "19675", "19676"),
            (SHADOW_EXPIRE, "1", "-1"),
            (SHADOW_EXPIRE, "1", "0"),
        ] {
            assert!(person(attribute, disabled).is_disabled && !person(attribute, enabled).is_disabled, "{attribute}");
        }
    }
}
