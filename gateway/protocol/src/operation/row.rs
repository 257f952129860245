//! The rows of the operation table, and the macros that define them.

use super::{Operation, Requirement};

/// How an operation is supported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperationSupport {
    /// It is fully implemented.
    Served,
    /// Only one state can be read or set.
    Stub,
    /// It returns 501, after the caller has been authorized and before the body is read.
    Refused,
    /// It is not an S3 operation.
    None,
}

/// The properties of one operation.
#[derive(Debug)]
pub struct OperationRow {
    /// The subresource that selects it; `None` if the method and path alone select it.
    pub selector: Option<&'static str>,
    /// The parameter or header that distinguishes it from the operation in the previous row, which has the same
    /// selector.
    pub with: Option<&'static str>,
    pub support: OperationSupport,
    /// The permissions that it requires. If empty, only the root key may perform it.
    pub needs: &'static [Requirement],
    /// The operation under which it is counted.
    pub counted: Operation,
}

/// The operations of one method on one kind of path.
#[derive(Clone, Copy, Debug)]
pub struct OperationGroup {
    /// The operation without a selector comes first, if there is one.
    pub operations: &'static [Operation],
    /// Parameters that qualify them.
    pub modifiers: &'static [&'static str],
}

impl OperationGroup {
    /// Whether there is an operation without a selector.
    pub fn has_plain(&self) -> bool {
        self.operations.first().is_some_and(|operation| operation.row().selector.is_none())
    }

    /// The index of the operation that a subresource selects, and the subresource.
    pub fn selected(&self, name: &str) -> Option<(usize, &'static str)> {
        let mut selectors = self.operations.iter().map(|operation| operation.row().selector).enumerate();
        selectors.find_map(|(at, selector)| Some((at, selector.filter(|selector| *selector == name)?)))
    }

    /// The operation at this index, or the next one if the request has its distinguishing parameter or header.
    pub fn refined(&self, at: usize, is_there: impl Fn(&str) -> bool) -> Operation {
        let next = self.operations.get(at + 1);
        let next = next.filter(|next| next.row().with.is_some_and(is_there));
        *next.unwrap_or(&self.operations[at])
    }
}

/// One row: `{ "SELECTOR" + "WITH" FATE: ACTION ON if WHEN, … }`.
macro_rules! row {
    ($counted:ident {
        $($selector:literal)? $(+ $with:literal)? $support:ident $(: $($action:ident $on:ident $(if $when:ident)?),+)?
    }) => {
        OperationRow {
            selector: row!(@optional $($selector)?),
            with: row!(@optional $($with)?),
            support: OperationSupport::$support,
            needs: &[$($(Requirement {
                action: concat!("s3:", stringify!($action)),
                on: RequirementTarget::$on,
                when: row!(@when $($when)?),
            }),+)?],
            counted: Operation::$counted,
        }
    };
    (@optional) => { None };
    (@optional $text:literal) => { Some($text) };
    (@when) => { RequirementCondition::Always };
    (@when $when:ident) => { RequirementCondition::$when };
}

/// Defines the table. For each method and kind of path it lists the modifiers and then the rows; those after `as` are
/// counted as one operation. `elsewhere` lists operations that the query does not select, and those that are not part
/// of S3.
macro_rules! operations {
    ($(
        $method:literal $kind:ident with $modifiers:ident { $($name:ident $row:tt)* }
        $(as $family:ident { $($member:ident $member_row:tt)* })?
    )*
    elsewhere { $($other:ident $other_row:tt)* }) => {
        /// The operation that a request asks for.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[allow(missing_docs)]
        pub enum Operation { $($($name,)* $($($member,)*)?)* $($other,)* }

        static ROWS: [OperationRow; Operation::ALL.len()] = [
            $($(row!($name $row),)* $($(row!($family $member_row),)*)?)*
            $(row!($other $other_row),)*
        ];

        impl Operation {
            /// All operations, in the order of their discriminants.
            pub const ALL: &'static [Operation] =
                &[$($(Operation::$name,)* $($(Operation::$member,)*)?)* $(Operation::$other,)*];

            /// The name in the S3 API reference.
            pub fn name(self) -> &'static str {
                match self {
                    $($(Self::$name => stringify!($name),)* $($(Self::$member => stringify!($member),)*)?)*
                    $(Self::$other => stringify!($other),)*
                }
            }

            /// The operation's row in the table.
            pub fn row(self) -> &'static OperationRow {
                &ROWS[self as usize]
            }
        }

        impl OperationGroup {
            /// Whether a parameter qualifies operations of any method.
            pub fn has_modifier(name: &str) -> bool {
                const MODIFIERS: &[&[&str]] = &[$($modifiers),*];
                MODIFIERS.iter().any(|modifiers| modifiers.contains(&name))
            }

            /// The operations of a method on a kind of path; `None` if the method is not allowed there.
            pub fn of(method: &str, kind: PathKind) -> Option<Self> {
                match (method, kind) {
                    $(($method, PathKind::$kind) => Some(Self {
                        operations: &[$(Operation::$name,)* $($(Operation::$member,)*)?],
                        modifiers: $modifiers,
                    }),)*
                    _ => None,
                }
            }
        }
    };
}
