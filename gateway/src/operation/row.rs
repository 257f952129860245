//! What a row of the table says, and how it is written down.

use super::table::MODIFIERS;
use super::{Operation, Requirement};

/// What becomes of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperationSupport {
    /// It does what it says.
    Served,
    /// Only one state can be read or set.
    Stub,
    /// 501, once it is known that the caller might ask for it, and before anything is read out of its body.
    Refused,
    /// It is none of S3's operations.
    None,
}

/// What is known of one operation.
#[derive(Debug)]
pub struct OperationRow {
    /// The sub-resource that selects it; `None`: it is asked for by method and path alone.
    pub selector: Option<&'static str>,
    /// The parameter or header that tells it from the operation in the row above it, whose selector is the same.
    pub with: Option<&'static str>,
    /// What becomes of it.
    pub fate: OperationSupport,
    /// All that it requires. Nothing: it is the root key's alone.
    pub needs: &'static [Requirement],
    /// What it is counted as.
    pub counted: Operation,
}

/// The operations of one method on one kind of path.
#[derive(Clone, Copy, Debug)]
pub struct OperationGroup {
    /// All of them; the one without a selector first, where there is one.
    pub operations: &'static [Operation],
    /// Parameters that qualify them.
    pub modifiers: &'static [&'static str],
}

impl OperationGroup {
    /// Whether there is an operation without a selector.
    pub fn has_plain(&self) -> bool {
        self.operations.first().is_some_and(|operation| operation.row().selector.is_none())
    }

    /// The place of the operation that a sub-resource selects, and the sub-resource.
    pub fn selected(&self, name: &str) -> Option<(usize, &'static str)> {
        let mut selectors = self.operations.iter().map(|operation| operation.row().selector).enumerate();
        selectors.find_map(|(at, selector)| Some((at, selector.filter(|selector| *selector == name)?)))
    }

    /// Whether a parameter qualifies operations of any method.
    pub fn has_modifier(name: &str) -> bool {
        MODIFIERS.iter().any(|modifiers| modifiers.contains(&name))
    }

    /// The operation at this place, or the next one, if what tells that from it is there.
    pub fn told(&self, at: usize, is_there: impl Fn(&str) -> bool) -> Operation {
        let next = self.operations.get(at + 1);
        let next = next.filter(|next| next.row().with.is_some_and(is_there));
        *next.unwrap_or(&self.operations[at])
    }
}

/// One row: `{ "SELECTOR" + "WITH" FATE: ACTION ON if WHEN, … }`.
macro_rules! row {
    ($counted:ident {
        $($selector:literal)? $(+ $with:literal)? $fate:ident $(: $($action:ident $on:ident $(if $when:ident)?),+)?
    }) => {
        OperationRow {
            selector: row!(@optional $($selector)?),
            with: row!(@optional $($with)?),
            fate: OperationSupport::$fate,
            needs: &[$($(Requirement {
                action: concat!("s3:", stringify!($action)),
                on: On::$on,
                when: row!(@when $($when)?),
            }),+)?],
            counted: Operation::$counted,
        }
    };
    (@optional) => { None };
    (@optional $text:literal) => { Some($text) };
    (@when) => { When::Always };
    (@when $when:ident) => { When::$when };
}

/// The table: for each method on each kind of path the parameters that qualify its operations, then their rows; behind `as` those that are
/// counted as one. `elsewhere`: what is not told by its query, and what is none of S3's operations.
macro_rules! operations {
    ($(
        $method:literal $kind:ident with $modifiers:ident { $($name:ident $row:tt)* }
        $(as $family:ident { $($member:ident $member_row:tt)* })?
    )*
    elsewhere { $($other:ident $other_row:tt)* }) => {
        /// What a request asks for.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[allow(missing_docs)]
        pub enum Operation { $($($name,)* $($($member,)*)?)* $($other,)* }

        static ROWS: [OperationRow; Operation::ALL.len()] = [
            $($(row!($name $row),)* $($(row!($family $member_row),)*)?)*
            $(row!($other $other_row),)*
        ];

        impl Operation {
            /// All of them, in the order of their discriminants.
            pub const ALL: &'static [Operation] =
                &[$($(Operation::$name,)* $($(Operation::$member,)*)?)* $(Operation::$other,)*];

            /// The name, as the S3 API reference has it.
            pub fn name(self) -> &'static str {
                match self {
                    $($(Self::$name => stringify!($name),)* $($(Self::$member => stringify!($member),)*)?)*
                    $(Self::$other => stringify!($other),)*
                }
            }

            /// What the table says of it.
            pub fn row(self) -> &'static OperationRow {
                &ROWS[self as usize]
            }
        }

        /// The parameters of all groups.
        pub(super) const MODIFIERS: &[&[&str]] = &[$($modifiers),*];

        impl OperationGroup {
            /// The operations of a method on a kind of path; `None`: the method is not allowed there.
            pub fn of(method: &str, kind: Kind) -> Option<Self> {
                match (method, kind) {
                    $(($method, Kind::$kind) => Some(Self {
                        operations: &[$(Operation::$name,)* $($(Operation::$member,)*)?],
                        modifiers: $modifiers,
                    }),)*
                    _ => None,
                }
            }
        }
    };
}
