//! What clients do during a planned switch, and during a rejoin.

use http::{Method, StatusCode};

use super::model::ACCESS_FOLLOWS;
use super::{BUCKET, WholeSiteOperator};
use crate::client::raw::Call;
use crate::client::sign::Keys;
use crate::sim::sites::plan::SimSide;

/// The number of buckets that a client tries to create during a demotion.
const CREATIONS: usize = 3;
/// The one object of each of them.
const OBJECT: &str = "first";

impl WholeSiteOperator {
    /// Creates and deletes buckets, and writes objects. Returns the new buckets whose object was acknowledged.
    pub(super) async fn churn(&self, side: SimSide) -> Vec<String> {
        let mut filled = Vec::new();
        for _ in 0..CREATIONS {
            self.context.rest(0, 400).await;
            let name = format!("late-{}", self.model.lock().next_number());
            let put = Call::object(Method::PUT, &name, OBJECT).body(name.clone());
            if self.create_bucket(side, &name, false).await.is_ok() && self.change_object(side, put).await.is_ok() {
                filled.push(name);
            }

            let _ = if self.context.draw(3) == 0 { self.delete_bucket(side).await } else { self.write(side).await };
        }
        self.context.journal.note(format!("operator: has filled {filled:?} during the demotion of {side:?}"));
        filled
    }

    /// Checks that the new primary has the objects of [`churn`](Self::churn).
    pub(super) async fn check_filled(&self, side: SimSide, filled: Vec<String>) -> Result<(), String> {
        let site = self.context.site(side);
        for name in &filled {
            if self.context.until(&format!("list {name} at {side:?}"), || site.records(name)).await.is_empty() {
                return Err(format!("lossless switch: {side:?} lacks the object of {name}"));
            }
        }
        Ok(())
    }

    /// Deletes an object, and only then creates the key that it returns.
    pub(super) async fn delete_and_grant(&self, side: SimSide, object: &str) -> Keys {
        self.model.lock().objects.remove(object);
        let delete = || self.change_object(side, Call::object(Method::DELETE, BUCKET, object));
        self.context.until(&format!("delete {object} at {side:?}"), delete).await;
        self.context.until(&format!("grant at {side:?}"), || self.grant(side)).await;
        self.model.lock().keys.last().cloned().expect("a key has just been created")
    }

    /// Reads a deleted object with a later key until a site serves it, and returns that violation.
    pub(super) async fn read_deleted(&self, side: SimSide, key: &Keys, object: &str) -> String {
        let mut turn = 0;
        while self.read(side, key, object, turn).await != Ok(StatusCode::OK) {
            self.context.think(40).await;
            turn += 1;
        }
        format!("{ACCESS_FOLLOWS}: {side:?} has served the deleted {object} to the later {}", key.access)
    }
}
