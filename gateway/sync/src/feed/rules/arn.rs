//! The ARNs by which rules name their targets.

use holdfast_wire::feed::target::TargetKind;

use super::RuleError;
use crate::feed::event::EventFormat;

/// The element of the configuration that holds a rule. All three are delivered in the same way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DestinationType {
    Queue,
    Topic,
    Function,
}

impl DestinationType {
    fn example(self) -> &'static str {
        match self {
            Self::Queue => "arn:aws:sqs:REGION:ACCOUNT:NAME or arn:minio:sqs::NAME:KIND",
            Self::Topic => "arn:aws:sns:REGION:ACCOUNT:NAME",
            Self::Function => "arn:aws:lambda:REGION:ACCOUNT:function:NAME",
        }
    }
}

/// A parsed ARN. The region and the account are ignored, so that a configuration written for AWS needs no changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TargetArn {
    /// The name of the target's remote.
    pub name: String,
    /// The protocol, which only MinIO's ARNs state.
    pub kind: Option<TargetKind>,
}

impl TargetArn {
    pub fn parse(arn: &str, destination: DestinationType) -> Result<Self, RuleError> {
        use DestinationType::{Function, Queue, Topic};
        let invalid = || RuleError::Arn { arn: arn.to_owned(), example: destination.example() };
        let (name, kind) = match (destination, &arn.split(':').collect::<Vec<_>>()[..]) {
            (Queue, ["arn", "minio", "sqs", _, name, kind]) => {
                (*name, Some(TargetKind::parse(kind).ok_or_else(|| RuleError::TargetKind((*kind).to_owned()))?))
            }
            (Queue, ["arn", "aws", "sqs", _, _, name])
            | (Topic, ["arn", "aws", "sns", _, _, name])
            | (Function, ["arn", "aws", "lambda", _, _, "function", name]) => (*name, None),
            _ => return Err(invalid()),
        };
        match !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_graphic()) {
            true => Ok(Self { name: name.to_owned(), kind }),
            false => Err(invalid()),
        }
    }

    /// Whether the rule's event names and filters have the meaning that they have in AWS or in MinIO.
    pub fn dialect(&self) -> EventFormat {
        if self.kind.is_some() { EventFormat::Minio } else { EventFormat::Aws }
    }
}
