//! Checks the contents of Redis at startup. They are kept if they are this data directory's rows, complete and at least
//! as new as its dump. Otherwise they are replaced with the rows of the dump.

use redis::{Connection, RedisResult, cmd, pipe};

use super::layout::{self, IndexStamp};
use super::{COUNT_MISMATCH, PAGE, RedisShared, RedisWriter, SetMembers};
use crate::index::engine::dump::{self, DumpHeader};
use crate::index::engine::{EngineError, KeySpace};

/// The reason that is expected at a first start.
const EMPTY: &str = "it is empty";

impl RedisShared {
    /// Keeps the rows if they match the stamp and are not older than the dump. Otherwise rebuilds them from the dump.
    pub(super) fn find_or_fill(&self, head: DumpHeader) -> Result<(), EngineError> {
        let mut writer = self.writer.lock();
        let mut ask = |connection: &mut Connection| self.query_stamps(connection);
        let found = self.link.insist(&mut writer.connection, &mut ask)?;
        match self.verify_stored_index(&mut writer, head, &found)? {
            Ok(stamp) => writer.stamp = stamp,
            Err(reason) => {
                if reason != EMPTY || head.number > 0 {
                    tracing::warn!(
                        redis = self.link.place(),
                        reason,
                        "the index in Redis is not usable; rebuilding it from the dump and the log"
                    );
                }
                self.fill(&mut writer)?;
            }
        }
        // Renewing the stamp fences off any writes that an earlier process still has in flight.
        let renewed = IndexStamp { writer: self.life, ..writer.stamp };
        self.batch(&mut writer, Vec::new(), renewed)?;
        self.undo.lock().arrive(writer.stamp.number, Vec::new());
        Ok(())
    }

    /// Checks that the set is this data directory's complete index. Returns its stamp, or the reason why it is not.
    fn verify_stored_index(
        &self,
        writer: &mut RedisWriter,
        head: DumpHeader,
        (stamps, members): &(SetMembers, i64),
    ) -> Result<Result<IndexStamp, &'static str>, EngineError> {
        let stamp = match &stamps[..] {
            [one] => IndexStamp::decode(one),
            [] if *members == 0 => return Ok(Err(EMPTY)),
            _ => None,
        };
        let Some(stamp) = stamp else { return Ok(Err("it does not contain a valid index")) };
        if stamp.owner != head.owner {
            return Ok(Err("it belongs to another data directory"));
        }
        if stamp.writer == 0 {
            return Ok(Err("an earlier rebuild did not finish"));
        }
        if stamp.number < head.number {
            return Ok(Err("it is older than the dump"));
        }
        let mut counted = IndexStamp { rows: 0, sum: 0, ..stamp };
        let mut low = vec![b'[', KeySpace::Records as u8 + 1];
        loop {
            let mut ask = |connection: &mut Connection| -> RedisResult<SetMembers> {
                let mut page = cmd("ZRANGEBYLEX");
                page.arg(&self.set).arg(&low[..]).arg(layout::EVERYTHING.1).arg("LIMIT").arg(0).arg(PAGE);
                page.query(connection)
            };
            let page = self.link.insist(&mut writer.connection, &mut ask)?;
            for member in &page {
                if layout::read(self.salt, member).is_err() {
                    return Ok(Err("a row is corrupt or was not written by this node"));
                }
                counted.count(None, Some(member));
            }
            match page.last() {
                Some(last) if page.len() == PAGE => low = [b"(", &last[..]].concat(),
                _ => break,
            }
        }
        Ok(if counted == stamp { Ok(stamp) } else { Err(COUNT_MISMATCH) })
    }

    /// Rebuilds the set from the dump. It counts as complete only once the writer's first batch has renewed the stamp.
    fn fill(&self, writer: &mut RedisWriter) -> Result<(), EngineError> {
        let blank = writer.stamp;
        let mut ask = |connection: &mut Connection| -> RedisResult<()> {
            let mut anew = pipe();
            anew.atomic().cmd("DEL").arg(&self.set).ignore();
            anew.cmd("ZADD").arg(&self.set).arg(0).arg(blank.encode()).ignore();
            anew.query(connection)
        };
        self.link.insist(&mut writer.connection, &mut ask)?;
        let rows = dump::each(&*self.files, &self.path, &mut |batch| {
            let stamp = writer.stamp;
            self.batch(writer, batch, stamp)
        })?;
        tracing::info!(redis = self.link.place(), rows, "loaded the index dump into Redis");
        Ok(())
    }
}
