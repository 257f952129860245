//! What the root group of a site with format 5 stores besides its [link](super::SiteLink), whose encoding is released.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteProgress {
    /// Whether the standby has adopted its settings from [pages](super::BucketTransfer), which withhold nothing.
    pub is_paged: bool,
    /// At a primary, whether the standby may have created copies that a transfer of the changes would not name.
    pub awaits_copies: bool,
}

/// What a site adds to its [report](super::SitePeer) for a partner that can read it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartnerState {
    /// The data format of its cluster; 0 if it has not said.
    pub format: u8,
    /// See [`SiteProgress::is_paged`].
    pub is_paged: bool,
}

impl SiteProgress {
    pub fn state(&self, format: u8) -> PartnerState {
        PartnerState { format, is_paged: self.is_paged }
    }
}
