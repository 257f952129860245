//! Writes one batch, together with the expected stamp and the next stamp, and interprets the response.

use std::collections::BTreeMap;

use redis::{Connection, RedisResult, Value, cmd};

use super::layout::{self, IndexStamp};
use super::undo::{PreviousValue, RowAddress};
use super::{RedisShared, RedisWriter, link};
use crate::index::engine::{EngineError, Mutation};

/// The script's response.
enum ScriptResult {
    /// The batch was written. Contains the previous values of its rows.
    Written(Vec<Option<Vec<u8>>>),
    /// The batch was rejected because the set is not as expected. Contains the stamps found and the number of members.
    Other(Vec<Vec<u8>>, i64),
}

impl RedisShared {
    /// Writes a batch. The new stamp takes its writer from `renewed`.
    pub(super) fn batch(
        &self,
        writer: &mut RedisWriter,
        mutations: Vec<Mutation>,
        renewed: IndexStamp,
    ) -> Result<(), EngineError> {
        // If a row is changed several times, the last change wins.
        let mut changes: BTreeMap<RowAddress, Vec<u8>> = BTreeMap::new();
        for mutation in mutations {
            match mutation {
                Mutation::Put(space, key, value) => {
                    let member = layout::row(self.salt, space, &key, &value);
                    changes.insert((space, key.into()), member)
                }
                Mutation::Remove(space, key) => changes.insert((space, key.into()), Vec::new()),
            };
        }
        let before = writer.stamp;
        let next = IndexStamp { number: before.number + 1, ..renewed };
        let mut ask = |connection: &mut Connection| {
            self.run(connection, |call| {
                call.arg(1).arg(&self.set).arg(before.encode()).arg(before.rows).arg(before.sum).arg(next.head());
                for ((space, key), member) in &changes {
                    let (low, high) = layout::only(*space, key);
                    call.arg(low).arg(high).arg(&member[..]);
                }
            })
        };
        self.undo.lock().depart(changes.keys().cloned());
        let answer =
            self.link.insist(&mut writer.connection, &mut ask).map_err(|error| self.lose(error.to_string()))?;
        let (stamp, olds) = match answer {
            ScriptResult::Written(olds) if olds.len() == changes.len() => self.written(next, before, &changes, olds)?,
            ScriptResult::Written(_) => {
                return Err(self.lose("Redis returned an unexpected number of rows".to_owned()));
            }
            ScriptResult::Other(stamps, members) => {
                let stamp = stamps.first().and_then(|member| IndexStamp::decode(member)).filter(|_| stamps.len() == 1);
                match stamp {
                    // The batch was written, but its response was lost with the connection.
                    Some(stamp)
                        if (stamp.owner, stamp.writer, stamp.number) == (next.owner, next.writer, next.number)
                            && members == stamp.rows as i64 + 1 =>
                    {
                        (stamp, changes.into_keys().map(|place| (place, PreviousValue::Unknown)).collect())
                    }
                    _ => return Err(self.lose(differs(&before, stamp, members))),
                }
            }
        };
        writer.stamp = stamp;
        self.undo.lock().arrive(stamp.number, olds);
        self.landed.notify_all();
        Ok(())
    }

    /// Computes the stamp that the script has written, and decodes the previous values of the rows.
    fn written(
        &self,
        next: IndexStamp,
        before: IndexStamp,
        changes: &BTreeMap<RowAddress, Vec<u8>>,
        olds: Vec<Option<Vec<u8>>>,
    ) -> Result<(IndexStamp, Vec<(RowAddress, PreviousValue)>), EngineError> {
        let mut stamp = IndexStamp { rows: before.rows, sum: before.sum, ..next };
        let mut replaced = Vec::with_capacity(olds.len());
        for ((place, member), old) in changes.iter().zip(olds) {
            let new = (!member.is_empty()).then_some(&member[..]);
            let value = match &old {
                Some(old) => {
                    let (_, _, value) = layout::read(self.salt, old).map_err(|error| self.lose(error.to_string()))?;
                    Some(value)
                }
                None => None,
            };
            stamp.count(old.as_deref(), new);
            replaced.push((place.clone(), PreviousValue::Was(value)));
        }
        Ok((stamp, replaced))
    }

    /// Runs [`layout::WRITE`] with the arguments that `fill` adds.
    fn run(&self, connection: &mut Connection, fill: impl Fn(&mut redis::Cmd)) -> RedisResult<ScriptResult> {
        let mut call = cmd("EVALSHA");
        call.arg(self.script.get_hash());
        fill(&mut call);
        let answer: Value = match call.query(connection) {
            Err(error) if error.kind() == redis::ErrorKind::Server(redis::ServerErrorKind::NoScript) => {
                let mut call = cmd("EVAL");
                call.arg(layout::WRITE);
                fill(&mut call);
                call.query(connection)?
            }
            answer => answer?,
        };
        let Value::Array(items) = answer else { return Err(link::unexpected(&answer)) };
        let mut items = items.into_iter();
        match items.next() {
            Some(Value::Int(1)) => {
                let old = |value| match value {
                    Value::Nil => Ok(None),
                    Value::BulkString(bytes) => Ok(Some(bytes)),
                    other => Err(link::unexpected(&other)),
                };
                Ok(ScriptResult::Written(items.map(old).collect::<RedisResult<_>>()?))
            }
            Some(Value::Int(0)) => {
                let (stamps, members) = (items.next().unwrap_or_default(), items.next().unwrap_or_default());
                Ok(ScriptResult::Other(redis::from_redis_value(stamps)?, redis::from_redis_value(members)?))
            }
            other => Err(link::unexpected(&other.unwrap_or_default())),
        }
    }
}

/// Describes how the set differs from the stamp that this process last wrote.
pub(super) fn differs(left: &IndexStamp, found: Option<IndexStamp>, members: i64) -> String {
    match found {
        None if members <= 0 => "it was emptied".to_owned(),
        None => "its stamp is missing".to_owned(),
        Some(found) if found.owner != left.owner => "another node is writing to it".to_owned(),
        Some(found) if found.writer != left.writer => "another process of this node is writing to it".to_owned(),
        Some(found) if found.number < left.number => {
            format!("it has lost its newest batches ({} of {} remain)", found.number, left.number)
        }
        Some(found) if found.number > left.number + 1 => "another client has written batches".to_owned(),
        Some(_) => "another client has added or removed rows".to_owned(),
    }
}
