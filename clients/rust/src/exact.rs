//! Exact counters, which count each addition once no matter how often it is retried.

use std::mem;

use bytes::Bytes;
use tokio::sync::Mutex;

use crate::Outcome;
use crate::error::Error;
use crate::field::Field;
use crate::proto::{ErrorReason, MergedValue, RunningTotal, UpdateResponse, change::Change};

/// The client's copy of the running total that the server keeps for one exact [`Counter`](crate::Counter) handle.
pub(crate) struct Row {
    writer_id: Bytes,
    sequence: u64,
    /// The sum of all confirmed additions.
    total: i64,
    /// True if the server's total may differ from `total`, for example after a failed call. The next successful call
    /// corrects the server's total.
    uncertain: bool,
}

/// Adds `amount` by sending the running total of all additions so far. Only one call runs at a time.
///
/// `abandoned` is the sum of additions that were applied after their callers stopped waiting. It is subtracted from the
/// total to undo them.
pub(crate) async fn add(
    field: &Field,
    row: &Mutex<Option<Row>>,
    amount: i64,
    abandoned: i64,
) -> Result<MergedValue, Error> {
    let mut known = row.lock().await;
    if let Some(row) = known.as_mut()
        && abandoned != 0
        && let Some(total) = row.total.checked_sub(abandoned)
    {
        row.total = total;
        row.uncertain = true;
    }
    let mut is_new = false;
    loop {
        // The counter stores each writer's running total in a row. Start a new row if this total would overflow 64
        // bits. If a failed call may have changed the row, correct the row first, because a new row can't undo that
        // change.
        let usable = |row: &Row| row.uncertain || row.total.checked_add(amount).is_some();
        let row = match known.take().filter(usable) {
            Some(row) => row,
            None => begin(field).await?,
        };
        let row = known.insert(row);
        let sum = row.total.checked_add(amount);
        let error = match row.send(field, sum.unwrap_or(row.total)).await {
            Ok(updated) if sum.is_some() => return field.value_after(updated).await,
            Ok(_) => continue,
            Err(error) => error,
        };
        if error.reason() != ErrorReason::WriterExpired {
            return Err(error);
        }
        // The server has discarded this writer's row. If the row may have included a failed addition, that addition
        // can't be undone, so return the error instead of retrying.
        let is_final = is_new || row.uncertain;
        *known = None;
        if is_final {
            return Err(error);
        }
        is_new = true;
    }
}

impl Row {
    async fn send(&mut self, field: &Field, total: i64) -> Result<UpdateResponse, Error> {
        self.sequence += 1;
        let change = Change::RunningTotal(RunningTotal {
            writer_id: self.writer_id.clone(),
            sequence: self.sequence,
            total,
        });
        // Mark the total as uncertain before sending, in case this future is dropped during the call.
        let before = mem::replace(&mut self.uncertain, true);
        let sent = field.update(change).await;
        match &sent {
            Ok(_) => {
                self.total = total;
                self.uncertain = false;
            }
            Err(error) if error.outcome() == Some(Outcome::NotApplied) => self.uncertain = before,
            Err(_) => {}
        }
        sent
    }
}

async fn begin(field: &Field) -> Result<Row, Error> {
    let begun = field.update(Change::RunningTotal(RunningTotal::default()));
    Ok(Row {
        writer_id: begun.await?.writer_id.unwrap_or_default(),
        sequence: 0,
        total: 0,
        uncertain: false,
    })
}
