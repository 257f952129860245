//! Changes the [switch](ExpirySwitch) that pauses expiry.

use holdfast_wire::expiry::{ExpiryPause, ExpirySwitch, PauseCause};

use super::draft::Draft;
use crate::index::command::CommandOutcome;

/// Root: begins a change. A repeated pause keeps the cause and the time of the first.
pub fn switch(draft: &mut Draft<'_>, paused: bool) -> CommandOutcome {
    let new = ExpiryPause { cause: PauseCause::Operator, since_ms: draft.place.now_ms };
    let pause = paused.then_some(draft.expiry().pause.unwrap_or(new));

    draft.put_expiry(ExpirySwitch { revision: draft.place.position.index, pause, is_pending: true });
    CommandOutcome::Done
}

/// Stores the switch, unless the group has a later one. A delayed command therefore cannot end a pause.
pub fn install(draft: &mut Draft<'_>, switch: ExpirySwitch) -> CommandOutcome {
    if switch.revision >= draft.expiry().revision {
        draft.put_expiry(switch);
    }
    CommandOutcome::Done
}
